"""Says whether a member may restart now, from `petcd doctor`'s survey. No I/O."""

from dataclasses import replace

from petcd.doctor.survey import (
    HEALTHY,
    NO_LEADER,
    NOT_STARTED,
    UNREACHABLE,
    WAITING,
    Probe,
    Survey,
    Surveyed,
)

_NOT_SERVING = (UNREACHABLE, NOT_STARTED, WAITING, NO_LEADER)


def obstacle(survey: Survey, own: Surveyed | None) -> str:
    """Return why the cluster needs the member `own` for its quorum, or "" if it may restart."""
    if not survey.voters:
        return "no member reports the member list"
    if own is None or own.is_learner:
        return ""
    others = [member for member in survey.voters if member is not own]
    if len(others) < 2:  # No order can hide the restart, but the other member must be back.
        absent = [member for member in others if survey.health(member) in _NOT_SERVING]
        return ", and ".join(_condition(survey, member) for member in absent)
    if survey.has_quorum and survey.health(own) in (NO_LEADER, WAITING) and not own.has_leader:
        return ""  # The quorum already does without this member.
    survey = _excusing_fault_of(own, survey)
    if survey.has_majority_without([own]):
        return ""
    others = [member for member in survey.voters if member is not own]
    reasons = [_condition(survey, member) for member in others if survey.health(member) != HEALTHY]
    links = {" and ".join(sorted((a.name, b.name))) for a, b in survey.broken_links}
    reasons += [f"the link between {names} is broken" for names in sorted(links)]
    return ", and ".join(reasons)


def _excusing_fault_of(own: Surveyed, survey: Survey) -> Survey:
    """Count the members that serve reads, and fail their health check just as `own`, as healthy.

    A fault that all members have, such as too little memory, may need a new setting on each.
    """
    members = []
    for member in survey.members:
        is_excused = member is not own and member.probe == own.probe
        if is_excused and member.probe and member.probe.has_read:
            members.append(replace(member, probe=Probe(has_read=True)))
        else:
            members.append(member)
    return replace(survey, members=members)


def _condition(survey: Survey, member: Surveyed) -> str:
    health = survey.health(member)
    if health in _NOT_SERVING:
        reason = member.state.reason or member.error or health.replace("_", " ")
        return f"{member.name} is not serving ({reason})"
    if survey.restart_loop(member):
        return f"{member.name} has restarted repeatedly"
    if member.probe and member.probe.failure:
        return f"{member.name} fails its health check ({member.probe.failure})"
    return f"{member.name} is not healthy ({health})"
