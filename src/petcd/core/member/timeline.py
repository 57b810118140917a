"""The timeline ID, which identifies one history of a cluster's data.

The cluster ID cannot do that: it is derived from the bootstrap flags, so a restored or recreated
cluster often has its predecessor's cluster ID, but gives the same revisions to other writes.

    bucket `cluster`, key `petcdTimeline`: 8 bytes, big endian; etcd and petcd 0.1.0 ignore the row

A new timeline is *pending* while no member of the cluster has ever started, which is the case after
bootstrapping and after every kind of restore or recovery. A timeline is also pending after
--force-new-cluster has removed a member. The next entry in which a member publishes its attributes
starts the pending timeline. A member publishes before it serves clients. The ID is derived from
that entry's request ID, which consists of the time in milliseconds and 24 random bits. The ID
therefore comes from the Raft log: members that were restored separately agree on it, and two
restores of one snapshot get different IDs unless both the clock and the random bits repeat.

A cluster without the row uses its cluster ID. The row is absent if the first member to publish was
etcd or a petcd release without timelines. A member that applied the first publication with such a
release, or that installed a snapshot from such a member, can lack a row that its peers have, or
keep the row of the restored snapshot.

Members exchange a `Lineage`, and reject a peer whose lineage conflicts with their own. After
--force-new-cluster, the previous lineage holds until the new timeline starts. Further keys:

    `petcdTimelineShared`   the timeline ID while its basis is SHARED, and otherwise any other value
    `petcdTimelinesForced`  the IDs of the timelines that --force-new-cluster has ended
    `petcdRecovered`        the cluster ID that `petcd recover` chose, 1 once that cluster has
                            served a write, the survivor's member ID, and the IDs of the timelines
                            that the cluster replaces
"""

import hashlib
from itertools import batched
from typing import Final

from petcd.base.buckets import Buckets
from petcd.core.cluster import Membership
from petcd.core.cluster.kinds import DIRECTORY_ID_LEVEL, RECONCILER_LEVEL, level_of
from petcd.core.cluster.lineage import NO_LINEAGE, Basis, Lineage
from petcd.core.cluster.membership import CLUSTER, MEMBERS_REMOVED
from petcd.core.cluster.quorum_check import voters_of
from petcd.core.member import directory_ids
from petcd.core.raft.types import ConfChange, ConfChangeType

TIMELINE_KEY: Final = b"petcdTimeline"
SHARED_KEY: Final = b"petcdTimelineShared"
FORCED_KEY: Final = b"petcdTimelinesForced"
RECOVERED_KEY: Final = b"petcdRecovered"
PENDING: Final = 0
_NO_ID: Final = bytes(8)
# The first feature level with timelines. Entries of earlier levels never start a timeline, so a
# member that replays them later agrees with the members that applied them before their upgrade.
_LEVEL_MIN: Final = 4


def is_forced_removal(change: ConfChange | None) -> bool:
    """Whether --force-new-cluster made `change`: it derives the request ID from the member ID."""
    if change is None or change.type != ConfChangeType.REMOVE_NODE:
        return False
    return change.id == change.node_id | 1


