"""Groups the findings by their cause, and orders the groups by urgency. No I/O.

Invariant: every finding is in exactly one group, so grouping never changes a report's status.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from petcd.doctor.findings import CODES, CRITICAL, Found
from petcd.doctor.texts import FINDINGS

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
_TWO_CLUSTERS = ("cluster_replaced", "second_cluster")
_WRONG_CLUSTER = (
    *("other_history", "member_data_missing", "different_clusters", "lookup_failing"),
    *_TWO_CLUSTERS,
)
_UNEXPLAINED = ("member_unreachable", "member_without_leader")
_CALLERS = ("requests_rejected", "slow_requests")
_OUTAGE = ("no_quorum", "quorum_lost", "no_leader")

CAUSES: dict[str, tuple[str, ...]] = {
    "peer_tls_failed": ("certificate_expired", "member_exited"),
    "member_tls_failed": ("certificate_expired", "member_exited", "connections_refused"),
    "peer_rejected": (
        "peer_tls_failed",
        "certificate_expired",
        "peer_rejects_requests",
        *_UNEXPLAINED,
    ),
    "requests_rejected": ("alarm_nospace", "memory_low"),
    "slow_requests": (*_BEHIND, *_ABSENT, *_OUTAGE),
    "client_rejected": ("member_tls_failed", "certificate_expired"),
    "file_unusable": ("certificate_expired",),
    "link_unstable": (*_BLOCKED, "slow_process"),
    "peer_url_unreachable": ("peer_tls_failed",),
    "link_rejects_connections": ("peer_url_unreachable", "lookup_failing"),
    "peer_rejects_requests": _WRONG_CLUSTER,
    "foreign_peer": _WRONG_CLUSTER,
    "different_clusters": _TWO_CLUSTERS,
    "member_unreachable": (
        *(*_DATA, "member_tls_failed", "peer_tls_failed", "cluster_unreachable"),
        *("connections_refused", "slow_process", "link_unstable", "cluster_replaced"),
    ),
    "slow_network": ("slow_process",),
    "slow_disk": ("slow_process",),
    "link_drops_packets": ("slow_process",),
    "slow_syncs": ("slow_disk", "slow_process"),
    "member_not_started": _DATA,
    "member_starting": (
        *(*_BEHIND, "member_repaired", "certificate_expired", "member_cannot_copy"),
        *("learner_rejected", "cluster_data_missing"),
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
    "no_failure_tolerance": (
        *_ABSENT,
        *("member_lagging", "member_restarting", "link_unstable", "slow_process", "slow_network"),
    ),
    "membership_waiting": _ABSENT,
    "member_waiting": ("other_history", *_OUTAGE),
    "hash_mismatch": ("other_history",),
    "quota_nearly_full": ("alarm_nospace",),
    "disk_outgrown": ("disk_nearly_full",),
    "snapshot_failing": ("disk_nearly_full",),
    "backup_disk_filling": ("backup_disk_nearly_full",),
    "backup_disk_nearly_full": ("disk_nearly_full",),
    "client_certificate_expiring": ("certificate_expiring",),
    "disk_too_small": ("disk_nearly_full", "backup_disk_nearly_full", "disk_outgrown"),
    "settings_differ": ("backup_key_mismatch",),
    "backup_failing": (*_BACKUP, "inodes_exhausted"),
    "backup_cleanup_failing": (*_BACKUP, "backup_failing", "backup_not_restorable"),
    "alarm_corrupt": ("hash_mismatch",),
    "backup_not_restorable": ("other_history", "backup_other_history", "backup_failing"),
    "backup_verification_failed": ("backup_key_mismatch", "backup_not_restorable"),
    "offsite_copy_missing": (*_BACKUP, "backup_failing", "backup_stale"),
    "offsite_copy_stale": (*_BACKUP, "backup_failing"),
    "backup_stale": (*_BACKUP, "backup_failing", "backup_not_restorable", *_ABSENT, *_OUTAGE),
}
"""The findings that explain a finding about the same member. There are no cycles."""


_RANKS = {code: rank for rank, code in enumerate(FINDINGS)}


@dataclass(slots=True)
class Group:
    """A finding that no other finding explains, and the findings that it explains."""

    cause: Found
    effects: list[Found] = field(default_factory=list)

    @property
    def findings(self) -> list[Found]:
        """The cause, followed by its effects."""
        return [self.cause, *self.effects]


def by_cause(found: Sequence[Found]) -> list[Group]:
    """Return the groups, the most urgent group first."""
    ordered = sorted(found, key=_rank)
    groups: dict[Found, Group] = {}
    for each in ordered:
        cause = _root_cause(each, ordered)
        group = groups.setdefault(cause, Group(cause))
        if each is cause:
            continue
        if _describes_cause(each, group):
            cause.add_details(*each.details)
        group.effects.append(each)
    return sorted(groups.values(), key=_urgency)


def _describes_cause(effect: Found, group: Group) -> bool:
    """The first condition of each kind has a member's own error, which doctor cannot observe."""
    if not effect.is_condition or any(each.code == effect.code for each in group.findings):
        return False
    if effect.code in _CALLERS:  # A caller can only have caused an overload.
        return group.cause.code in ("slow_process", "member_failing")
    return True


def _urgency(group: Group) -> tuple[bool, bool, int]:
    is_critical = any(each.severity == CRITICAL for each in group.findings)
    return group.cause.is_setup, not is_critical, _rank(group.cause)


def _rank(found: Found) -> int:
    """The conditions that members report rank after the faults that doctor observes itself."""
    if found.is_past:
        return len(_RANKS)
    if found.code == "slow_requests":
        return _RANKS["no_failure_tolerance"]
    if found.is_condition:
        return _RANKS["settings_differ"]
    return _RANKS[found.code]


def _root_cause(effect: Found, found: Sequence[Found]) -> Found:
    roots = [_root_cause(cause, found) for cause in found if _explains(cause, effect)]
    return min(roots, key=_rank, default=effect)


def _explains(cause: Found, effect: Found) -> bool:
    if cause.is_past or cause.code not in CAUSES.get(effect.code, ()):
        return False
    if effect.is_setup and not effect.is_condition:
        return False
    return _is_sufficient(cause, effect) and _has_same_subject(cause, effect)


def _is_sufficient(cause: Found, effect: Found) -> bool:
    if cause.code == "slow_network":
        return cause.severity == CRITICAL
    if cause.code == "link_unstable":
        return not any(each.refuses_connections for each in effect.about)
    if effect.code == "backup_disk_nearly_full":  # Only a volume of the same size may be shared.
        return effect.params["size"] == cause.params["size"]
    if effect.code == "settings_differ":
        return effect.params["settings"] == "--backup-key-file"
    return True


def _has_same_subject(cause: Found, effect: Found) -> bool:
    if effect.code == "client_certificate_expiring":
        return effect.params["date"] == cause.params["date"]  # They were issued together.
    if effect.code == "peer_rejected" and cause.code in _UNEXPLAINED:
        return any(text in cause.problem for text in effect.details)
    if effect.code == "requests_rejected":
        resource = "memory" if cause.code == "memory_low" else "space"
        return resource in effect.problem
    return _affects_same_members(cause, effect)


def _affects_same_members(cause: Found, effect: Found) -> bool:
    if not cause.about or cause.code in ("alarm_nospace", "alarm_corrupt"):
        return True  # The cause affects the whole cluster.
    if effect.code in ("membership_waiting", "peer_rejected"):
        return True  # One member reports these findings about another member.
    if not effect.about:
        return any(not each.is_learner for each in cause.about)
    return not set(cause.about).isdisjoint(effect.about)
