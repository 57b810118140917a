"""A member without a WAL checks the responses of the running cluster before it takes an ID."""

import asyncio
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from petcd.client.errors import FailedPrecondition
from petcd.server.config.flag_texts import ConfigError
from petcd.server.start import first_start, identity, join_steps
from petcd.server.start.initial_cluster import bootstrap_members, identity_of
from petcd.server.start.record import Record, read_record, update_record
from petcd.wire.cluster import Member, MemberListResponse
from petcd.wire.header import ResponseHeader
from tests.support.members.startup_fakes import (
    OWN,
    StoredMember,
    config_of,
    infos,
    initial_cluster,
    url,
)

STARTED = [replace(each, client_urls=("http://client.invalid:2379",)) for each in infos(1, 2)]
NEW = config_of(joins=False, initial_cluster=initial_cluster(1, 2))
LIST = MemberListResponse(header=ResponseHeader(cluster_id=7), members=[Member(ID=2)]).encode()


@pytest.fixture
def first(peers, data_dir):
    def start(config):
        check = identity.IdentityCheck(config, data_dir, peers, Mock())
        return asyncio.run(first_start.first_start(config, check))

    return start


def test_an_added_member_needs_a_compatible_cluster_and_an_unused_id(first, peers):
    def start():
        config = replace(NEW, initial_cluster_state="existing")
        return first(config)

    peers.serve_members(2, infos(1, 2))
    with pytest.raises(ConfigError, match="no member reported a cluster version"):
        start()
    peers.serve(f"{url(2)}/version", b'{"etcdserver":"3.5.1","etcdcluster":"3.5.0"}')
    assert start().identity == OWN
    peers.serve_members(2, STARTED)
    with pytest.raises(ConfigError, match="already been bootstrapped"):
        start()


def test_an_initial_member_without_the_root_password_of_the_others_is_rejected(first, peers):
    other = identity_of(NEW, bootstrap_members(NEW), with_auth=True)
    peers.serve_members(2, infos(1, 2), other.ClusterID)
    with pytest.raises(ConfigError, match="bootstrapped with an initial root password"):
        first(NEW)


def test_only_a_newly_restored_member_is_rejected_if_its_id_has_run(peers, data_dir, monkeypatch):
    def check(wal_start):
        monkeypatch.setattr(identity, "load_wal_start", lambda backend: wal_start)
        checks = identity.IdentityCheck(NEW, data_dir, peers, Mock())
        asyncio.run(checks.check_stored_id(Mock(member=StoredMember(9)), Mock()))

    monkeypatch.setattr(identity, "load_conf_state", lambda backend: Mock(voters=range(9)))
    peers.serve_members(2, STARTED)
    check((0, 0))
    with pytest.raises(ConfigError, match="already been bootstrapped"):
        check((9, 1))
    assert peers.asked == [url(2)]


@pytest.mark.parametrize("responses", [[b""], [b"\xff"], [LIST, b""]])
def test_a_join_url_that_is_no_member_is_a_configuration_error(responses):
    link = AsyncMock(call=AsyncMock(side_effect=responses), now_s=Mock(return_value=0))
    with pytest.raises(ConfigError, match="--join takes client URLs"):
        asyncio.run(join_steps.Joining(NEW, link, Mock()).add(None, Mock()))
    if LIST in responses:
        assert [each.id for each in link.check_peers.call_args.args[1]] == [2]


def test_a_learner_that_lags_by_one_election_timeout_requests_its_promotion():
    not_ready = "etcdserver: can only promote a learner member which is in sync with leader"
    link, reasons = AsyncMock(now_s=Mock(side_effect=[0, 1, 1])), []
    link.call.side_effect = FailedPrecondition(not_ready)
    learner = AsyncMock(id=1, is_learner=lambda: not link.pause.called)
    joining = join_steps.Joining(NEW, link, Mock(), lambda why, fault: reasons.append(why))
    assert not asyncio.run(joining.promote(learner))
    assert len(reasons) == 1 and "petcd doctor" in reasons[0]


def test_an_advertised_url_may_be_another_name_of_the_listed_address(first, monkeypatch):
    alias = "http://alias.invalid:2380"
    resolved = dict.fromkeys((alias, url(1)), "http://192.0.2.1:2380")
    monkeypatch.setattr(first_start, "look_up_urls", AsyncMock(return_value=resolved))
    config = replace(NEW, initial_advertise_peer_urls=(alias,))
    assert len(first(config).initial_members) == 2


def test_only_a_host_that_ran_in_the_recovered_cluster_ends_a_removal(first, peers, data_dir):
    config = config_of(joins=False, initial_cluster=initial_cluster(1, 2, 3))
    initial = bootstrap_members(config)
    cluster_id = identity_of(config, initial, with_auth=False).ClusterID

    def start_while_only(host, members):
        peers.pages.clear()
        peers.serve_members(host, members, cluster_id)
        first(config)

    with pytest.raises(ConfigError, match="must not bootstrap again"):
        start_while_only(2, [STARTED[1], *infos(3)])  # Host 3 has been added, but has not started.
    with pytest.raises(ConfigError, match="must not bootstrap again"):
        start_while_only(3, initial)  # It boots with its old configuration instead.
    start_while_only(2, initial)
    assert read_record(data_dir) == Record()


def test_a_new_id_ends_a_removal(first, data_dir):
    update_record(data_dir, removed_id=9, removed_by=(url(2),))
    first(NEW)
    assert read_record(data_dir) == Record()
