"""--force-new-cluster is rejected while the cluster has a quorum."""

import asyncio
from contextlib import suppress
from unittest.mock import Mock

import pytest

from petcd.core.cluster import MemberInfo
from petcd.core.cluster.identity import Data, Survey, decide
from petcd.core.cluster.startup import Action
from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.types import ConfChange, ConfChangeType, Entry, EntryType
from petcd.server.config.flag_texts import ConfigError
from petcd.server.start import identity
from petcd.server.start.local import from_membership
from petcd.server.start.opening import DataUnusable
from petcd.server.start.record import Record, update_record
from tests.support.members.startup_fakes import (
    JOIN_URL,
    StoredMember,
    config_of,
    infos,
    initial_cluster,
    report,
    url,
)


@pytest.fixture
def is_allowed(peers, data_dir, monkeypatch):
    def start(config, size=3) -> bool:
        local = from_membership(config, Data.FLAGGED, StoredMember(size).membership, ())
        monkeypatch.setattr(identity, "from_files", lambda *arguments: local)
        update_record(data_dir, **Record()._asdict())
        with suppress(ConfigError, DataUnusable):
            return asyncio.run(identity.IdentityCheck(config, data_dir, peers, Mock()).must_force())
        return False

    return start


@pytest.mark.parametrize(
    ("voters", "learners", "unapplied", "expected"),
    [
        ((1, 2), (), None, True),
        ((1, 2), (3,), None, True),
        ((1,), (2,), ("ADD_NODE", 2), True),
        ((1, 2), (), ("ADD_LEARNER_NODE", 3), True),
        ((1, 2), (3,), ("ADD_NODE", 3), False),
        ((1, 2), (), ("REMOVE_NODE", 1), False),
        ((1, 2, 3), (), None, False),
        ((1, 2, 3), (), ("REMOVE_NODE", 3), False),
        ((2,), (1,), None, False),
        ((), (), None, False),
    ],
)
def test_only_one_of_at_most_two_voters_is_in_every_quorum(voters, learners, unapplied, expected):
    membership, entries = StoredMember(0).membership, []
    for number in (*voters, *learners):
        membership.add(MemberInfo(number, (url(number),), is_learner=number in learners))
    if unapplied:
        change = ConfChange(getattr(ConfChangeType, unapplied[0]), unapplied[1], b"", 8)
        entries.append(Entry(EntryType.CONF_CHANGE, 2, 10, encode_conf_change(change)))
    local = from_membership(config_of(), Data.FLAGGED_AGAIN, membership, entries)
    assert (decide(local, Survey()).action is Action.FORCE) == expected


@pytest.mark.parametrize("has_writes", [False, True])
@pytest.mark.parametrize("client_urls", [(), ("http://m1.invalid:2379",)])
def test_a_peer_without_writes_counts_only_if_it_ran_with_this_member(
    is_allowed, peers, has_writes, client_urls
):
    peers.serve_members(2, [MemberInfo(1, (url(1),), client_urls=client_urls), *infos(2, 3)])
    peers.reports[url(2)] = report(2, has_writes=has_writes)
    assert is_allowed(config_of()) == (not has_writes and not client_urls)


@pytest.mark.parametrize(("cluster_id", "expected"), [(7, False), (8, True)])
def test_one_running_peer_of_the_same_cluster_completes_a_quorum(
    is_allowed, peers, cluster_id, expected
):
    peers.serve_members(2, infos(1, 2, 3), cluster_id)
    assert is_allowed(config_of(joins=False)) == expected
    assert set(peers.asked) == {url(2), url(3)}


def test_members_that_only_a_peer_knows_are_asked_too(is_allowed, peers):
    peers.serve_members(2, infos(1, 2, 3, 4, 5))
    assert is_allowed(config_of())
    peers.serve_members(5, infos(1, 2, 3, 4, 5))
    assert not is_allowed(config_of())


def test_a_member_that_was_forced_before_asks_its_initial_peers_and_does_not_count_itself(
    is_allowed, peers
):
    config = config_of(initial_cluster=initial_cluster(1, 2, 3))
    peers.serve_members(2, infos(1, 2, 3))
    assert is_allowed(config, size=1)
    peers.serve_members(3, infos(1, 2, 3))
    assert not is_allowed(config, size=1)


def test_a_copy_with_its_own_name_and_url_may_run_unless_it_has_join_urls(is_allowed, peers):
    peers.serve_members(2, infos(1, 2, 3))
    assert is_allowed(config_of(9, joins=False))
    assert not is_allowed(config_of(9))


@pytest.mark.parametrize(("status", "expected"), [(200, False), (503, True)])
def test_a_healthy_join_url_proves_a_quorum(is_allowed, peers, status, expected):
    peers.serve(f"{JOIN_URL}/health", b"", status)
    assert is_allowed(config_of()) == expected
