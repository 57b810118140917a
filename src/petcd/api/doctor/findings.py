"""The results of the checks, and their order in a report: each cause, and then its consequences."""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from petcd.api.doctor.data_faults import CODES
from petcd.api.doctor.survey import Surveyed
from petcd.api.doctor.texts import CONDITION, FINDINGS, REASONS
from petcd.wire.doctor import Unchecked

WARNING, CRITICAL = "warning", "critical"
INCIDENT, CONSEQUENCE, SETUP = "incident", "consequence", "setup"

BACKUP_AGE_MAX_S = 60.0
SCRUB_DELAY_MAX_S = 86_400.0

_DATA = (*CODES.values(), "member_restarting", "other_history")
_LINKS = ("link_drops_packets", "link_rejects_connections", "peer_rejects_requests")
_BLOCKED = (*_DATA, *_LINKS, "peer_tls_failed", "peer_url_unreachable", "removal_unconfirmed")
_CUT_OFF = (*_BLOCKED, "link_unstable", "lookup_failing")
_SLOW = ("slow_disk", "slow_syncs", "slow_process", "slow_network")
_BEHIND = (*_CUT_OFF, *_SLOW, "link_broken", "snapshot_failing", "memory_low")
_BACKUP = ("backup_key_mismatch", "backup_disk_nearly_full", "backup_unavailable")
_ABSENT = (
    *("member_unreachable", "member_not_started", "member_starting"),
    *("member_without_leader", "member_failing", "link_broken", "other_history", *_LINKS),
)
_CALLERS = ("requests_rejected", "slow_requests")
_OUTAGE = ("no_quorum", "quorum_lost", "no_leader")

CAUSES: dict[str, tuple[str, ...]] = {
    "peer_tls_failed": ("certificate_expired", "member_exited"),
    "member_tls_failed": ("certificate_expired", "member_exited", "connections_refused"),
    "peer_rejected": ("peer_tls_failed", "certificate_expired", "peer_rejects_requests"),
    "requests_rejected": ("alarm_nospace", "memory_low"),
    "slow_requests": (*_BEHIND, *_ABSENT, *_OUTAGE),
    "client_rejected": ("member_tls_failed", "certificate_expired"),
    "file_unusable": ("certificate_expired",),
    "link_unstable": (*_BLOCKED, "slow_process"),
    "peer_url_unreachable": ("peer_tls_failed",),
    "link_rejects_connections": ("peer_url_unreachable", "lookup_failing"),
    **dict.fromkeys(
        ("peer_rejects_requests", "foreign_peer"),
        ("other_history", "member_data_missing", "different_clusters", "lookup_failing"),
    ),
    "member_unreachable": (
        *(*_DATA, "member_tls_failed", "peer_tls_failed", "cluster_unreachable"),
        *("connections_refused", "slow_process", "link_unstable"),
    ),
    **dict.fromkeys(("slow_network", "slow_disk", "link_drops_packets"), ("slow_process",)),
    "slow_syncs": ("slow_disk", "slow_process"),
    "member_not_started": _DATA,
    "member_starting": (
        *(*_BEHIND, "member_repaired", "certificate_expired", "member_cannot_copy"),
        "learner_rejected",
    ),
    "member_cannot_copy": ("other_history", "certificate_expired", "peer_tls_failed"),
    "member_without_leader": (*_CUT_OFF, "slow_network"),
    "link_broken": (*_CUT_OFF, "member_without_leader"),
    "member_lagging": _BEHIND,
    "member_failing": (*_BEHIND, "alarm_corrupt"),
    "writes_stalled": (*_ABSENT, "member_lagging"),
    "cluster_unreachable": ("member_tls_failed",),
    "no_quorum": _ABSENT,
    "quorum_lost": _ABSENT,
    "no_leader": ("quorum_lost", *_ABSENT, *_SLOW),
    "no_failure_tolerance": (*_ABSENT, "member_lagging", "member_restarting", "link_unstable"),
    "membership_waiting": _ABSENT,
    "member_waiting": ("other_history", *_OUTAGE),
    "hash_mismatch": ("other_history",),
    "quota_nearly_full": ("alarm_nospace", "quota_lowered"),
    **dict.fromkeys(("quota_lowered", "disk_outgrown", "snapshot_failing"), ("disk_nearly_full",)),
    "backup_disk_filling": ("backup_disk_nearly_full",),
    "backup_failing": _BACKUP,
    "backup_cleanup_failing": (*_BACKUP, "backup_failing", "backup_not_restorable"),
    "alarm_corrupt": ("hash_mismatch",),
    "backup_not_restorable": ("other_history", "backup_other_history", "backup_failing"),
    "backup_verification_failed": ("backup_key_mismatch", "backup_not_restorable"),
    "backup_stale": (*_BACKUP, "backup_failing", "backup_not_restorable", *_ABSENT, *_OUTAGE),
}
"""The findings that explain a finding about the same member. There are no cycles."""


