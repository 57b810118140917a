"""Converts the advice for systemd hosts to `kubectl` commands for the Helm chart's pods. No I/O.

The kubelet starts a member by itself, and nothing can keep one member stopped. A fallback that
stops a member is therefore omitted: the chart's procedures delete volumes, which advice never does.
"""

import re
from collections.abc import Sequence
from shlex import quote

from petcd.doctor.steps import EDIT, ENVIRONMENT_FILE, KEEP_RUNNING, LOG, RESTART, STOP, Fallback
from petcd.doctor.survey import Survey, Surveyed
from petcd.wire.doctor import Step

_CHART_URL = re.compile(
    r"(?:https?://)?(([a-z0-9][a-z0-9-]*)-\d+)\.\2-members\.([a-z0-9-]+)\.svc\b"
)
_IN_IMAGE = ("df ", "du ", "etcd ", "ls ", "mv ", "petcd ", "rm ")


def for_pods(
    survey: Survey, commands: list[Step], fallback: Fallback
) -> tuple[list[Step], Fallback]:
    """Return the advice with the steps for pods converted, and the other steps unchanged."""
    if not any(_pod_of(survey, each) for each in survey.members):
        return commands, fallback
    if any(step.command.startswith((STOP, "petcd init")) for step in fallback.steps):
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
            text = _for_whole_pod(steps, step.host, *pod)
            is_running = bool(member and member.facts)
            new = Step(command=text or _kubectl(step.command, *pod, is_running=is_running))
        if new not in converted and not step.command.startswith(("petcd init", "petcd apply")):
            converted.append(new)
    return converted


def _for_whole_pod(steps: Sequence[Step], host: str, namespace: str, pod: str) -> str:
    """Return the command that replaces all steps of a host, or ""."""
    commands = [step.command for step in steps if step.host == host]
    if KEEP_RUNNING in commands:
        return f"{KEEP_RUNNING} ({pod})"
    if any(ENVIRONMENT_FILE in command or EDIT in command for command in commands):
        # The upgrade also restarts the pods.
        return f"helm -n {namespace} list  # then change the values with helm upgrade"
    return ""


def _kubectl(command: str, namespace: str, pod: str, *, is_running: bool) -> str:
    kubectl = f"kubectl -n {namespace}"
    if command == LOG:
        return f"{kubectl} logs {pod} --tail=30"
    if command == RESTART:
        return f"{kubectl} delete pod {pod}"
    if is_running and command.startswith(_IN_IMAGE):
        return f"{kubectl} exec {pod} -- sh -c {quote(command)}"
    return f"{kubectl} describe pod/{pod} pvc/data-{pod}"
