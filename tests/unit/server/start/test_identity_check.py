"""What the identity check decides before a member runs Raft."""

import asyncio
from unittest.mock import Mock

import pytest

from petcd.client import errors
from petcd.core.cluster.startup import Standing
from petcd.server.config.flag_texts import ConfigError
from petcd.server.observability.member_state import MemberState
from petcd.server.start import identity
from petcd.server.start.opening import DataUnusable
from tests.support.harness.skipping_loop import run_skipping
from tests.support.members.startup_fakes import (
    JOIN_URL,
    Peers,
    StoredMember,
    config_of,
    infos,
    report,
    url,
)


@pytest.fixture
def peers(monkeypatch):
    return Peers(monkeypatch, identity)


def outcome(number=1, member=None, later=lambda: None) -> str:
    """Starts member 1's data with the flags of `number`. `later` runs after a second."""
    state, results = MemberState(), []

    async def scenario():
        asyncio.get_running_loop().call_later(1, later)
        stored = member or StoredMember()
        check = identity.check_identity(config_of(number), stored, None, state, Mock())
        why = await asyncio.wait_for(check, 2)
        results.append(f"rejoins: {why}" if why else "runs")

    try:
        run_skipping(scenario())
    except TimeoutError:
        return f"waits: {state.reason()}"
    return results[0]


def test_a_member_asks_the_others_about_its_id_and_timeline_and_runs_if_they_are_silent(peers):
    assert outcome() == "runs"
    assert sorted(peers.asked) == [JOIN_URL, url(2), url(3)]
    assert "member=1&" in peers.query and "timeline=claim&directories=ids" in peers.query


def test_a_member_with_data_starts_without_its_join_certificate(peers, monkeypatch):
    monkeypatch.setattr(identity, "join_client", Mock(side_effect=ConfigError("no such file")))
    assert outcome() == "runs"


@pytest.mark.parametrize(("size", "urls"), [(1, []), (3, [url(1)])])
def test_a_copy_looks_for_its_original_only_if_it_has_peers(size, urls):
    check = identity.IdentityCheck(config_of(9), StoredMember(size), None)
    assert check.other_urls(of_peers=False) == urls
    assert (check.stored().standing, check.stored().is_alone) == (Standing.OTHER, size == 1)


def test_a_member_that_an_operator_removed_exits(peers):
    member = StoredMember()
    member.membership.remove(1)
    with pytest.raises(identity.MemberRemoved):
        outcome(member=member)


def test_a_second_process_with_the_same_id_exits(peers):
    peers.reports[JOIN_URL] = report(1)
    with pytest.raises(DataUnusable, match="already running"):
        outcome()


def test_a_copy_of_another_members_data_rejoins_after_a_quorum_confirms_it(peers):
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
def test_without_a_confirmation_the_member_waits_and_says_why(peers, response, confirmed, reason):
    peers.reports[JOIN_URL], peers.confirmed = response, confirmed
    result = outcome(9)
    assert result.startswith("waits") and reason in result


@pytest.mark.parametrize(("size", "expected"), [(2, "runs"), (3, "waits")])
def test_a_rollback_is_remembered_unless_every_quorum_includes_its_witness(peers, size, expected):
    peers.reports[url(2)] = report(acknowledged=10, last_term=2)
    assert outcome(member=StoredMember(size), later=peers.reports.clear).startswith(expected)