@dataclass(frozen=True, slots=True)
class Options:
    """Which checks run, and the limits that a user can change. `now_s` is the Unix time.

    `variables` are the names and values of the variables with which `etcdctl` reaches the cluster.
    With `ssh_user`, the members' hosts are read during an incident.
    """

    compares_hashes: bool = False
    skipped: frozenset[str] = frozenset()
    backup_age_max_s: float = BACKUP_AGE_MAX_S
    scrub_delay_max_s: float = SCRUB_DELAY_MAX_S
    variables: tuple[tuple[str, str], ...] = ()
    ssh_user: str = ""
    has_default_endpoint: bool = False
    now_s: float = field(default_factory=time.time)


@dataclass(slots=True, eq=False)
class Found:
    """A problem of the members `about`, or of the whole cluster if there are none."""

    code: str
    severity: str
    about: Sequence[Surveyed]
    params: dict[str, str]
    is_setup: bool = False
    check: str = ""

    @property
    def problem(self) -> str:
        """What is wrong, in English."""
        details = self.params.get("details")
        return self._texts[0].format_map(self.params) + (f" Details: {details}" if details else "")

    def add_details(self, text: str) -> None:
        """Append evidence, unless the finding already has it."""
        if text not in (own := self.params.get("details", "")):
            self.params["details"] = f"{own}; {text}" if own else text

    @property
    def _texts(self) -> tuple[str, str]:
        return FINDINGS.get(self.code, CONDITION)

    @property
    def advice(self) -> str:
        """What to do, in English."""
        return self._texts[1].format_map(self.params)


Results = Iterator[Found | Unchecked]


def finding(code: str, severity: str, *about: Surveyed, **values: object) -> Found:
    """Return a finding. The severity SETUP is for a cluster that works as it was configured.

    By default, `members` names all of `about`. In other texts, `member` names the first member.
    """
    params = {"member": about[0].name} if about else {}
    if "{members}" in FINDINGS.get(code, CONDITION)[0]:
        params = {"members": names(about)}
    params |= {name: str(v) for name, v in values.items() if v or name not in ("details", "path")}
    return Found(code, WARNING if severity == SETUP else severity, about, params, severity == SETUP)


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


def by_cause(found: Sequence[Found]) -> list[list[Found]]:
    """Group the findings, each cause before its consequences, and the most urgent group first."""
    ordered = sorted(found, key=_rank)
    groups: dict[Found, list[Found]] = {}
    for each in ordered:
        root = _root_of(each, ordered)
        group = groups.setdefault(root, [root])
        if each is not root:
            is_first = each.code not in (*FINDINGS, *(one.code for one in group))
            is_first &= each.code not in _CALLERS or root.code in ("slow_process", "member_failing")
            if is_first:  # A condition has a member's own error.
                root.add_details(each.params.get("details", ""))
            group.append(each)

    def urgency(group: list[Found]) -> tuple[bool, bool, int]:
        is_critical = any(each.severity == CRITICAL for each in group)
        return group[0].is_setup, not is_critical, _rank(group[0])

    return sorted(groups.values(), key=urgency)


def _rank(each: Found) -> int:
    """The conditions that members report rank after the faults that doctor observes itself."""
    like = "no_failure_tolerance" if each.code == "slow_requests" else "settings_differ"
    return list(FINDINGS).index(each.code if each.code in FINDINGS else like)


def _root_of(effect: Found, found: Sequence[Found]) -> Found:
    codes = () if effect.is_setup and effect.code in FINDINGS else CAUSES.get(effect.code, ())
    causes = (each for each in found if each.code in codes and _concerns(each, effect))
    return min((_root_of(each, found) for each in causes), key=_rank, default=effect)


def _concerns(cause: Found, effect: Found) -> bool:
    if cause.code == "slow_network" and cause.severity != CRITICAL:
        return False
    if cause.code == "link_unstable" and any("refused" in each.error for each in effect.about):
        return False
    if effect.code == "requests_rejected":
        return ("memory" if cause.code == "memory_low" else "space") in effect.problem
    is_about_another = effect.code in ("membership_waiting", "peer_rejected")
    if not cause.about or is_about_another or cause.code.startswith("alarm_"):
        return True
    if not effect.about:
        return not all(each.member.isLearner for each in cause.about)
    return not set(cause.about).isdisjoint(effect.about)
