"""`petcd doctor`: checks a cluster, and prints what is wrong and what to do.

The checks themselves are in `petcd.doctor`.
"""

import asyncio
import json
import os
import textwrap
from collections import defaultdict
from collections.abc import Iterator
from contextlib import aclosing
from dataclasses import replace
from itertools import groupby

from petcd.base.go_text.units import SECOND, format_size
from petcd.base.terminal_text import escaped
from petcd.cli.ctl.exits import CommandError, Ended
from petcd.cli.ctl.session import Session
from petcd.cli.framework.columns import aligned
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import DURATION, STRING, STRINGS, Flag
from petcd.client.errors import STALE_TOKEN, ClientError
from petcd.doctor import sudo
from petcd.doctor.checks import CHECKS
from petcd.doctor.client_source import ClientSource, Timeouts
from petcd.doctor.examination import examine
from petcd.doctor.findings import (
    BACKUP_AGE_MAX_S,
    CONSEQUENCE,
    CRITICAL,
    INCIDENT,
    SCRUB_DELAY_MAX_S,
    SETUP,
    WARNING,
    Options,
)
from petcd.doctor.steps import ENVIRONMENT_FILE
from petcd.doctor.survey import HEALTHY
from petcd.wire.doctor import DoctorResponse, Finding, MemberHealth, Step

EXIT_CODES = {HEALTHY: 0, WARNING: 1, CRITICAL: 2}
WIDTH = 100
_LABEL_WIDTH = 13


def run(session: Session) -> None:
    """Print the report, and exit with the code of its worst finding."""
    flags = session.flags
    if session.args:
        raise UsageError(f"unexpected argument {session.args[0]!r}")
    output = flags.string("write-out")
    if output not in ("simple", "table", "json"):
        raise UsageError(f"--write-out must be simple or json, not {output!r}")
    skipped = frozenset(name.strip() for name in flags.strings("skip"))
    if unknown := sorted(skipped - CHECKS.keys()):
        raise UsageError(f"--skip: unknown check {unknown[0]!r}; choose from {', '.join(CHECKS)}")
    options = Options(
        compares_hashes=True,
        skipped=skipped,
        ssh_user=flags.string("ssh"),
        uses_sudo=sudo.is_used(os.environ),
        backup_age_max_s=flags.seconds("max-backup-age"),
        scrub_delay_max_s=flags.seconds("max-scrub-delay"),
    )
    try:
        report = asyncio.run(_examine(session, options))
    except ClientError as error:
        advice = "Check --user, --endpoints and the TLS flags"
        if error.message in STALE_TOKEN:
            advice = "Authentication is enabled: pass --user, or a client certificate of a user"
        text = f"cannot check the cluster: {error.message}. {advice}"
        raise CommandError(EXIT_CODES[CRITICAL], escaped(text)) from None
    except CommandError as error:
        raise CommandError(EXIT_CODES[CRITICAL], str(error)) from None
    for line in [json.dumps(_described(report))] if output == "json" else _lines(report):
        session.console.line(line)
    raise Ended(EXIT_CODES[report.status])


def _variables(session: Session) -> tuple[tuple[str, str], ...]:
    """Return the credentials as variables, without the password. Paths work in any directory."""
    flags = session.flags
    paths = {name: flags.string(name) for name in ("cacert", "cert", "key")}
    values = {name: os.path.abspath(path) for name, path in paths.items() if path}
    if "ETCDCTL_USER" not in session.env:  # The variable may include the password.
        values["user"] = flags.string("user").partition(":")[0]
    if flags.boolean("insecure-skip-tls-verify"):
        values["insecure_skip_tls_verify"] = "true"
    return tuple((f"ETCDCTL_{name.upper()}", value) for name, value in values.items() if value)


async def _examine(session: Session, options: Options) -> DoctorResponse:
    if options.backup_age_max_s <= 0:
        raise UsageError("--max-backup-age: all durations must be positive")
    if options.scrub_delay_max_s <= 0:
        raise UsageError("--max-scrub-delay: all durations must be positive")
    async with aclosing(open_source(session, reports_outage=True)) as source:
        is_default = session.flags.given.isdisjoint(("endpoints", "discovery-srv"))
        options = replace(options, variables=_variables(session), has_default_endpoint=is_default)
        return await examine(source, options)


def open_source(session: Session, *, reports_outage: bool = False) -> ClientSource:
    """Return a source for the cluster that the global flags name. Raises CommandError."""
    endpoints = [session.parsed(text) for text in session.endpoint_texts]
    flags, credentials = session.flags, session.credentials
    timeouts = Timeouts(flags.seconds("dial-timeout"), session.timeout_s)
    if not endpoints or min(timeouts) <= 0:
        raise UsageError("--endpoints must not be empty, and all durations must be positive")
    if "command-timeout" in flags.given:
        timeouts = timeouts._replace(hash_s=session.timeout_s)
    token = credentials.token if credentials else b""
    return ClientSource(
        endpoints=endpoints,
        tls=session.tls_for(endpoints),
        page_tls=session.tls_for(endpoints, "http/1.1"),
        timeouts=timeouts,
        reports_outage=reports_outage,
        metadata=((b"token", token),) if token else (),
        login=(credentials.user, credentials.current_password())
        if credentials and not token
        else None,
    )


