"""--force-new-cluster is rejected while the cluster has a quorum."""

import asyncio

import pytest
from startup_fakes import JOIN_URL, OWN, Peers, config_of, infos, initial_cluster, url

from petcd.server.start import force_check


@pytest.fixture
def peers(monkeypatch):
    return Peers(monkeypatch, force_check)


def is_allowed(peers, config, known=(1, 2, 3)) -> bool:
    return not asyncio.run(force_check.why_not_forced(config, OWN, infos(*known), peers))


@pytest.mark.parametrize(("cluster_id", "expected"), [(7, False), (8, True)])
def test_one_running_peer_of_the_same_cluster_completes_a_quorum(peers, cluster_id, expected):
    peers.serve_members(2, infos(1, 2, 3), cluster_id)
    assert is_allowed(peers, config_of(joins=False)) == expected
    assert sorted(peers.asked) == [url(2), url(3)]


def test_members_that_only_a_peer_knows_are_asked_too(peers):
    peers.serve_members(2, infos(1, 2, 3, 4, 5))
    assert is_allowed(peers, config_of())
    peers.serve_members(5, infos(1, 2, 3, 4, 5))
    assert not is_allowed(peers, config_of())


def test_a_member_that_was_forced_before_asks_its_initial_peers_and_does_not_count_itself(peers):
    config = config_of(initial_cluster=initial_cluster(1, 2, 3))
    peers.serve_members(2, infos(1, 2, 3))
    assert is_allowed(peers, config, known=[1])
    peers.serve_members(3, infos(1, 2, 3))
    assert not is_allowed(peers, config, known=[1])


def test_a_copy_with_its_own_name_and_url_may_run_unless_it_has_join_urls(peers):
    peers.serve_members(2, infos(1, 2, 3))
    assert is_allowed(peers, config_of(9, joins=False))
    assert not is_allowed(peers, config_of(9))


@pytest.mark.parametrize(("status", "expected"), [(200, False), (503, True)])
def test_a_healthy_join_url_proves_a_quorum(peers, status, expected):
    peers.serve(f"{JOIN_URL}/health", b"", status)
    assert is_allowed(peers, config_of()) == expected
