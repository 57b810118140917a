"""The causes, consequences and evidence for given facts."""

import re
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

from petcd.doctor import checks
from petcd.doctor.causes import CAUSES
from petcd.doctor.findings import Options
from petcd.doctor.report import own_findings, report_of
from petcd.doctor.survey import Probe, Survey
from petcd.doctor.texts import FINDINGS
from petcd.server.observability.conditions import CONDITIONS
from petcd.wire import doctor as d
from tests.support.tools.doctor_surveys import (
    NOW_S,
    down,
    empty,
    frozen,
    hosts,
    incidents,
    outline,
    up,
    with_backup,
)


def test_setup_advice_changes_the_status_but_not_the_verdict() -> None:
    only = up(1)
    only.disks.set_aside = ["member.old-1"]
    report = report_of(Survey([only], has_auth=False), Options())
    assert (report.status, report.verdict) == ("warning", "healthy")
    assert {"data_set_aside", "no_failure_tolerance"} < set(outline(report.findings))


def test_a_dead_member_is_one_incident() -> None:
    leader = up(1)
    found = incidents(leader, up(2), down(3))
    assert outline(found) == ["member_unreachable", "+no_failure_tolerance"]
    assert hosts(found[0].commands, "start") == hosts(found[0].fallback, "set-aside") == ["m3"]
    leader.facts.membership_waiting = "3: the member is dead; start a replacement with --join"
    assert incidents(leader, up(2), down(3))[-1].code == "membership_waiting"


@pytest.mark.parametrize(
    ("fault", "code"),
    [
        ("missing", "member_data_missing"),
        ("corrupt", "member_data_corrupt"),
        ("outdated", "member_data_outdated"),
        ("disk_full", "member_disk_full"),
        ("disk_failed", "member_disk_failed"),
        ("displaced", "member_data_displaced"),
        ("other", "member_exited"),
    ],
)
def test_the_reason_for_an_exit_comes_first(fault: str, code: str) -> None:
    witness = up(1)
    witness.state.peers[2].exit_fault = fault
    assert outline(incidents(witness, up(2), down(3)))[:2] == [code, "+member_unreachable"]


def test_a_wrong_peer_key_is_named_also_if_the_other_side_is_silent() -> None:
    rejected, leader = up(3, leader=0), up(1)
    for link in (*rejected.state.peers[:2], leader.state.peers[2]):
        link.has_tls_error = True
    silent = [frozen(n) for n in (1, 2, 3)]
    assert "peer_tls_failed" in outline(incidents(*silent[:2], rejected))
    found = incidents(leader, up(2), silent[2])
    assert outline(found)[:2] == ["peer_tls_failed", "+member_unreachable"]
    assert not found[0].fallback


def test_a_repair_that_cannot_reach_a_running_member_is_a_second_incident() -> None:
    corrupt = empty(1, "waiting")
    corrupt.state.fault = "no_donor"
    assert "member_cannot_copy" in outline(incidents(corrupt, up(2), up(3)))
    assert "member_cannot_copy" not in outline(incidents(corrupt, down(2), down(3)))


def test_the_member_that_all_peer_failures_have_in_common_is_named() -> None:
    members = up(1), up(2), up(3)
    for each in members[:2]:
        each.state.peers[2].is_dialed = False
    assert not incidents(*members)  # The dials may only be slow.
    members[0].state.peers[2].is_one_way = True
    assert [(f.code, f.member_id) for f in incidents(*members)] == [("peer_url_unreachable", 3)]
    for each in members[:2]:
        each.state.peers[2].has_tls_error = True
    first = incidents(*members)[0]
    assert (first.code, first.member_id) == ("peer_tls_failed", 3)


def test_a_stop_is_described_only_if_the_peers_agree() -> None:
    members = up(1), up(2), down(3)
    members[0].state.peers[2].last_stop = d.CRASHED
    assert "crashes" in incidents(*members)[0].problem
    members[1].state.peers[2].last_stop = d.SHUT_DOWN
    assert "Details" not in incidents(*members)[0].problem


