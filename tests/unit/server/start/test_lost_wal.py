"""A member with a corrupt WAL rejoins only if its own cluster has a quorum."""

import asyncio
from types import SimpleNamespace

import pytest

from petcd.client.errors import Unavailable
from petcd.core.cluster.startup import Silence, Standing
from petcd.server.start import lost_wal
from tests.support.members.startup_fakes import (
    JOIN_URL,
    OWN,
    Peers,
    StoredMember,
    config_of,
    report,
)


@pytest.fixture
def peers(monkeypatch):
    hints = SimpleNamespace(timeline=StoredMember().applier.timeline)
    monkeypatch.setattr(lost_wal, "read_metadata", lambda path: OWN.encode())
    monkeypatch.setattr(lost_wal, "read_hints", lambda path, **ids: hints)
    peers = Peers(monkeypatch, lost_wal)
    peers.reports[JOIN_URL] = report()
    return peers


def may_rejoin(**settings) -> bool:
    data_dir = SimpleNamespace(wal_path="", db_path="")
    return asyncio.run(lost_wal.may_rejoin(config_of(**settings), data_dir, None))


@pytest.mark.parametrize("standing", Standing)
def test_the_cluster_must_list_the_member_or_have_removed_it_automatically(peers, standing):
    peers.reports[JOIN_URL] = report(standing=standing)
    assert may_rejoin() == (standing in (Standing.MEMBER, Standing.REMOVED_AUTOMATICALLY))


@pytest.mark.parametrize("response", [Silence(""), report(is_ready=False), report(cluster_id=8)])
def test_only_a_ready_member_of_the_same_cluster_counts(peers, response):
    peers.reports[JOIN_URL] = response
    assert not may_rejoin()


@pytest.mark.parametrize("confirmed", [(8, []), Unavailable("no leader")])
def test_a_quorum_of_the_same_cluster_must_confirm_the_report(peers, confirmed):
    peers.confirmed = confirmed
    assert not may_rejoin()


def test_a_forced_member_never_rejoins(peers):
    assert not may_rejoin(force_new_cluster=True)