def _described(report: DoctorResponse) -> dict[str, object]:
    return {
        "status": report.status,
        "verdict": report.verdict,
        "has_quorum": report.has_quorum,
        "voters": report.voters or None,
        "responding_voters": report.responding_voters,
        "healthy_voters": report.healthy_voters,
        "failure_tolerance": report.failure_tolerance,
        "members": [_described_member(member) for member in report.members],
        "findings": [
            {
                "code": each.code,
                "check": each.check,
                "severity": each.severity,
                "member_id": f"{each.member_id:x}" if each.member_id else None,
                "params": {param.name: param.value for param in each.params},
                "problem": each.problem,
                "advice": each.advice,
                "kind": each.kind,
                "commands": _described_steps(each.commands),
                "fallback_if": each.fallback_if or None,
                "fallback": _described_steps(each.fallback),
            }
            for each in report.findings
        ],
        "unchecked": [
            {"check": each.check, "reason": each.reason, "members": each.members, "text": each.text}
            for each in report.unchecked
        ],
        "passed": report.passed,
    }


def _described_steps(steps: list[Step]) -> list[dict[str, object]]:
    return [
        {"host": s.host or None, "address": s.address or None, "command": s.command} for s in steps
    ]


def _described_member(member: MemberHealth) -> dict[str, object]:
    return {
        "id": f"{member.ID:x}" if member.ID else None,
        "name": member.name,
        "role": _role(member),
        "health": member.health,
        "lag_entries": None if member.lag < 0 else member.lag,
        "petcd_version": member.petcd_version or None,
        "etcd_version": member.etcd_version or None,
        "db_bytes": member.db_bytes or None,
        "db_in_use_bytes": member.db_in_use_bytes or None,
        "quota_bytes": member.quota_bytes or None,
        "wal_sync_seconds": member.sync_us / 1e6 or None,
        "round_trip_seconds": member.round_trip_us / 1e6 or None,
        "scrub_age_seconds": member.scrub and member.scrub.age_s,
        "backup_age_seconds": member.backup and member.backup.age_ms / 1000,
        "state": member.state or None,
        "reason": member.reason or None,
        "volumes": [
            {
                "use": each.use,
                "free_bytes": each.free_bytes,
                "total_bytes": each.total_bytes,
                "full_in_seconds": each.full_in_s or None,
            }
            for each in member.volumes
        ],
    }


def _role(member: MemberHealth) -> str:
    return "leader" if member.is_leader else "learner" if member.is_learner else "voter"


def _lines(report: DoctorResponse) -> Iterator[str]:
    yield from _member_table(report.members)
    yield ""
    yield from _finding_lines(report)
    by_reason: dict[str, list[str]] = defaultdict(list)
    for each in report.unchecked:
        where = f" on {', '.join(each.members)}" if each.members else ""
        by_reason[f"{where}: {each.text}"].append(each.check)
    for reason, checks in by_reason.items():
        yield _wrapped("Not checked", ", ".join(checks) + reason)
    if report.passed:
        yield _wrapped("Passed", ", ".join(report.passed))
    yield ""
    yield _summary(report)


def _groups(report: DoctorResponse) -> list[list[Finding]]:
    """Return each incident with its consequences, and each piece of setup advice."""
    groups: list[list[Finding]] = []
    for each in report.findings:
        if each.kind != CONSEQUENCE:
            groups.append([])
        groups[-1].append(each)
    return groups


def _label(group: list[Finding]) -> str:
    if group[0].kind != INCIDENT:
        return SETUP
    return CRITICAL if any(each.severity == CRITICAL for each in group) else WARNING


def _finding_lines(report: DoctorResponse) -> Iterator[str]:
    shown: list[list[Step]] = [[]]
    for group in _groups(report):
        cause = group[0]
        yield _wrapped(_label(group).upper(), cause.problem)
        yield from (_wrapped("  Effect", each.problem) for each in group[1:])
        yield _wrapped("  Advice", cause.advice)
        yield from _step_lines(cause.commands)
        if cause.fallback not in shown:  # The members of a lost quorum share one fallback.
            shown.append(cause.fallback)
            yield _wrapped("  Fallback", cause.fallback_if + ":")
            yield from _step_lines(cause.fallback)
        yield ""
    if variables := _explained_variables(report):
        yield _wrapped("Variables", " ".join(variables))


