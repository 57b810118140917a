"""Builds the report from a complete survey: the checks, their causes, and the advice. No I/O."""

from collections.abc import Iterable, Iterator
from itertools import permutations

from petcd.base.member_names import with_names
from petcd.doctor import sudo
from petcd.doctor.advice import commands_for
from petcd.doctor.causes import Group, by_cause
from petcd.doctor.checks import CHECKS
from petcd.doctor.fallbacks import fallback_for
from petcd.doctor.findings import (
    CONSEQUENCE,
    CRITICAL,
    INCIDENT,
    SETUP,
    WARNING,
    Found,
    Options,
    gaps,
    unchecked,
)
from petcd.doctor.installed import for_installed_hosts
from petcd.doctor.interruptions import Interruptions
from petcd.doctor.pods import for_pods
from petcd.doctor.repetition import merge_groups, remove_repeated_evidence
from petcd.doctor.situation import Situation
from petcd.doctor.steps import Step
from petcd.doctor.survey import (
    HEALTHY,
    UNKNOWN,
    Survey,
    Surveyed,
    volumes_of,
)
from petcd.wire.cluster import Member
from petcd.wire.doctor import (
    DoctorResponse,
    Finding,
    FindingParam,
    MemberFacts,
    MemberHealth,
    Unchecked,
)
from petcd.wire.doctor import Step as StepMessage
from petcd.wire.maintenance import StatusResponse

_AVAILABILITY = ("quorum", "members")
_SHORT_ID_MAX = 0xFFFF
"""In a text, an ID up to this value could be any other number."""


def report_of(survey: Survey, options: Options) -> DoctorResponse:
    """Run the checks on the facts of a complete survey."""
    _mark_namesakes(survey)
    by_check = {name: _run_check(name, survey, options) for name in CHECKS}
    results = [result for some in by_check.values() for result in some]
    found = [each for each in results if isinstance(each, Found)]
    findings = _explained(found, survey, options)
    return DoctorResponse(
        status=_worst(found),
        verdict=_worst(each for each in found if not each.is_setup),
        has_quorum=survey.has_quorum,
        voters=len(survey.voters),
        responding_voters=sum(each.facts is not None for each in survey.voters),
        healthy_voters=survey.count_voters(HEALTHY),
        failure_tolerance=survey.failure_tolerance,
        members=[_member_health(survey, each) for each in survey.members],
        findings=findings,
        unchecked=[each for each in results if isinstance(each, Unchecked)],
        passed=[name for name, some in by_check.items() if not some],
    )


def _explained(found: list[Found], survey: Survey, options: Options) -> list[Finding]:
    """Return the findings in the order of the report, with their evidence and advice."""
    _replace_ids_with_names(found, survey)
    groups = merge_groups(by_cause(found))
    _add_host_evidence(groups, survey)
    remove_repeated_evidence(groups)
    situation, interruptions = Situation(survey, options), Interruptions(survey)
    findings: list[Finding] = []
    for group in groups:
        findings += _advised(group, situation, interruptions)
    if options.uses_sudo:
        for finding in findings:
            finding.advice = sudo.in_text(finding.advice)
    return findings


def own_findings(facts: MemberFacts) -> set[tuple[str, str]]:
    """Return the code and the severity of each incident that one member's own facts show."""
    survey, options = Survey([Surveyed(Member(), facts)], is_listed=False), Options()
    results = (r for check in CHECKS.values() if check.is_local for r in check.run(survey, options))
    return {(r.code, r.severity) for r in results if isinstance(r, Found) and not r.is_setup}


def _worst(found: Iterable[Found]) -> str:
    severities = {each.severity for each in found}
    return next((one for one in (CRITICAL, WARNING) if one in severities), HEALTHY)


def _run_check(name: str, survey: Survey, options: Options) -> list[Found | Unchecked]:
    check = CHECKS[name]
    results: list[Found | Unchecked]
    if name in options.skipped:
        results = [unchecked("skipped")]
    elif survey.is_listed or name in _AVAILABILITY:
        results = list(check.run(survey, options))
        if check.needs:
            results += gaps(survey.members, check.needs, check.reason)
    elif check.is_local and survey.responding:
        results = [each for each in check.run(survey, options) if isinstance(each, Found)]
        results.append(unchecked("endpoints_only"))
    else:
        results = [unchecked("no_member_list")]
    for result in results:
        result.check = name
    return results


