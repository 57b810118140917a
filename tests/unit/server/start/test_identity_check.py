"""What the identity check decides before a member runs Raft."""

import asyncio
from unittest.mock import Mock

import pytest

from petcd.client import errors
from petcd.core.cluster.startup import Silence, Standing
from petcd.server.config.flag_texts import ConfigError
from petcd.server.observability.member_state import MemberState
from petcd.server.peers.rafthttp.remote_requests import Versions
from petcd.server.start import identity, survey
from petcd.server.start.opening import DataUnusable
from petcd.server.start.record import read_record
from petcd.storage.memory import MemoryBackend
from tests.support.harness.skipping_loop import run_skipping
from tests.support.members.startup_fakes import (
    JOIN_URL,
    LINEAGE,
    OWN,
    StoredMember,
    config_of,
    infos,
    report,
    url,
)


@pytest.fixture
def outcome(peers, data_dir):
    def start(number=1, member=None, later=lambda: None, **settings) -> str:
        """Starts member 1's data with the flags of `number`. `later` runs after a second."""
        state, check = MemberState(), check_of(config_of(number, **settings), data_dir, peers)

        async def scenario():
            asyncio.get_running_loop().call_later(1, later)
            opened = Mock(member=member or StoredMember(), backend=MemoryBackend())
            await asyncio.wait_for(check.check_stored_id(opened, state), 2)

        try:
            run_skipping(scenario())
        except TimeoutError:
            return f"waits: {state.reason()}"
        except identity.MustRejoin as rejoin:
            return f"rejoins: {rejoin.why}"
        return "runs"

    return start


def check_of(config, data_dir, peers):
    return identity.IdentityCheck(config, data_dir, peers, Mock())


def test_a_member_asks_the_others_about_its_id_and_timeline_and_runs_if_they_are_silent(
    outcome, peers
):
    assert outcome() == "runs"
    assert sorted(peers.asked) == [JOIN_URL, url(2), url(3)]
    assert (
        "member=1&" in peers.query and "timeline=%3D0000000000000005&directories=00" in peers.query
    )


def test_a_member_with_data_starts_without_its_join_certificate(outcome, peers, monkeypatch):
    monkeypatch.setattr(survey, "join_client", Mock(side_effect=ConfigError("no such file")))
    assert outcome() == "runs"


@pytest.mark.parametrize(("size", "urls"), [(1, []), (3, [url(1)])])
def test_a_copy_looks_for_its_original_only_if_it_has_peers(outcome, peers, size, urls):
    assert outcome(9, StoredMember(size), joins=False) == "runs" and peers.asked == urls


def test_a_member_that_an_operator_removed_exits(outcome):
    member = StoredMember()
    member.membership.remove(1)
    with pytest.raises(identity.MemberRemoved):
        outcome(member=member)


def test_a_second_process_with_the_same_id_exits(outcome, peers):
    peers.reports[JOIN_URL] = report(1)
    with pytest.raises(DataUnusable, match="already running"):
        outcome()


def test_a_copy_of_another_members_data_rejoins_after_a_quorum_confirms_it(outcome, peers):
    peers.reports[JOIN_URL] = report(standing=Standing.OTHER)
    assert outcome(9).startswith("rejoins: the data belongs to the member 1")
    assert peers.checked == [1, 2, 3]


@pytest.mark.parametrize(
    ("response", "confirmed", "reason"),
    [
        (report(2, Standing.OTHER, is_ready=False), None, "no member of its cluster serves"),
        (report(2, Standing.OTHER), (8, infos(1, 2)), "does not know this member"),
        (report(2, Standing.OTHER), (7, infos(2)), "does not know this member"),
        (report(2, Standing.OTHER), ConfigError("too old"), "too old"),
        (report(2, Standing.OTHER), errors.PermissionDenied(errors.PERMISSION_DENIED), "root role"),
    ],
)
def test_without_a_confirmation_the_member_waits_and_says_why(
    outcome, peers, response, confirmed, reason
):
    peers.reports[JOIN_URL], peers.confirmed = response, confirmed
    result = outcome(9)
    assert result.startswith("waits") and reason in result


@pytest.mark.parametrize(("size", "expected"), [(2, "runs"), (3, "waits")])
def test_a_rollback_is_remembered_unless_every_quorum_includes_its_witness(
    outcome, peers, size, expected
):
    peers.reports[url(2)] = report(acknowledged=10, last_term=2)
    assert outcome(member=StoredMember(size), later=peers.reports.clear).startswith(expected)


def test_etcd_3_4_confirms_nothing_because_its_member_list_is_always_local(outcome, peers):
    peers.reports[JOIN_URL] = report(standing=Standing.OTHER)
    peers.versions = Versions("3.4.44", "3.4.0")
    assert "upgrade them to 3.5" in outcome(9)


def test_a_replaced_member_stays_down_until_the_recovery_is_undone(outcome, peers, data_dir):
    peers.reports[url(2)] = report(cluster_id=8, replaces={LINEAGE.timeline}, survivor_id=2)
    for _ in range(2):
        with pytest.raises(DataUnusable, match="`petcd recover` has replaced"):
            outcome()
        peers.reports.clear()
        peers.serve_members(2, infos(1, 2), cluster_id=8)
    peers.serve_members(2, infos(1, 2, 3))
    assert outcome(joins=False) == "runs" and not read_record(data_dir).replaced_by


@pytest.fixture
def may_rejoin(peers, data_dir, monkeypatch):
    """Return a function that decides for a member whose WAL is corrupt."""
    hints = Mock(timeline=StoredMember().applier.timeline)
    monkeypatch.setattr(identity, "read_metadata", lambda path: OWN.encode())
    monkeypatch.setattr(identity, "read_hints", lambda path, **ids: hints)
    peers.reports[JOIN_URL] = report()
    return lambda: asyncio.run(check_of(config_of(), data_dir, peers).may_rejoin())


@pytest.mark.parametrize("standing", Standing)
def test_a_lost_id_must_be_listed_or_have_been_removed_automatically(may_rejoin, peers, standing):
    peers.reports[JOIN_URL] = report(standing=standing)
    assert may_rejoin() == (standing in (Standing.MEMBER, Standing.REMOVED_AUTOMATICALLY))


@pytest.mark.parametrize("response", [Silence(""), report(is_ready=False), report(cluster_id=8)])
def test_a_lost_id_needs_a_ready_member_of_the_same_cluster(may_rejoin, peers, response):
    peers.reports[JOIN_URL] = response
    assert not may_rejoin()


@pytest.mark.parametrize("confirmed", [(8, []), errors.Unavailable("no leader")])
def test_a_lost_id_needs_a_quorum_of_the_same_cluster(may_rejoin, peers, confirmed):
    peers.confirmed = confirmed
    assert not may_rejoin()
