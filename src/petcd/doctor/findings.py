"""The results of the checks: a problem that was found, or the reason why a check did not run."""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from petcd.base.data_faults import Fault
from petcd.doctor.survey import Surveyed
from petcd.doctor.texts import CONDITION, FINDINGS, REASONS
from petcd.wire.doctor import Unchecked

WARNING, CRITICAL = "warning", "critical"
INCIDENT, CONSEQUENCE, SETUP = "incident", "consequence", "setup"

CODES: dict[str, str] = {
    Fault.MISSING: "member_data_missing",
    Fault.CORRUPT: "member_data_corrupt",
    Fault.OUTDATED: "member_data_outdated",
    Fault.DISPLACED: "member_data_displaced",
    Fault.DISK_FULL: "member_disk_full",
    Fault.DISK_FAILED: "member_disk_failed",
    Fault.OTHER: "member_exited",
}
"""The finding for each fault. Another history is a finding about several members."""

BACKUP_AGE_MAX_S = 60.0
SCRUB_DELAY_MAX_S = 86_400.0


@dataclass(frozen=True, slots=True)
class Options:
    """Which checks run, and the limits that a user can change. `now_s` is the Unix time.

    `variables` are the names and values of the variables with which `etcdctl` reaches the cluster.
    With `ssh_user`, the members' hosts are read during an incident. With `uses_sudo`, the advice
    is for an operator who is not root.
    """

    compares_hashes: bool = False
    skipped: frozenset[str] = frozenset()
    backup_age_max_s: float = BACKUP_AGE_MAX_S
    scrub_delay_max_s: float = SCRUB_DELAY_MAX_S
    variables: tuple[tuple[str, str], ...] = ()
    ssh_user: str = ""
    has_default_endpoint: bool = False
    uses_sudo: bool = False
    now_s: float = field(default_factory=time.time)


@dataclass(slots=True, eq=False)
class Found:
    """A problem of the members `about`, or of the whole cluster if there are none.

    Attributes:
        details: The pieces of evidence.
        also: The names of further members that have the same problem.
        is_past: Whether the problem is not happening now, so that it explains no other finding.
    """

    code: str
    severity: str
    about: Sequence[Surveyed]
    params: dict[str, str]
    is_setup: bool = False
    check: str = ""
    details: list[str] = field(default_factory=list)
    also: list[str] = field(default_factory=list)
    is_past: bool = False

    @property
    def member(self) -> Surveyed:
        """The first member that the finding is about."""
        return self.about[0]

    @property
    def is_condition(self) -> bool:
        """Whether a member has supplied the texts, from a warning in its log."""
        return self.code not in FINDINGS

    @property
    def all_params(self) -> dict[str, str]:
        """The values in the texts, including `also` and `details` if there are any."""
        optional = {"also": ", ".join(self.also), "details": "; ".join(self.details)}
        return self.params | {name: text for name, text in optional.items() if text}

    @property
    def problem(self) -> str:
        """What is wrong, in English."""
        template = self._texts[0]
        if self.also:
            template += " Also affected: {also}."
        if self.details:
            template += " Details: {details}"
        return template.format_map(self.all_params)

    def add_details(self, *texts: str) -> None:
        """Append pieces of evidence, except for those that the finding already has."""
        for text in texts:
            if text and not any(text in known for known in self.details):
                self.details.append(text)

    @property
    def _texts(self) -> tuple[str, str]:
        return FINDINGS.get(self.code, CONDITION)

    @property
    def advice(self) -> str:
        """What to do, in English."""
        return self._texts[1].format_map(self.params)


Results = Iterator[Found | Unchecked]


def finding(
    code: str, severity: str, *about: Surveyed, details: str = "", **values: object
) -> Found:
    """Return a finding. The severity SETUP is for a cluster that works as it was configured.

    By default, `members` names all of `about`. In other texts, `member` names the first member.
    """
    params = {"member": about[0].name} if about else {}
    if "{members}" in FINDINGS.get(code, CONDITION)[0]:
        params = {"members": names(about)}
    for name, value in values.items():
        if value or name not in ("path", "source"):
            params[name] = str(value)
    found = Found(code, severity, about, params)
    if severity == SETUP:
        found.severity, found.is_setup = WARNING, True
    found.add_details(details)
    return found


def names(members: Iterable[Surveyed]) -> str:
    """Return the members' names as a list for a text."""
    return ", ".join(each.name for each in members)


def unchecked(reason: str, members: Iterable[Surveyed] = ()) -> Unchecked:
    """Return the result of a check that could not run on `members`, or at all."""
    return Unchecked(reason=reason, members=[each.name for each in members], text=REASONS[reason])


def gaps(
    members: Sequence[Surveyed],
    is_known: Callable[[Surveyed], object],
    reason: str = "not_reported",
) -> Iterator[Unchecked]:
    """Yield the members that do not respond, and the members whose facts fail `is_known`."""
    unknown = [each for each in members if each.facts and not is_known(each)]
    groups = {
        "unreachable": [each for each in members if each.facts is None],
        "not_ready": [each for each in unknown if each.is_waiting],
        reason: [each for each in unknown if not each.is_waiting],
    }
    return (unchecked(why, some) for why, some in groups.items() if some)