def test_a_failed_peer_handshake_shows_the_reasons_of_both_sides() -> None:
    members = up(1), up(2), up(3)
    for each in members[:2]:
        link = members[2].link(each)
        link.has_tls_error, link.error = True, "bad certificate"
        rejected = d.ConditionFacts(code="peer_rejected", severity="warning", detail="revoked")
        each.facts.conditions = [rejected]
    cause, *effects = incidents(*members)
    assert cause.problem.endswith("bad certificate; revoked")
    assert outline(effects) == ["+peer_rejected"] and "revoked" not in effects[0].problem


def test_the_metrics_and_the_alert_rules_use_the_findings_of_the_report() -> None:
    each = with_backup(up(1), 50, "unavailable")
    each.disks.repairs = [d.SelfRepair(fault="corrupt", unix_s=2 * NOW_S)]
    each.disks.volumes = [
        d.Volume(use="wal", free_bytes=1 << 20, total_bytes=1 << 30),
        d.Volume(use="backup", free_bytes=1 << 39, total_bytes=1 << 40, full_in_s=600),
    ]
    found = {"disk_nearly_full": "critical"}
    found |= dict.fromkeys(
        ("backup_disk_nearly_full", "backup_unavailable", "member_repaired"), "warning"
    )
    assert (
        own_findings(each.facts)
        == {(f.code, f.severity) for f in incidents(each)}
        == {*found.items()}
    )
    rules = (Path(__file__).parents[3] / "deploy/helm/petcd/alerts.yaml").read_text()
    alerted = set("|".join(re.findall(r'code=~?"(.*?)"', rules)).split("|"))
    assert found.keys() <= alerted <= FINDINGS.keys()
    assert f") > {checks.QUOTA_WARNING_SHARE}\n" in rules


def test_a_taken_port_is_not_taken_for_a_certificate_problem() -> None:
    witness, squatter = up(1), down(3, "tls: first record does not look like a TLS handshake")
    witness.state.peers[2].exit_fault = "other"
    witness.state.peers[2].exit_error = "bind: address already in use"
    found = incidents(witness, up(2), squatter)
    assert "address already in use" in found[0].problem
    assert "certificate" not in "".join(each.problem + each.advice for each in found)


@pytest.mark.parametrize("code", ["clock_drift", "link_drops_packets"])
def test_a_condition_of_links_names_the_member_that_they_share(code: str) -> None:
    members = up(1), up(2), up(3)
    for each in members[:2]:
        each.facts.conditions = [d.ConditionFacts(code=code, peer=3)]
    first, *effects = incidents(*members)
    assert (first.code, first.member_id) == (code, 3)
    assert outline(effects) == ["+no_failure_tolerance"] * (code == "link_drops_packets")


def test_a_condition_precedes_its_effects_and_an_unknown_code_is_shown() -> None:
    members = up(1), up(2), up(3)
    members[1].probe = Probe(True, "the member is almost out of memory")
    members[1].facts.conditions = [
        d.ConditionFacts(code="of_a_later_release", severity="warning", message="{x} failed"),
        d.ConditionFacts(code="memory_low", severity="critical"),
    ]
    *memory, later = incidents(*members)
    assert outline(memory) == ["memory_low", "+member_failing", "+no_failure_tolerance"]
    assert later.problem == "Member m2 reports: {x} failed."


def test_the_causes_are_findings_and_have_no_cycle() -> None:
    assert set(TopologicalSorter(CAUSES).static_order()) <= {
        *FINDINGS,
        *(each.code for each in CONDITIONS.values()),
    }


def test_a_member_without_a_cause_comes_with_the_evidence() -> None:
    cut_off = up(3, leader=0)
    cut_off.state.peers[0].error = "i/o timeout"
    assert "peer port of m1 (i/o timeout)" in incidents(up(1), up(2), cut_off)[0].problem
    moved = frozen(3)
    moved.resolved = {"m3": ["10.0.0.99"]}
    assert "m3 resolves to 10.0.0.99" in incidents(up(1), up(2), moved)[0].problem


