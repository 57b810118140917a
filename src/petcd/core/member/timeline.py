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

Members exchange a *claim* about their timeline, and reject a peer with a conflicting claim:

    "=ID"   every member has this timeline, because only petcd 0.3.0 or later has run in it
    "~ID"   this member has this timeline, which an older release started; its peers may differ
    "!ID"   this member was restored from this timeline, and its own timeline is pending
    ""      unknown; also the claim of etcd and older petcd

    key `petcdTimelineShared`: the timeline ID while "=" holds, and otherwise any other value
    key `petcdTimelinesForced`: the IDs of the timelines that --force-new-cluster has ended

A pending timeline has no ID to compare. A *peer claim* therefore adds a space and the claim of
`directory_ids`, which covers that time. After --force-new-cluster, the previous claims cover it.
"""

import hashlib
from functools import lru_cache
from typing import Final

from petcd.base.buckets import Buckets
from petcd.core.cluster import Membership
from petcd.core.cluster.kinds import DIRECTORY_ID_LEVEL, RECONCILER_LEVEL, level_of
from petcd.core.cluster.membership import CLUSTER, MEMBERS_REMOVED
from petcd.core.cluster.quorum_check import voters_of
from petcd.core.member import directory_ids
from petcd.core.raft.types import ConfChange, ConfChangeType

TIMELINE_KEY: Final = b"petcdTimeline"
SHARED_KEY: Final = b"petcdTimelineShared"
FORCED_KEY: Final = b"petcdTimelinesForced"
PENDING: Final = 0
_NO_ID: Final = bytes(8)
# The first feature level with timelines. Entries of earlier levels never start a timeline, so a
# member that replays them later agrees with the members that applied them before their upgrade.
_LEVEL_MIN: Final = 4


def are_conflicting(one: str, other: str) -> bool:
    """Whether two claims or peer claims prove that their members have different histories."""
    one, _, ones = one.partition(" ")
    other, _, others = other.partition(" ")
    if directory_ids.contradicts(ones, others) or directory_ids.contradicts(others, ones):
        return True
    kinds = {one[:1], other[:1]}
    if one[1:] == other[1:]:
        return kinds in ({"!", "="}, {"!", "~"})
    return kinds in ({"="}, {"=", "~"})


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
        self._claim, self._claim_changes = "", -1
        # Each peer stream repeats the comparison for every message.
        self._are_conflicting = lru_cache(64)(are_conflicting)

    @property
    def id(self) -> int:
        """The unsigned 64-bit timeline ID as of the last applied entry, or PENDING."""
        if not any(member.client_urls for member in self._membership.members()):
            return PENDING
        row = self._backend.get(CLUSTER, TIMELINE_KEY)
        return self._membership.cluster_id if row is None else int.from_bytes(row, "big")

    def claim(self) -> str:
        """Return this member's claim about its timeline ID."""
        return self.peer_claim().partition(" ")[0]

    def peer_claim(self) -> str:
        """Return this member's claims about its timeline ID and about directory IDs."""
        # Each entry or snapshot that changes the rows also changes the member list.
        if self._claim_changes != self._membership.changes:
            claim = self._read_claim()
            self._claim = f"{claim} {self._read_directory_claim(claim)}".rstrip()
            self._claim_changes = self._membership.changes
        return self._claim

    def _read_directory_claim(self, claim: str) -> str:
        membership = self._membership
        started = [member.id for member in membership.members() if member.client_urls]
        if not started and self.directory_id:
            return "?" + directory_ids.format_claim({membership.local_id: self.directory_id})
        # petcd 0.3.0 keeps no records, but the directories that it creates have the ID 0. Only "="
        # proves that the stored levels are current, because etcd does not update them.
        levels = {m: level_of(membership.kind_of(m) or "") for m in started if claim[:1] == "="}
        older = {m: 0 for m, level in levels.items() if level < DIRECTORY_ID_LEVEL}
        return directory_ids.format_claim(older | self._directories())

    def _read_claim(self) -> str:
        row, shared = (self._backend.get(CLUSTER, key) for key in (TIMELINE_KEY, SHARED_KEY))
        if self._membership.local is None:
            return ""  # A new member may be replaying a timeline that has ended.
        if self.id != PENDING and shared is None:
            return f"~{self.id:016x}"
        if self.id == PENDING and not self._has_removed():
            return f"!{row.hex()}" if row else ""
        # After --force-new-cluster, the old claim holds until the new timeline starts.
        is_shared = shared != _NO_ID and row in (shared, _NO_ID) and not self._has_older()
        return f"={shared.hex()}" if shared and is_shared else ""

    def has_run_before(self, claim: str) -> bool:
        """Whether a peer's claim shows that this pending member's ID had another directory."""
        own = self.peer_claim().partition(" ")[2]
        return directory_ids.contradicts(own, claim.partition(" ")[2])

    def rejects(self, sender_id: int, claim: str) -> bool:
        """Whether this member must ignore the peer `sender_id`, which has made `claim`."""
        own, membership = self.peer_claim(), self._membership
        if claim == own or not self._are_conflicting(own, claim):
            return False
        if membership.is_removed(sender_id):
            # A member that --force-new-cluster removed must learn of its removal. A member of an
            # unrelated history must not, because it would exit.
            return "?" in claim or claim[1:17] not in self._forced()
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
        """Give up the claim "=" for good if etcd or an older petcd has started in this timeline.

        Call this before an entry removes a member or replaces its published version.
        """
        if self._has_older() and self._backend.get(CLUSTER, SHARED_KEY) not in (None, _NO_ID):
            self._backend.put(CLUSTER, SHARED_KEY, _NO_ID)

    def follow(self, change: ConfChange) -> None:
        """Make a new timeline pending if `change` is a removal by --force-new-cluster."""
        if is_forced_removal(change):
            if self.id != PENDING:
                forced = self._backend.get(CLUSTER, FORCED_KEY) or b""
                self._backend.put(CLUSTER, FORCED_KEY, forced + self.id.to_bytes(8, "big"))
            self._backend.put(CLUSTER, TIMELINE_KEY, _NO_ID)

    def _forced(self) -> list[str]:
        return (self._backend.get(CLUSTER, FORCED_KEY) or b"").hex(" ", 8).split()

    def _directories(self) -> dict[int, int]:
        timeline_ids = [self.id, *(int(each, 16) for each in self._forced())]
        return directory_ids.load(self._backend, self._membership, timeline_ids)

    def _has_removed(self) -> bool:
        return bool(list(self._backend.scan(MEMBERS_REMOVED, b"", None)))

    def _has_older(self) -> bool:
        # `Membership.supports` would also count the versions that a restored snapshot recorded.
        kinds = (
            self._membership.kind_of(m.id) for m in self._membership.members() if m.client_urls
        )
        return any(level_of(kind or "") < RECONCILER_LEVEL for kind in kinds)
