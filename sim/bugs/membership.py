"""Seeded bugs in membership changes."""

from __future__ import annotations

from collections.abc import Iterable

from petcd.base.buckets import Buckets
from petcd.core.cluster import MemberInfo
from petcd.core.member import member
from petcd.core.member.meta import load_conf_state
from petcd.core.raft import changer
from petcd.core.raft.changer import Changer
from petcd.core.raft.tracking.progress import Progress
from petcd.core.raft.tracking.tracker import GroupConfig
from petcd.core.raft.types import ConfChangeSingle, ConfChangeType, ConfState
from petcd.server.snapshots import sender
from petcd.server.start import join_steps
from sim import admin, network
from sim.bugs.definition import SHORT_RUN, SeededBug
from sim.bugs.patching import Patch
from sim.network import LinkQuality

_apply = Changer._apply


def _snapshot_lacks_the_last_change() -> list[Patch]:
    """The configuration in a snapshot is the one before the latest change."""
    known: list[ConfState] = []

    def load(backend: Buckets) -> ConfState:
        state = load_conf_state(backend)
        if state not in known:
            known.append(state)
        return known[max(0, known.index(state) - 1)]

    return [Patch(sender, "load_conf_state", load)]


def _update_promotes() -> list[Patch]:
    """New URLs for a learner make it a voter."""

    def apply(
        self: Changer,
        config: GroupConfig,
        progress: dict[int, Progress],
        changes: Iterable[ConfChangeSingle],
    ) -> None:
        turned = [
            ConfChangeSingle(ConfChangeType.ADD_NODE, each.node_id)
            if each.type == ConfChangeType.UPDATE_NODE
            else each
            for each in changes
        ]
        _apply(self, config, progress, turned)

    return [Patch(Changer, "_apply", apply)]


def _removed_member_stays_in_raft() -> list[Patch]:
    """Remove the member from the member list, but not from Raft's configuration."""

    def remove(config: GroupConfig, progress: dict[int, Progress], node: int) -> None:
        return

    return [Patch(changer, "_remove", remove)]


def _checked_with_an_old_list() -> list[Patch]:
    """Check each removal only against the member list of the member that received it."""

    def is_outdated(body: bytes, members: Iterable[MemberInfo]) -> bool:
        return False

    return [Patch(member, "is_outdated", is_outdated)]


def _slow_links() -> list[Patch]:
    """Make the second request often arrive before the first one is applied."""
    return [
        Patch(network, "HEALTHY", LinkQuality(delay_s=0.1)),
        Patch(admin, "BETWEEN_TWO_S", (0.4,)),
    ]


def _replaced_member_keeps_its_id() -> list[Patch]:
    """A member without data takes the ID that the cluster lists for its name and peer URLs."""

    def has_never_run(member: MemberInfo, record: join_steps.JoinRecord) -> bool:
        return True

    return [Patch(join_steps, "has_never_run", has_never_run)]


_CHANGES = {
    "kinds": "learner-added,voter-added,member-removed,disk-lost,kill,leader-isolated",
    "interval_s": 1.0,
}
_DISAGREE = ("members disagree about the configuration", "raft and the list of members disagree")

SEEDED_BUGS = (
    SeededBug(
        "snapshot lacks the last membership change",
        "lni/dragonboat, by way of matrixorigin/matrixone#23279",
        "A snapshot taken right after a membership change omits that change.",
        (*_DISAGREE, "members do not agree", "no leader after healing"),
        _snapshot_lacks_the_last_change,
        options={**_CHANGES, "snapshot_count": 20, "catchup_entries": 5},
    ),
    SeededBug(
        "update promotes a learner",
        "etcd-io/etcd#21736",
        "A member that gets new URLs becomes a voter.",
        _DISAGREE,
        _update_promotes,
        options={**_CHANGES, "kinds": "learner-added,member-updated,kill"},
        first_seed=5,
    ),
    SeededBug(
        "removed member stays in Raft",
        "etcd-io/etcd#19557",
        "Raft and the member list disagree about a removal.",
        _DISAGREE,
        _removed_member_stays_in_raft,
        options={**_CHANGES, **SHORT_RUN},
    ),
    SeededBug(
        "membership change checked with an old list",
        "the strict check of etcd 3.5, which runs on the member that gets the request",
        "Two concurrent removals each pass the check, and together lose the quorum.",
        ("a membership change was checked with other voters",),
        _checked_with_an_old_list,
        options={
            "members": 4,
            "features": "none",
            "kinds": "two-leave",
            "interval_s": 3.0,
            "duration_s": 12.0,
        },
        stage=_slow_links,
        first_seed=2,
    ),
    SeededBug(
        "replaced member still votes",
        "Raft dissertation section 3.8: a server that lost its state needs a new identity",
        "A member that lost its disk votes under its old ID, but has forgotten its earlier votes.",
        ("a term went back", "two votes in one term", "what was synced is forgotten"),
        _replaced_member_keeps_its_id,
        options={"kinds": "disk-wiped,kill", "interval_s": 2.0, **SHORT_RUN},
    ),
)