@pytest.mark.parametrize(
    ("error", "is_clients"),
    [("remote error: tls: certificate expired", True), ("x509: certificate has expired", False)],
)
def test_a_rejected_client_certificate_is_not_blamed_on_the_member(error, is_clients) -> None:
    options = Options(variables=(("ETCDCTL_CERT", "/my.pem"),))
    first = report_of(Survey([up(1), up(2), down(3, error)]), options).findings[0]
    assert ("this client's certificate" in first.problem) == is_clients
    assert ("/my.pem" in first.commands[0].command) == is_clients


def test_a_stalling_member_explains_the_slow_round_trips_to_it() -> None:
    members = [up(1), up(2), up(3)]
    members[0].facts.election_ms = 1000
    members[0].facts.round_trips = [d.RoundTrip(ID=3, time_us=300_000)]
    assert outline(incidents(*members)) == ["slow_network"]
    members[2].facts.conditions = [d.ConditionFacts(code="slow_process", severity="warning")]
    expected = ["slow_process", "+slow_network", "+no_failure_tolerance"]
    assert outline(incidents(*members)) == expected


@pytest.mark.parametrize(("voters", "tolerance"), [(3, 0), (5, 1)])
def test_the_failure_tolerance_does_not_rely_on_a_stalling_member(
    voters: int, tolerance: int
) -> None:
    members = [up(number) for number in range(1, voters + 1)]
    assert Survey(members).failure_tolerance == tolerance + 1
    members[2].facts.conditions = [d.ConditionFacts(code="slow_process", severity="warning")]
    assert Survey(members).failure_tolerance == tolerance


def test_a_space_alarm_shows_that_other_members_have_a_larger_quota() -> None:
    members = [up(1), up(2), up(3)]
    for each, quota in zip(members, (9000, 1000, 1000), strict=True):
        each.status.dbSizeQuota, each.status.errors = quota, ["memberID:2 alarm:NOSPACE"]
    assert incidents(*members)[0].problem.endswith("a quota of 1.0 kB; m1 has 9.0 kB")


def test_a_cause_shows_the_error_that_its_member_has_logged() -> None:
    member = with_backup(up(3), 50, "unavailable")
    member.facts.conditions = [
        d.ConditionFacts(code="backup_failing", severity="warning", detail="Permission denied")
    ]
    first = incidents(up(1), up(2), member)[0]
    assert first.code == "backup_unavailable" and "Permission denied" in first.problem


def test_a_failing_advertised_url_is_a_finding_only_if_most_others_work() -> None:
    members = [up(1), up(2), up(3)]
    for each, expected in zip(members, (1, 0, 0), strict=True):
        each.url_error = "connection refused"
        found = outline(report_of(Survey(members), Options()).findings)
        assert found.count("client_url_wrong") == expected


@pytest.mark.parametrize("code", ["member_restarting", "link_unstable"])
def test_an_intermittent_fault_lowers_the_tolerance(code: str) -> None:
    (witness := up(1)).facts.conditions = [d.ConditionFacts(code=code, peer=3)]
    assert outline(incidents(witness, up(2), up(3))) == [code, "+no_failure_tolerance"]


@pytest.mark.parametrize(("trip_ms", "first"), [(200, "no_leader"), (900, "slow_network")])
def test_only_a_critical_latency_explains_a_missing_leader(trip_ms: int, first: str) -> None:
    members = [up(n, leader=0) for n in (1, 2, 3)]
    members[0].facts.election_ms = 1000
    members[0].facts.round_trips = [d.RoundTrip(ID=2, time_us=trip_ms * 1000)]
    assert incidents(*members)[0].code == first


