"""The examination's handling of races and missing facts, with a scripted source.

`tests/conformance/test_doctor.py` causes each finding on a real cluster.
"""

import asyncio
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from petcd.cli import doctor as command
from petcd.doctor import examination, pages
from petcd.doctor.checks import CHECKS
from petcd.doctor.findings import Options
from petcd.doctor.survey import KeyHash, Probe, Survey, Surveyed
from petcd.doctor.texts import FINDINGS
from petcd.server.observability.conditions import CONDITIONS
from petcd.wire.cluster import Member
from petcd.wire.doctor import (
    CertificateExpiry,
    ConnectedPeers,
    DoctorResponse,
    MemberFacts,
    ScrubFacts,
    StateFacts,
)
from petcd.wire.header import ResponseHeader
from petcd.wire.maintenance import StatusResponse
from tests.support.tools.petcd_commands import run_petcd

ROOT = Path(__file__).resolve().parents[3]
Hashes = Callable[[int, int], KeyHash | None]


def status(index: int) -> StatusResponse:
    header = ResponseHeader(revision=index)
    return StatusResponse(
        header=header, leader=1, raftTerm=2, raftIndex=index, raftAppliedIndex=index
    )


class Scripted:
    """Members 1 to 3 report the indexes `first`, and `later` when they are asked again."""

    def __init__(self, first: list[int | None], later: list[int], hashes: Hashes) -> None:
        self.members = [
            Surveyed(Member(ID=n, name=f"m{n}"), index and MemberFacts(status=status(index)))
            for n, index in enumerate(first, 1)
        ]
        self.later, self.hashes = later, hashes
        self.probes: dict[int, Probe | None] = {}

    async def survey(self) -> Survey:
        return Survey(self.members)

    async def status(self, each: Surveyed) -> StatusResponse:
        return status(self.later[each.member.ID - 1])

    async def probe(self, each: Surveyed) -> Probe | None:
        return self.probes.get(each.member.ID, Probe(True))

    async def has_auth(self) -> None:
        return None

    async def hash(self, each: Surveyed, revision: int) -> KeyHash | None:
        return self.hashes(each.member.ID, revision)


def equal(member_id: int, revision: int) -> KeyHash:
    return KeyHash(revision, 0, 7)


@pytest.fixture(autouse=True)
def no_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(examination, "CATCH_UP_S", 0)


def report_of(source: Scripted) -> DoctorResponse:
    return asyncio.run(examination.examine(source, Options(compares_hashes=True)))


def codes(report: DoctorResponse) -> list[str]:
    return [each.code for each in report.findings]


def test_a_member_that_merely_responded_earlier_does_not_lag() -> None:
    assert codes(report_of(Scripted([9000, 9000, 10], [20_000, 20_000, 9500], equal))) == []
    report = report_of(Scripted([9000, 9000, 10], [20_000, 20_000, 10], equal))
    assert codes(report) == ["member_lagging", "no_failure_tolerance"]


def test_members_that_only_the_command_cannot_reach_are_not_a_lost_quorum() -> None:
    source = Scripted([5, None, None], [5], equal)
    assert report_of(source).status == "warning"
    source = Scripted([5, None, None], [5], equal)
    source.probes[1] = pages.timed_out(5)
    assert "no_quorum" in codes(report_of(source))


def test_only_a_member_that_passes_its_health_check_counts() -> None:
    def report_with(*probes: Probe | None, last_index: int = 5) -> DoctorResponse:
        source = Scripted([5] * 3, [5] * 3, equal)
        source.members[0].facts.state = StateFacts(last_index=last_index)
        source.probes = dict(zip((3, 2, 1), probes, strict=False))
        return report_of(source)

    failed = pages.timed_out(5)
    assert report_with().failure_tolerance == 1
    assert codes(report_with(failed)) == ["member_failing", "no_failure_tolerance"]
    assert "writes_stalled" in codes(report_with(failed, failed, last_index=6))
    assert "no_leader" in codes(report_with(failed, failed, failed))
    unknown = report_with(None)
    assert (codes(unknown), unknown.failure_tolerance) == ([], 0)
    assert not {"quorum", "members"} & set(unknown.passed)


def test_hashes_with_different_compaction_points_are_never_compared() -> None:
    report = report_of(Scripted([5] * 3, [5] * 3, lambda n, revision: KeyHash(5, n, n)))
    assert codes(report) == [] and "hashes" not in report.passed
    assert report.unchecked[-1].reason == "no_common_revision"


@pytest.mark.parametrize(
    ("size", "broken", "tolerance"),
    [
        (3, [], 1),
        (3, [(2, 3)], 0),
        (3, [(3, 2)], 0),
        (5, [], 2),
        (5, [(2, 3)], 1),
        (5, [(2, 3), (4, 5)], 0),
    ],
)
def test_broken_links_reduce_the_tolerance(size: int, broken: list, tolerance: int) -> None:
    source = Scripted([5] * size, [5] * size, equal)
    for n, each in enumerate(source.members, 1):
        peers = [peer for peer in range(1, size + 1) if (n, peer) not in broken]
        each.facts.connected = ConnectedPeers(IDs=peers)
    report = report_of(source)
    assert report.failure_tolerance == tolerance
    assert codes(report).count("link_broken") == len(broken)