def _explained_variables(report: DoctorResponse) -> list[str]:
    steps = [step for found in report.findings for step in (*found.commands, *found.fallback)]
    commands = " ".join(step.command for step in steps if step.host)
    sentences = []
    if "${ETCD_" in commands:
        sentences.append("Set each ETCD_ variable to the value of the member's flag.")
    if ENVIRONMENT_FILE in commands:
        sentences.append(
            "Set ENVIRONMENT_FILE to the file with the member's variables, which `systemctl cat "
            "etcd` names. If you start the member with flags, change those instead."
        )
    return sentences


def _host_of(step: Step) -> str:
    is_named = step.address not in ("", step.host)
    return f"{step.host} ({step.address})" if is_named else step.host or "a client"


def _step_lines(steps: list[Step]) -> Iterator[str]:
    """Yield commands unwrapped, for copying. Hosts with equal commands share them."""
    blocks = [(host, [s.command for s in some]) for host, some in groupby(steps, _host_of)]
    for commands, some in groupby(blocks, lambda block: block[1]):
        hosts = ", ".join(host for host, _ in some)
        yield from (" " * (_LABEL_WIDTH + 2) + escaped(c) for c in (f"# on {hosts}", *commands))


def _member_table(members: list[MemberHealth]) -> list[str]:
    rows = [
        (
            "NAME",
            "ID",
            "ROLE",
            "HEALTH",
            "LAG",
            "VERSION",
            "DB SIZE",
            "IN USE",
            "FREE",
            "WAL SYNC",
            "BACKUP AGE",
            "SCRUB AGE",
        )
    ]
    for member in members:
        etcd = member.etcd_version and f"etcd {member.etcd_version}"
        rows.append(
            (
                escaped(member.name),
                f"{member.ID:x}" if member.ID else "",
                _role(member),
                member.health.replace("_", " "),
                str(member.lag) if member.lag >= 0 else "",
                escaped(f"petcd {member.petcd_version}" if member.petcd_version else etcd),
                format_size(member.db_bytes) if member.db_bytes else "",
                format_size(member.db_in_use_bytes) if member.db_in_use_bytes else "",
                next((format_size(v.free_bytes) for v in member.volumes if v.use == "data"), ""),
                f"{member.sync_us / 1000:.1f}ms" if member.sync_us else "",
                f"{member.backup.age_ms / 1000:.1f}s" if member.backup else "",
                f"{member.scrub.age_s // 60}m" if member.scrub else "",
            )
        )
    return aligned([[cell or "-" for cell in row] for row in rows])


def _wrapped(label: str, text: str) -> str:
    wrapper = textwrap.TextWrapper(
        WIDTH,
        label.ljust(_LABEL_WIDTH),
        " " * _LABEL_WIDTH,
        break_long_words=False,
        break_on_hyphens=False,
    )
    return wrapper.fill(escaped(text))


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def _summary(report: DoctorResponse) -> str:
    labels = [_label(group) for group in _groups(report)]
    counts = {"critical problem": labels.count(CRITICAL), "warning": labels.count(WARNING)}
    found = " and ".join(_counted(count, noun) for noun, count in counts.items() if count)
    text = f"Found {found or 'no problems'}."
    if SETUP in labels:
        text += f" {_counted(labels.count(SETUP), 'setup recommendation')}."
    if incomplete := len({each.check for each in report.unchecked}):
        text += f" {_counted(incomplete, 'check')} did not run completely."
    if report.has_quorum:
        text += f" The cluster tolerates {_counted(report.failure_tolerance, 'member failure')}."
    return text


DOCTOR = Command(
    "doctor",
    run,
    f"""
Checks a petcd or etcd cluster, and prints the cause of each problem with the next commands. The
command changes nothing, and also works while members are down or starting. It finds the other
members from one endpoint, but during an outage you should pass the client URLs of all members.

The exit code is 0 if the checks find nothing, 1 for warnings or setup advice, and 2 for critical
problems or if the cluster cannot be checked. A check that cannot run is listed as not checked.

{textwrap.fill(f"The checks are: {', '.join(CHECKS)}.", WIDTH)}""",
    (
        ("% doctor --endpoints 10.0.0.1:2379", "check a cluster"),
        ("% doctor --ssh root", "during an incident, also read and compare the members' hosts"),
        ("% doctor --skip hashes -w json", "for monitoring: do not hash the whole key history"),
    ),
    (
        Flag("write-out", STRING, "simple", "output format: simple, json", "w", guard=None),
        Flag("skip", STRINGS, [], "comma-separated names of checks to skip", guard=None),
        Flag("ssh", STRING, "", "user for reading the members' hosts over SSH", guard=None),
        Flag(
            "max-backup-age",
            DURATION,
            int(BACKUP_AGE_MAX_S) * SECOND,
            "warn if a member's backup has not advanced for this long",
            guard=None,
        ),
        Flag(
            "max-scrub-delay",
            DURATION,
            int(SCRUB_DELAY_MAX_S) * SECOND,
            "warn if a member's database scrub is overdue by this long",
            guard=None,
        ),
    ),
    flag_error_code=UsageError.EXIT_CODE,
)
