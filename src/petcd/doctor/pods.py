"""Converts the advice for systemd hosts to `kubectl` commands for the Helm chart's pods. No I/O.

The kubelet starts a member by itself, and nothing can keep one member stopped. A fallback that
stops a member is therefore omitted: the chart's procedures delete volumes, which advice never does.
"""

import re
from collections.abc import Sequence
from shlex import quote

from petcd.doctor.steps import (
    KEEP_RUNNING,
    Command,
    Fallback,
    Kind,
    Step,
)
from petcd.doctor.survey import Survey, Surveyed

_CHART_URL = re.compile(
    r"(?:https?://)?(([a-z0-9][a-z0-9-]*)-\d+)\.\2-members\.([a-z0-9-]+)\.svc\b"
)


def for_pods(
    survey: Survey, commands: list[Step], fallback: Fallback
) -> tuple[list[Step], Fallback]:
    """Return the advice with the steps for pods converted, and the other steps unchanged."""
    if not any(_pod_of(survey, each) for each in survey.members):
        return commands, fallback
    if any(step.command.kind in (Kind.STOP, Kind.INIT) for step in fallback.steps):
        fallback = Fallback()
    return _convert(survey, commands), fallback._replace(steps=_convert(survey, fallback.steps))


def _pod_of(survey: Survey, member: Surveyed | None) -> tuple[str, str] | None:
    """Return the namespace and the pod as shell words. Without a login, they may be unknown."""
    for url in (*member.peer_urls, member.client_url, member.name) if member else ():
        if found := _CHART_URL.match(url):
            return found[3], found[1]
    # A member that does not respond probably runs like the others.
    witnesses = [member] if member and member.facts else survey.members
    if any("statefulset" in one.settings for one in witnesses):
        return '"${NAMESPACE:?}"', '"${POD:?}"'
    return None


def _convert(survey: Survey, steps: Sequence[Step]) -> list[Step]:
    members = {each.name: each for each in survey.members}
    converted: list[Step] = []
    for step in steps:
        member, new = members.get(step.host), step
        if step.host and (pod := _pod_of(survey, member)):
            is_running = bool(member and member.facts)
            whole = _for_whole_pod(steps, step.host, *pod)
            new = Step(whole or _kubectl(step.command, *pod, is_running=is_running))
        if new not in converted and step.command.kind not in (Kind.INIT, Kind.APPLY):
            converted.append(new)
    return converted


def _for_whole_pod(steps: Sequence[Step], host: str, namespace: str, pod: str) -> Command | None:
    """Return the command that replaces all steps of a host, if there is one."""
    kinds = {step.command.kind for step in steps if step.host == host}
    if Kind.KEEP_RUNNING in kinds:
        return Command(f"{KEEP_RUNNING.text} ({pod})", Kind.KEEP_RUNNING)
    if Kind.EDIT in kinds or Kind.SET_JOIN in kinds:
        # The upgrade also restarts the pods.
        listing = Command(f"helm -n {namespace} list", Kind.KUBERNETES)
        return listing.noted("then change the values with helm upgrade")
    return None


def _kubectl(command: Command, namespace: str, pod: str, *, is_running: bool) -> Command:
    match command.kind:
        case Kind.LOG:
            arguments = f"logs {pod} --tail=30"
        case Kind.RESTART:
            arguments = f"delete pod {pod}"
        case Kind.IN_IMAGE if is_running:
            arguments = f"exec {pod} -- sh -c {quote(command.text)}"
        case _:
            arguments = f"describe pod/{pod} pvc/data-{pod}"
    return Command(f"kubectl -n {namespace} {arguments}", Kind.KUBERNETES)
