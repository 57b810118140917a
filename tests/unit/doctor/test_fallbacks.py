"""Which data doctor's fallbacks replace, and from which copy."""

import pytest

from petcd.base.data_faults import fault_of
from petcd.doctor import pages
from petcd.doctor.survey import Surveyed
from petcd.storage.errors import WalSnapshotNotFound
from petcd.wire import doctor as d
from tests.support.tools.doctor_surveys import (
    NEW,
    REAL,
    down,
    empty,
    frozen,
    hosts,
    incidents,
    outline,
    up,
    with_backup,
)


def test_data_is_replaced_only_after_a_report_or_a_check_of_its_fault() -> None:
    steps = incidents(witness := up(1), up(2), down(3))[0].fallback
    assert "verify --expect-lost" in steps[1].command and hosts(steps[2:], "set-aside") == ["m3"]
    notice = witness.state.peers[2]
    for error, replaced in (
        (WalSnapshotNotFound("/wal", 3, 1), ["m3"]),
        (OSError("address in use"), []),
    ):
        notice.exit_fault, notice.exit_case = "other", fault_of(error)
        assert hosts(incidents(witness, up(2), down(3))[0].fallback, "set-aside") == replaced


def test_a_member_that_may_be_running_is_neither_restarted_nor_replaced() -> None:
    first = incidents(up(1), up(2), down(3, "x509: certificate has expired"))[0]
    assert first.code == "member_tls_failed" and "m3" not in hosts(first.fallback, "")
    witness = up(1)
    witness.facts.connected = d.ConnectedPeers(IDs=[2, 3])
    first = incidents(witness, up(2), frozen(3))[0]
    assert not first.fallback and not hosts(first.commands, "systemctl")


def test_the_only_member_with_data_is_recovered() -> None:
    found = incidents(empty(1), empty(2), up(3, leader=0))
    assert [each.code for each in found[:4]] == [
        "member_data_missing",
        "member_starting",
        "no_quorum",
        "member_waiting",
    ]
    assert hosts(found[0].fallback, "petcd recover --data-dir=/data/m3") == ["m3"]
    assert hosts(found[0].fallback, "set-aside") == ["m1", "m2"]


def test_the_survivor_with_the_higher_term_is_recovered() -> None:
    shorter = up(2, leader=0, revision=40)
    shorter.state.last_term = 3
    found = incidents(up(1, leader=0), shorter, down(3), down(4), down(5))
    assert hosts(found[0].fallback, "recover") == ["m2"]


def test_a_rebuild_moves_no_data_that_it_has_not_examined() -> None:
    members = up(1, leader=0), frozen(2), down(3)
    first = incidents(*members)[0]
    assert "m2, m3 is destroyed" in first.fallback_if and "m2" not in hosts(first.fallback, "")
    assert hosts(first.fallback, "verify --expect-lost|recover|set-aside") == ["m3", "m1", "m3"]
    members[0].state.peers[2].exit_fault = "disk_full"
    assert not any(each.fallback for each in incidents(*members))


def test_nothing_is_rebuilt_beside_a_majority_that_may_be_serving() -> None:
    found = incidents(up(1, leader=0), frozen(2), down(3, "no route to host"))
    assert not any(each.fallback for each in found)


@pytest.mark.parametrize("fault", ["missing", "corrupt", "outdated", "disk_failed"])
def test_a_false_exit_notice_removes_no_precaution(fault: str) -> None:
    def advice(witness: Surveyed, *others: Surveyed) -> d.Finding:
        for peer in witness.state.peers[1:]:
            peer.exit_fault = fault
        return incidents(witness, *others)[0]

    first = advice(up(1, leader=0), frozen(2), down(3))
    assert "m2, m3 is destroyed" in first.fallback_if and not hosts(first.commands, "stop")
    assert hosts(first.fallback, "verify --expect-lost|set-aside") == ["m3", "m3"]
    leader = up(1)
    leader.facts.connected = d.ConnectedPeers(IDs=[2, 3])
    first = advice(leader, up(2), down(3))
    assert not first.fallback and not hosts(first.commands, "stop")


