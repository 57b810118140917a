"""One cause gives one finding, and each piece of evidence appears once."""

import pytest

from petcd.doctor.findings import Options
from petcd.doctor.report import report_of
from petcd.doctor.survey import Survey
from petcd.wire import doctor as d
from tests.support.tools.doctor_surveys import (
    NOW_S,
    down,
    hosts,
    incidents,
    outline,
    up,
    with_backup,
)


def test_a_full_quota_is_one_incident() -> None:
    members = up(1), up(2), up(3)
    for each, size in zip(members, (90, 99, 91), strict=True):
        each.status.dbSize, each.status.dbSizeQuota = size, 100
    (found,) = incidents(*members)
    assert (found.severity, found.member_id) == ("critical", 2) and "m1, m3" in found.problem
    members[0].status.errors = [f"memberID:{n} alarm:NOSPACE" for n in (1, 2, 3)]
    assert outline(incidents(*members)) == ["alarm_nospace", "+quota_nearly_full"]


def test_certificates_that_expire_together_are_one_finding() -> None:
    members = up(1), up(2), up(3)
    for each in members:
        for use in ("cert-file", "trusted-ca-file"):
            expiry = d.CertificateExpiry(use=use, unix_s=NOW_S + 100 * each.member.ID)
            each.facts.certificates.append(expiry)
    (found,) = incidents(*members)
    assert found.problem.startswith("The --trusted-ca-file") and "--cert-file" in found.problem
    assert hosts(found.commands, "") == ["m1", "m2", "m3"]


@pytest.mark.parametrize(("errors", "count"), [("aaa", 1), ("aab", 2)])
def test_conditions_are_merged_only_if_their_errors_are_equal(errors: str, count: int) -> None:
    members = up(1), up(2), up(3)
    for each, error in zip(members, errors, strict=True):
        each.facts.conditions = [d.ConditionFacts(code="backup_failing", detail=error)]
    assert len(incidents(*members)) == count


@pytest.mark.parametrize(("size", "kind"), [(1 << 30, "consequence"), (1 << 31, "incident")])
def test_a_full_volume_with_the_data_and_the_backup_is_one_incident(size: int, kind: str) -> None:
    each = with_backup(up(1), 50)
    each.disks.volumes = [d.Volume(use="data", total_bytes=1 << 30)]
    each.facts.backup_directory.volumes = [d.Volume(use="backup", total_bytes=size)]
    assert incidents(each)[1].kind == kind


def test_an_error_of_all_endpoints_is_shown_once() -> None:
    error = "x509: certificate signed by unknown authority"
    survey = Survey([down(n, error) for n in (1, 2, 3)], is_listed=False)
    found = report_of(survey, Options()).findings
    assert outline(found) == ["member_tls_failed", "+cluster_unreachable"]
    assert "".join(each.problem for each in found).count(error) == 1


def test_the_journal_does_not_repeat_an_exit_notice() -> None:
    witness, victim, error = up(1), down(3), "bind: address already in use"
    witness.state.peers[2].exit_fault, witness.state.peers[2].exit_error = "other", error
    victim.unit = f"its last run ended with: {error}"
    assert incidents(witness, up(2), victim)[0].problem.count(error) == 1


def test_an_error_is_shown_once_although_the_urls_differ() -> None:
    error = "x509: certificate has expired"
    found = incidents(up(1), *(down(n, f"https://m{n}:2379: {error}") for n in (2, 3)))
    assert "".join(each.problem for each in found).count(error) == 1


def test_merged_slow_links_name_both_ends_of_each_link() -> None:
    members = [up(n) for n in (1, 2, 3, 4)]
    for each in members[::2]:
        each.facts.election_ms = 1000
        each.facts.round_trips = [d.RoundTrip(ID=each.id + 1, time_us=200_000)]
    (found,) = (each for each in incidents(*members) if each.code == "slow_network")
    assert [found.problem.count(each.name) for each in members] == [1] * 4


def test_every_backup_that_has_failed_is_verified() -> None:
    members = up(1), up(2), up(3)
    for each in members[1:]:
        each.facts.backup = d.BackupFacts(is_verification_failing=True)
    (found,) = incidents(*members)
    assert hosts(found.commands, "backup verify") == ["m2", "m3"]


@pytest.mark.parametrize("code", ["peer_rejects_requests", "foreign_peer"])
@pytest.mark.parametrize("reporters", [1, 2])
def test_a_consequence_without_its_evidence_still_names_the_peer(code: str, reporters: int) -> None:
    members = up(1), up(2), up(3)
    members[2].facts.conditions = [d.ConditionFacts(code="lookup_failing", detail="no such host")]
    for each in members[:reporters]:
        each.facts.conditions = [d.ConditionFacts(code=code, peer=3, detail="403 Forbidden")]
    cause, effect = incidents(*members)[:2]
    assert "403 Forbidden" in cause.problem
    assert effect.code == code and effect.problem.endswith("Details: peer m3, as above")
