"""Members with given facts, for the tests of doctor's rules."""

import re

from petcd.doctor.findings import Options
from petcd.doctor.report import report_of
from petcd.doctor.survey import Probe, Survey, Surveyed
from petcd.wire import doctor as d
from petcd.wire.cluster import Member
from petcd.wire.maintenance import StatusResponse

REAL, NEW = 0xA, 0xB
NOW_S = 2_000_000_000


def down(n: int, error: str = "connection refused") -> Surveyed:
    return Surveyed(Member(ID=n, name=f"m{n}", clientURLs=[f"http://m{n}:2379"]), error=error)


def frozen(n: int) -> Surveyed:
    each = down(n, "no response within 2s")
    each.is_silent = True
    return each


def up(n: int, *, leader: int = 1, revision: int = 50, timeline: int = REAL) -> Surveyed:
    state = d.StateFacts(
        phase="ready" if leader else "waiting",
        member_id=n,
        cluster_id=7,
        timeline_id=timeline,
        timeline_claim=f"={timeline}",
        revision=revision,
        last_index=revision,
        runs_raft=True,
        peers=[d.PeerFacts(ID=peer, is_dialed=peer != n) for peer in (1, 2, 3)],
        settings=[d.Setting(name="data-dir", value=f"/data/m{n}")],
    )
    status = StatusResponse(leader=leader, raftTerm=2) if leader else None
    return Surveyed(
        down(n).member,
        d.MemberFacts(state=state, status=status, disks=d.DiskFacts()),
        probe=Probe(True),
    )


def empty(n: int, phase: str = "bootstrapping") -> Surveyed:
    state = d.StateFacts(phase=phase, settings=up(n).state.settings)
    return Surveyed(down(n).member, d.MemberFacts(state=state))


def with_backup(each: Surveyed, revision: int, problem: str = "") -> Surveyed:
    history = d.BackupHistory(label="a", timeline_id=REAL, revision=revision, index=revision)
    each.facts.backup_directory = d.BackupDirectoryFacts(histories=[history], problem=problem)
    return each


def incidents(*members: Surveyed) -> list[d.Finding]:
    report = report_of(Survey(list(members)), Options(now_s=NOW_S))
    for each in report.findings:
        assert each.commands, each.code
        assert not hosts(each.commands, "set-aside|recover|restore|remove|mv ")
        assert not hosts(each.fallback, r"\brm ")
    return [each for each in report.findings if each.kind != "setup"]


def outline(found: list[d.Finding]) -> list[str]:
    return ["+" * (each.kind == "consequence") + each.code for each in found]


def hosts(steps: list[d.Step], pattern: str) -> list[str]:
    return [step.host for step in steps if re.search(pattern, step.command)]


def installed(*members: Surveyed) -> tuple[Surveyed, ...]:
    for each in members:
        each.state.settings += [d.Setting(name=n) for n in ("installed", "join", "config-file")]
    return members


def reporting(each: Surveyed, code: str, peer: int) -> Surveyed:
    each.facts.conditions = [d.ConditionFacts(code=code, severity="warning", peer=peer)]
    return each