@pytest.mark.parametrize(("trip_ms", "effects"), [(400, []), (600, ["+no_failure_tolerance"])])
def test_a_link_too_slow_for_an_election_lowers_the_tolerance(trip_ms: int, effects: list) -> None:
    members = [up(1), up(2), up(3)]
    members[1].facts.election_ms, members[1].facts.is_complete = 1000, True
    members[1].facts.round_trips = [d.RoundTrip(ID=3, time_us=trip_ms * 1000)]
    assert outline(incidents(*members)) == ["slow_network", *effects]


def test_no_link_is_slow_if_the_election_timeout_is_unknown() -> None:
    (member := up(1)).facts.round_trips = [d.RoundTrip(ID=3, time_us=100)]
    assert not incidents(member, up(2), up(3))


def test_a_member_that_only_dials_out_is_described_as_running() -> None:
    witness = up(1)
    assert "is running" not in incidents(witness, up(2), down(3))[0].problem
    witness.state.peers[2].is_one_way = True
    assert "is running" in incidents(witness, up(2), down(3))[0].problem


def test_a_loading_member_is_shown_with_the_end_of_its_last_run() -> None:
    (loading := empty(3, "loading")).unit = "killed"
    first = incidents(up(1), up(2), loading)[0]
    assert first.code == "member_starting" and "killed" in first.problem


def test_the_unit_is_shown_for_any_member_that_fails() -> None:
    (failing := up(3)).probe = Probe(False, "timed out")
    for victim in failing, up(3, leader=0), frozen(3):
        for each in (members := (up(1), up(2), victim)):
            each.unit = f"unit of {each.name}"
        assert re.findall(r"unit of (\w+)", incidents(*members)[0].problem) == ["m3"]
    members[0].state.peers[2].exit_fault = "disk_full"
    assert "unit of m3" in incidents(*members)[0].problem  # The notice may be stale.


def test_a_caller_from_another_cluster_is_traced_to_the_member_that_lost_its_data() -> None:
    witness, stranger = up(1), empty(3)
    stranger.state.member_id = 0xAB
    for caller, incidents_count in ("ab", 1), ("abc", 2):
        witness.facts.conditions = [
            d.ConditionFacts(
                code="foreign_peer", detail="cluster ID mismatch", peer=int(caller, 16)
            )
        ]
        found = [each for each in incidents(witness, up(2), stranger) if each.kind == "incident"]
        assert len(found) == incidents_count and "ID mismatch" in found[-1].problem


def test_a_rejected_peer_certificate_is_evidence_for_an_unreachable_member() -> None:
    (witness := up(1)).facts.conditions = [d.ConditionFacts(code="peer_rejected", detail="::7")]
    first, *effects = incidents(witness, up(2), down(3))
    assert "::7" in first.problem and "+peer_rejected" in outline(effects)


@pytest.mark.parametrize(
    ("ages_s", "expected"),
    [
        ([5, 65], []),
        ([5, 65, 125], ["member_restarting", "+no_failure_tolerance"]),
        ([5, 8000, 80_000], ["member_restarting"]),
        ([4000, 8000, 80_000], ["member_restarting"]),
    ],
)
def test_a_member_reports_its_own_crashes(ages_s: list[int], expected: list[str]) -> None:
    (victim := up(3)).disks.unclean_start_ages_s = ages_s
    assert outline(incidents(up(1), up(2), victim)) == expected


def test_past_crashes_do_not_hide_a_current_fault() -> None:
    (victim := up(3, leader=0)).disks.unclean_start_ages_s = [4000] * 3
    assert incidents(up(1), up(2), victim)[0].code == "member_without_leader"


@pytest.mark.parametrize("how", [d.CRASHED, d.SHUT_DOWN])
def test_a_members_record_replaces_only_its_peers_count_of_crashes(how: str) -> None:
    witness, victim = up(1), up(3)
    witness.facts.conditions = [d.ConditionFacts(code="member_restarting", peer=3, detail=how)]
    assert incidents(witness, up(2), victim)
    victim.disks.records_starts = True
    assert bool(incidents(witness, up(2), victim)) == (how == d.SHUT_DOWN)
