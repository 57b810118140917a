"""`petcd migrate check`: runs the checks, and prints the steps or the blockers."""

import asyncio
import shlex
import textwrap
from collections.abc import Iterable, Iterator
from contextlib import aclosing

from petcd.base.go_text.units import format_size
from petcd.base.terminal_text import escaped
from petcd.cli.ctl.environment import variable_of
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.doctor import open_source
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import STRING, Flag
from petcd.client.errors import ClientError
from petcd.tools.migrate import steps
from petcd.tools.migrate.cluster import (
    Finding,
    Level,
    check_cluster,
    dotted,
)
from petcd.tools.migrate.host import HostReport, check_host, remote_findings
from petcd.tools.migrate.steps import Step
from petcd.tools.migrate.survey import Survey, SurveyedMember, needs_login, survey_cluster

METHODS = ("in-place", "replace")
WIDTH = 100


def run(session: Session) -> None:
    method, name = session.flags.string("method"), session.flags.string("member")
    if method not in METHODS:
        raise UsageError(f"--method must be {' or '.join(METHODS)}, not {method!r}")
    if session.args and not name:
        raise UsageError(f"unexpected argument {session.args[0]!r}: etcd's flags require --member")
    is_in_place = method == METHODS[0]
    survey = asyncio.run(_survey(session))
    local = _local_member(survey, name) if name else None
    host = HostReport([])
    if local is not None:
        arguments = list(session.args) or local.arguments or []
        host = check_host(local, arguments, session.env, is_in_place=is_in_place)
    _print_members(session, survey)
    if not survey.etcd_members and not survey.unreachable:
        session.console.line("\nAll members already run petcd.")
        return
    has_v2_keys = host.has_v2_keys
    if survey.has_v2_keys is not None:
        has_v2_keys = has_v2_keys or survey.has_v2_keys
    findings = [
        *check_cluster(survey, is_in_place=is_in_place),
        *host.findings,
        *remote_findings(survey, local, has_v2_keys),
    ]
    _print_findings(session, findings)
    if blockers := sum(each.level is Level.BLOCKER for each in findings):
        text = "1 problem blocks" if blockers == 1 else f"{blockers} problems block"
        raise CommandError(ERROR, f"{text} the migration; see the lines marked BLOCKER")
    forward = steps.migration(survey, is_in_place=is_in_place, has_v2_keys=bool(has_v2_keys))
    _print_steps(
        session,
        f"Migration ({method}). FLAGS stands for the member's current etcd flags.",
        [*_connection_step(session), *forward],
    )
    series = max(survey.etcd_members[0].series, (3, 5))
    _print_steps(
        session,
        f"Rollback to etcd {dotted(series)}, possible at any time. Skip members that run etcd.",
        steps.rollback(survey, is_in_place=is_in_place),
    )


async def _survey(session: Session) -> Survey:
    try:
        async with aclosing(open_source(session)) as source:
            return await survey_cluster(source)
    except ClientError as error:
        advice = "Check --endpoints and the TLS flags, and that the cluster has a quorum"
        if needs_login(error):
            advice = "Authentication is enabled: pass --user with a user that has the root role"
        raise CommandError(ERROR, f"cannot query the cluster: {error}. {advice}") from None


def _local_member(survey: Survey, name: str) -> SurveyedMember:
    for each in survey.etcd_members:
        if each.name == name:
            return each
    names = ", ".join(each.name for each in survey.etcd_members) or "none"
    raise CommandError(ERROR, f"--member {name} is not a running etcd member; these are: {names}")


def _connection_step(session: Session) -> Iterator[Step]:
    """Yield the step that passes this command's connection settings on to etcdctl."""
    values = {name: session.flags.string(name) for name in ("cacert", "cert", "key")}
    values["user"] = session.credentials.user if session.credentials else ""
    values["insecure-skip-tls-verify"] = "true" * session.flags.boolean("insecure-skip-tls-verify")
    commands = [f"export {variable_of(k)}={shlex.quote(v)}" for k, v in values.items() if v]
    if variable_of("endpoints") in session.env:  # etcd's etcdctl rejects it next to the flag
        commands.append(f"unset {variable_of('endpoints')}")
    if commands:
        prompt = " etcdctl prompts for the password unless ETCDCTL_PASSWORD is set."
        text = "Set up etcdctl in your shell." + (prompt if values["user"] else "")
        yield Step(text, tuple(commands))


def _print_members(session: Session, survey: Survey) -> None:
    session.console.line("Members")
    for each in survey.members:
        role = "leader" if each.status.leader == each.member.ID else "follower"
        program = "petcd" if each.is_petcd else f"etcd {each.status.version}"
        session.console.line(
            escaped(f"  {each.name}  {each.member.ID:016x}  {each.url}  {program}  ")
            + f"{format_size(each.status.dbSize)}  {'learner' if each.member.isLearner else role}"
        )


def _print_findings(session: Session, findings: list[Finding]) -> None:
    session.console.line("\nChecks")
    for level in Level:
        for each in findings:
            if each.level is level:
                _print_wrapped(session, f"  {level.value:<13}{each.topic:<16}", each.text)


def _print_steps(session: Session, title: str, listed: Iterable[Step]) -> None:
    session.console.line(f"\n{title}")
    for number, step in enumerate(listed, 1):
        _print_wrapped(session, f"{number:>3}. ", step.text)
        for command in step.commands:
            session.console.line(f"       $ {escaped(command)}")


def _print_wrapped(session: Session, label: str, text: str) -> None:
    wrapper = textwrap.TextWrapper(
        WIDTH, label, " " * len(label), break_long_words=False, break_on_hyphens=False
    )
    session.console.line(wrapper.fill(escaped(text)))


CHECK = Command(
    "check [-- <etcd flags>]",
    run,
    """
Checks whether a running etcd cluster can be migrated to petcd, and changes nothing. Prints the
steps for this cluster and the steps to roll back, or exits with code 1 and lists what blocks
the migration.

Over the network, the command checks health, hashes, versions, command-line flags, authentication,
v2 keys and database size. To also check a member's ETCD_* variables, configuration file,
certificates and free disk space, run the command on the member's host with --member. The
command reads the member's flags from etcd, unless you pass them after --.""",
    (
        ("% migrate check --endpoints 10.0.0.1:2379", "check the cluster, and print the steps"),
        ("% migrate check --member m1 --user root", "on the host of m1: also check its files"),
        ("% migrate check --method replace", "print the steps for replacing each member"),
    ),
    (
        Flag(
            "member",
            STRING,
            "",
            "name of the member on this host, whose files are checked",
            guard=None,
        ),
        Flag(
            "method",
            STRING,
            METHODS[0],
            "in-place converts each data directory; replace adds new, empty members",
            guard=None,
        ),
    ),
    flag_error_code=UsageError.EXIT_CODE,
)