def test_a_history_with_writes_is_never_given_up_silently() -> None:
    def beside(revision: int) -> d.Finding:
        new = [up(n, revision=revision, timeline=NEW) for n in (1, 2)]
        waiting = up(3, leader=0)
        waiting.member.clientURLs = []  # It has never run in the new cluster.
        return incidents(*new, waiting)[0]

    assert "give up all writes that m1, m2" in beside(40).fallback_if
    assert not beside(60).fallback and not hosts(beside(40).commands, "stop")


@pytest.mark.parametrize(
    "doubt", ["", "contradicted", "no backup", "other backup", "empty", "never ran", "silent"]
)
def test_a_separately_restored_member_is_replaced_only_without_a_doubt(doubt: str) -> None:
    revision, timeline = 1 if doubt == "empty" else 50, NEW if doubt == "other backup" else REAL
    serving = [up(n, revision=revision, timeline=timeline) for n in (1, 2)]
    restored, notice = down(3), serving[0].state.peers[2]
    notice.exit_fault = "other_history"
    if doubt != "contradicted":
        notice.exit_case = "separate_data"
    if doubt != "no backup":
        with_backup(serving[0], revision)
    if doubt == "never ran":
        restored.member.clientURLs = []
    if doubt == "silent":
        restored.error, restored.is_silent = "no response", True
    first = incidents(*serving, restored)[0]
    assert ("m3" in hosts(first.fallback, "set-aside")) == (not doubt)
    assert ("give up that of m3" in first.fallback_if) == (not doubt)


def test_a_history_with_only_users_or_leases_is_not_empty() -> None:
    new = [up(n, revision=1, timeline=NEW) for n in (1, 2)]
    assert "give up" not in incidents(*new, up(3, leader=0))[0].fallback_if
    for each in new:
        each.state.has_users_or_leases = True
    first = incidents(*new, up(3, leader=0))[0]
    assert "give up all writes that m1, m2" in first.fallback_if
    assert not hosts(first.commands, "stop")


def test_nothing_is_rebuilt_while_a_member_is_still_loading() -> None:
    assert not any(
        each.fallback for each in incidents(empty(1), empty(2, "loading"), up(3, leader=0))
    )


def test_a_waiting_member_that_reports_no_settings_is_not_taken_for_an_empty_one() -> None:
    facts = pages.facts_in_state('{"state":"waiting","reason":"no leader","raft_running":true}')
    found = incidents(up(1, leader=0), Surveyed(down(2).member, facts), down(3), down(4), down(5))
    assert "member_data_missing" not in outline(found) and not found[0].fallback


@pytest.mark.parametrize(("revision", "source"), [(50, "petcd recover"), (51, "backup restore")])
def test_a_backup_is_restored_only_if_it_is_ahead_of_the_survivor(revision, source) -> None:
    found = incidents(empty(1), empty(2), with_backup(up(3, leader=0), revision))
    assert hosts(found[0].fallback, source) == ["m3"]


def test_a_quorum_of_empty_members_does_not_replace_the_member_with_the_data() -> None:
    new = [up(n, revision=1, timeline=NEW) for n in (1, 2)]
    first, *effects = incidents(*new, up(3, leader=0))
    assert first.code == "other_history" and {each.kind for each in effects} == {"consequence"}
    assert hosts(first.fallback, "set-aside") == hosts(first.commands, "mount") == ["m1", "m2"]
    stopped = down(3)
    stopped.member.clientURLs = []
    assert not incidents(*new, stopped)[0].fallback


def test_an_empty_cluster_does_not_displace_the_backup() -> None:
    found = incidents(with_backup(up(1, revision=1, timeline=NEW), 50, "ambiguous"))
    assert [each.code for each in found] == ["backup_other_history", "backup_not_restorable"]
    assert hosts(found[0].fallback, "restore .*--timeline=a") and not found[1].fallback


@pytest.mark.parametrize(("fault", "rebuilds"), [("other", True), ("", False)])
def test_no_rebuild_ignores_a_member_that_waits_for_an_unknown_reason(fault, rebuilds) -> None:
    waiting = empty(2)
    waiting.state.reason, waiting.state.fault = "in the words of petcd 0.7.0", fault
    found = incidents(empty(1), waiting, up(3, leader=0))
    assert any(hosts(each.fallback, "petcd recover") for each in found) == rebuilds