class Timeline:
    """Reads and updates the timeline ID. A new snapshot needs no reload."""

    def __init__(self, backend: Buckets, membership: Membership, directory_id: int = 0) -> None:
        self.directory_id = directory_id
        self._backend = backend
        self._membership = membership
        self._lineage, self._lineage_changes = NO_LINEAGE, -1

    @property
    def id(self) -> int:
        """The unsigned 64-bit timeline ID as of the last applied entry, or PENDING."""
        if not any(member.client_urls for member in self._membership.members()):
            return PENDING
        row = self._backend.get(CLUSTER, TIMELINE_KEY)
        return self._membership.cluster_id if row is None else int.from_bytes(row, "big")

    def lineage(self) -> Lineage:
        """Return what this member claims about its history."""
        # Each entry or snapshot that changes the rows also changes the member list.
        if self._lineage_changes != self._membership.changes:
            self._lineage, self._lineage_changes = self._read_lineage(), self._membership.changes
        return self._lineage

    def _read_lineage(self) -> Lineage:
        membership, (basis, timeline_id) = self._membership, self._read_basis()
        started = [member.id for member in membership.members() if member.client_urls]
        if not started and self.directory_id:
            own = frozenset({(membership.local_id, self.directory_id)})
            return Lineage(basis, timeline_id, own, is_pending=True)
        # petcd 0.3.0 keeps no records, but the directories that it creates have the ID 0. Only
        # SHARED proves that the stored levels are current, because etcd does not update them.
        older = [m for m in started if level_of(membership.kind_of(m) or "") < DIRECTORY_ID_LEVEL]
        directories = dict.fromkeys(older if basis is Basis.SHARED else (), 0) | self._directories()
        return Lineage(basis, timeline_id, frozenset(directories.items()))

    def _read_basis(self) -> tuple[Basis, int]:
        row, shared = (self._backend.get(CLUSTER, key) for key in (TIMELINE_KEY, SHARED_KEY))
        if self._membership.local is None:
            return Basis.UNKNOWN, 0  # A new member may be replaying a timeline that has ended.
        if self.id != PENDING and shared is None:
            return Basis.OWN, self.id
        if self.id == PENDING and not self._has_removed():
            return (Basis.RESTORED, int.from_bytes(row)) if row else (Basis.UNKNOWN, 0)
        if shared and shared != _NO_ID and row in (shared, _NO_ID) and not self._has_older():
            return Basis.SHARED, int.from_bytes(shared)
        return Basis.UNKNOWN, 0

    def rejects(self, sender_id: int, lineage: Lineage) -> bool:
        """Whether this member must ignore the peer `sender_id`, which claims `lineage`."""
        own, membership = self.lineage(), self._membership
        if lineage == own or not own.conflicts_with(lineage):
            return False
        if membership.is_removed(sender_id):
            # A member that --force-new-cluster removed must learn of its removal. A member of an
            # unrelated history must not, because it would exit.
            return lineage.is_pending or lineage.timeline not in self._ids(FORCED_KEY)
        # A sole voter must notice the leader of another history (see `server.cycle.mailbox`).
        is_sole_voter = voters_of(membership.members()) == [membership.local]
        return not is_sole_voter or membership.get(sender_id) is not None

    def start(self, request_id: int, kind: str) -> None:
        """Start the pending timeline with the publication that has this request ID.

        `kind` is the publishing member's petcd version and feature level, or "" for etcd.
        """
        before = self._backend.get(CLUSTER, TIMELINE_KEY)
        if level_of(kind) >= _LEVEL_MIN:
            row = hashlib.sha256(f"{self._membership.cluster_id}/{request_id}".encode()).digest()[
                :8
            ]
            self._backend.put(CLUSTER, TIMELINE_KEY, row)
            # If all started members were removed, a lagging member has the previous timeline.
            if level_of(kind) >= RECONCILER_LEVEL and (before == _NO_ID or not self._has_removed()):
                self._backend.put(CLUSTER, SHARED_KEY, row)
        elif before is not None:
            self._backend.delete(CLUSTER, TIMELINE_KEY)

    def record_directory(self, member_id: int, directory_id: int) -> None:
        """Record the directory ID in the publication that was just applied."""
        directory_ids.save(self._backend, self.id, self._directories() | {member_id: directory_id})

    def note_older_members(self) -> None:
        """Give up the basis SHARED for good if etcd or an older petcd has run in this timeline.

        Call this before an entry removes a member or replaces its published version.
        """
        if self._has_older() and self._backend.get(CLUSTER, SHARED_KEY) not in (None, _NO_ID):
            self._backend.put(CLUSTER, SHARED_KEY, _NO_ID)

    def follow(self, change: ConfChange) -> None:
        """Make a new timeline pending if `change` is a removal by --force-new-cluster."""
        if is_forced_removal(change):
            if self.id != PENDING:
                self._put_ids(FORCED_KEY, [*self._ids(FORCED_KEY), self.id])
            self._backend.put(CLUSTER, TIMELINE_KEY, _NO_ID)

    def recover_as(self, cluster_id: int) -> None:
        """Record that `petcd recover` makes the cluster `cluster_id` from this data."""
        ended = {*self._recovery()[3:], *self._ids(FORCED_KEY), self.id} - {PENDING}
        self._put_ids(RECOVERED_KEY, [cluster_id, False, self._membership.local_id, *sorted(ended)])

    def survivor_id(self) -> int:
        """Return the ID of the member from whose data `petcd recover` made this cluster, or 0."""
        return row[2] if (row := self._recovery()) else 0

    def awaits_write(self) -> bool:
        """Whether `petcd recover` has made this cluster, which has yet to serve a write."""
        return self._recovery()[1:2] == [False]

    def note_write(self) -> None:
        """Record the first write of a cluster that `awaits_write`."""
        cluster_id, _, *rest = self._recovery()
        self._put_ids(RECOVERED_KEY, [cluster_id, True, *rest])

    def replaced(self, has_unapplied_write: bool = False) -> frozenset[int]:
        """Return the timelines whose members must stop, because their recovery is in use."""
        is_in_use = has_unapplied_write or not self.awaits_write()
        return frozenset(self._recovery()[3:] if is_in_use else ())

    def _recovery(self) -> list[int]:
        """A cluster that was restored from a snapshot has the row of its source."""
        row = self._ids(RECOVERED_KEY)
        return row if row[:1] == [self._membership.cluster_id] else []

    def _ids(self, key: bytes) -> list[int]:
        row = self._backend.get(CLUSTER, key) or b""
        return [int.from_bytes(each) for each in batched(row, 8, strict=False)]

    def _put_ids(self, key: bytes, ids: list[int]) -> None:
        self._backend.put(CLUSTER, key, b"".join(each.to_bytes(8) for each in ids))

    def _directories(self) -> dict[int, int]:
        timeline_ids = [self.id, *self._ids(FORCED_KEY)]
        return directory_ids.load(self._backend, self._membership, timeline_ids)

    def _has_removed(self) -> bool:
        return bool(list(self._backend.scan(MEMBERS_REMOVED, b"", None)))

    def _has_older(self) -> bool:
        # `Membership.supports` would also count the versions that a restored snapshot recorded.
        kinds = (
            self._membership.kind_of(m.id) for m in self._membership.members() if m.client_urls
        )
        return any(level_of(kind or "") < RECONCILER_LEVEL for kind in kinds)