def test_a_mismatch_counts_only_if_it_repeats() -> None:
    values = iter([1, 1, 2, 3, 3, 3])
    once = report_of(Scripted([5] * 3, [5] * 3, lambda n, revision: KeyHash(5, 0, next(values))))
    assert "hashes" in once.passed
    always = report_of(Scripted([5] * 3, [5] * 3, lambda n, revision: KeyHash(5, 0, n)))
    assert always.findings[0].problem.endswith("m1, m2, m3.")


def test_a_member_behind_the_compaction_point_does_not_hide_a_mismatch_of_the_others() -> None:
    def hashes(member_id: int, revision: int) -> KeyHash | None:
        if revision == 0:  # The members are still writing.
            return KeyHash(900 + member_id, 800, 0)
        return KeyHash(revision, 800, member_id) if member_id < 3 and revision > 800 else None

    assert "hash_mismatch" in codes(report_of(Scripted([900, 900, 5], [900, 900, 5], hashes)))


@pytest.mark.parametrize(
    ("age_h", "interval_h", "is_late"), [(29, 6, False), (31, 6, True), (25, 0, True)]
)
def test_a_scrub_that_is_a_day_late_is_reported(age_h: int, interval_h: int, is_late: bool) -> None:
    source = Scripted([5] * 3, [5] * 3, equal)
    source.members[0].facts.scrub = ScrubFacts(age_s=age_h * 3600, interval_s=interval_h * 3600)
    report = report_of(source)
    assert ("scrub_overdue" in codes(report)) == is_late
    assert f"{age_h * 60}m" in "".join(command._lines(report))


@pytest.mark.parametrize(
    ("has_auth", "uses", "facts", "is_reported"),
    [
        (True, ["peer-trusted-ca-file"], {"is_complete": True}, False),
        (True, ["peer-trusted-ca-file"], {"has_open_peer_port": True}, True),
        (False, ["trusted-ca-file"], {"has_open_peer_port": True}, True),
        (False, [], {"has_open_peer_port": True}, False),
        (True, [], {}, False),
    ],
    ids=["mutual TLS", "also http", "client certificates", "no authentication", "etcd"],
)
def test_an_open_peer_port_is_reported_if_clients_must_authenticate(
    has_auth: bool, uses: list[str], facts: dict, is_reported: bool
) -> None:
    certificates = [CertificateExpiry(use=use) for use in uses]
    survey = Survey([Surveyed(Member(ID=1), MemberFacts(certificates=certificates, **facts))])
    survey.has_auth = has_auth
    found = [each.code for each in CHECKS["auth"].run(survey, Options())]
    assert ("peer_auth_disabled" in found) == is_reported


def test_a_check_without_facts_does_not_pass() -> None:
    passed = set(report_of(Scripted([5] * 3, [5] * 3, equal)).passed)
    assert not passed & {"disk", "network", "quota", "auth", "versions", "backups"}


def test_member_names_cannot_control_the_terminal() -> None:
    source = Scripted([5, 5, None], [5] * 3, equal)
    source.members[2].member.name = "\x1b[2J{member}\n"
    text = "".join(command._lines(report_of(source)))
    assert "\x1b" not in text and "Member \\x1b[2J{member}\\n does not respond" in text


def test_malformed_metrics_are_ignored_and_a_histogram_gives_a_lower_bound() -> None:
    name = "etcd_disk_wal_fsync_duration_seconds_bucket"
    buckets = (("0.1", 80), ("0.2", 85), ("0.4", 99), ("x", 1), ("+Inf", 100))
    text = "".join(f'{name}{{le="{top}"}} {count}\n' for top, count in buckets)
    text += 'etcd_server_id{server_id="no"} 1\npetcd_auth_enabled NaN\n'
    variables = pages.Page('{"cmdline": ["etcd", "-heartbeat-interval", "250"]}')
    facts = pages.facts_of(pages.Page("<html>"), pages.Metrics(text), variables)
    assert facts == MemberFacts(heartbeat_ms=250, election_ms=1000, sync_us=200_000)
    assert pages.status_of(pages.Metrics(text)) is None


@pytest.mark.parametrize(
    ("word", "problem"),
    [
        ("--skip=disc", "unknown check 'disc'; choose from quorum,"),
        ("-wyaml", "--write-out must be simple or json"),
        ("--max-backup-age=0s", "all durations must be positive"),
        ("--cacert=missing.pem", "missing.pem"),
        ("extra", "unexpected argument"),
    ],
)
def test_invalid_arguments_are_explained(
    word: str, problem: str, capfd: pytest.CaptureFixture[str]
) -> None:
    assert run_petcd(["doctor", "--endpoints=unixs:missing.sock", word]) == 2
    assert problem in capfd.readouterr().err


def test_every_finding_is_documented_and_tested() -> None:
    page = (ROOT / "docs/operating/doctor.md").read_text()
    assert {*FINDINGS, *CHECKS, *(each.code for each in CONDITIONS.values())} <= set(
        re.findall(r"`(\w+)`", page)
    )
    tests = (ROOT / "tests/conformance/test_doctor.py").read_text()
    tests += "".join(path.read_text() for path in Path(__file__).parent.glob("test_*.py"))
    tests += (ROOT / "tests/conformance/test_doctor_conditions.py").read_text()
    assert FINDINGS.keys() <= set(re.findall(r'"(\w+)"', tests))