def _mark_namesakes(survey: Survey) -> None:
    """Advice must lead to the right host, so it cannot use a name that two voters have."""
    for each, other in permutations(survey.voters, 2):
        if each.member.name and each.member.name == other.member.name:
            each.is_namesake = True


def _replace_ids_with_names(found: list[Found], survey: Survey) -> None:
    members = [each for each in survey.members if each.id > _SHORT_ID_MAX]
    known = [(each.id, each.name, each.peer_urls) for each in members]
    for each in found:
        if "reason" in each.params:
            each.params["reason"] = with_names(each.params["reason"], known)


def _add_host_evidence(groups: list[Group], survey: Survey) -> None:
    """Show what SSH has found on a host with the most urgent incident of that host."""
    shown = set()
    for group in groups:
        for text in _host_evidence(group, survey):
            if text not in shown:
                shown.add(text)
                group.cause.add_details(text)


def _host_evidence(group: Group, survey: Survey) -> Iterator[str]:
    cause = group.cause
    if cause.is_setup:
        return
    is_outage = any(each.check in _AVAILABILITY for each in group.findings)
    for member in cause.about or survey.members:
        if is_outage and (cause.is_past or survey.health(member) not in (HEALTHY, UNKNOWN)):
            yield member.unit
        yield member.host_differences


def _advised(group: Group, situation: Situation, interruptions: Interruptions) -> list[Finding]:
    """A consequence gets the commands of its cause, because its own could do harm."""
    commands = interruptions.limit_commands(group.cause, commands_for(situation, group.cause))
    fallback = interruptions.limit_fallback(group.cause, fallback_for(situation, group.cause))
    if situation.survey.is_installed:
        commands, fallback = for_installed_hosts(commands, fallback)
    commands, fallback = for_pods(situation.survey, commands, fallback)
    steps = _step_messages(commands, situation)
    cause = _message(group.cause, SETUP if group.cause.is_setup else INCIDENT, steps)
    cause.fallback_if = fallback.condition
    cause.fallback = _step_messages(fallback.steps, situation)
    return [cause, *(_message(effect, CONSEQUENCE, steps) for effect in group.effects)]


def _step_messages(steps: Iterable[Step], situation: Situation) -> list[StepMessage]:
    addresses = {each.name: each.host for each in situation.survey.members}
    return [
        StepMessage(
            host=host,
            command=sudo.for_step(command) if situation.options.uses_sudo else command.text,
            address=addresses.get(host, ""),
        )
        for command, host in steps
    ]


def _message(found: Found, kind: str, commands: list[StepMessage]) -> Finding:
    names_member = found.about and "member" in found.params
    return Finding(
        code=found.code,
        check=found.check,
        severity=found.severity,
        member_id=found.member.id if names_member else 0,
        params=[FindingParam(name=name, value=value) for name, value in found.all_params.items()],
        problem=found.problem,
        advice=found.advice,
        kind=kind,
        commands=commands,
    )


def _member_health(survey: Survey, member: Surveyed) -> MemberHealth:
    facts, status = member.facts or MemberFacts(), member.status or StatusResponse()
    lag = survey.lag(member)
    return MemberHealth(
        ID=member.id,
        name=member.member.name,
        is_leader=member is survey.leader,
        is_learner=member.is_learner,
        health=survey.health(member),
        lag=-1 if lag is None else lag,
        petcd_version=facts.petcd_version,
        etcd_version=facts.etcd_version,
        db_bytes=status.dbSize,
        db_in_use_bytes=status.dbSizeInUse,
        quota_bytes=status.dbSizeQuota,
        sync_us=facts.sync_us or 0,
        round_trip_us=max((trip.time_us for trip in facts.round_trips), default=0),
        heartbeat_ms=facts.heartbeat_ms,
        election_ms=facts.election_ms,
        backup=facts.backup,
        scrub=facts.scrub,
        state=member.state.phase,
        reason=member.state.reason,
        volumes=volumes_of(facts),
    )
