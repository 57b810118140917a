"""The timeline ID, which identifies one history of a cluster's data.

The cluster ID cannot do that: it is derived from the bootstrap flags, so a restored or recreated
cluster often has its predecessor's cluster ID, but gives the same revisions to other writes.

    bucket `cluster`, key `petcdTimeline`: 8 bytes, big endian; etcd and petcd 0.1.0 ignore the row

A new timeline is *pending* while no member of the cluster has ever started, which is the case after
bootstrapping and after every kind of restore or recovery. A timeline is also pending after
--force-new-cluster has removed a member. The next entry in which a member publishes its attributes
starts the pending timeline. A member publishes before it serves clients. The ID is derived from
that entry's request ID, which contains the time at which the member started. The ID therefore comes
from the Raft log: members that were restored separately agree on it, and two restores of one
snapshot get different IDs.

A cluster without the row uses its cluster ID. The row is absent if the first member to publish was
etcd or a petcd release without timelines. A member that applied the first publication with such a
release, or that installed a snapshot from such a member, can lack a row that its peers have.
"""

import hashlib
from typing import Final

from petcd.base.buckets import Buckets
from petcd.core.cluster import Membership
from petcd.core.cluster.kinds import level_of
from petcd.core.cluster.membership import CLUSTER
from petcd.core.raft.types import ConfChange, ConfChangeType

TIMELINE_KEY: Final = b"petcdTimeline"
PENDING: Final = 0
# The first feature level with timelines. Entries of earlier levels never start a timeline, so a
# member that replays them later agrees with the members that applied them before their upgrade.
_LEVEL_MIN: Final = 4


class Timeline:
    """Reads and updates the timeline ID. Nothing is cached, so a new snapshot needs no reload."""

    def __init__(self, backend: Buckets, membership: Membership) -> None:
        self._backend = backend
        self._membership = membership

    @property
    def id(self) -> int:
        """The unsigned 64-bit timeline ID as of the last applied entry, or PENDING."""
        if not any(member.client_urls for member in self._membership.members()):
            return PENDING
        row = self._backend.get(CLUSTER, TIMELINE_KEY)
        return self._membership.cluster_id if row is None else int.from_bytes(row, "big")

    def start(self, request_id: int, kind: str) -> None:
        """Start the pending timeline with the publication that has this request ID.

        `kind` is the publishing member's petcd version and feature level, or "" for etcd.
        """
        if level_of(kind) >= _LEVEL_MIN:
            seed = f"{self._membership.cluster_id}/{request_id}".encode()
            self._backend.put(CLUSTER, TIMELINE_KEY, hashlib.sha256(seed).digest()[:8])
        elif self._backend.get(CLUSTER, TIMELINE_KEY) is not None:
            self._backend.delete(CLUSTER, TIMELINE_KEY)

    def follow(self, change: ConfChange) -> None:
        """Make a new timeline pending if `change` is a removal by --force-new-cluster.

        --force-new-cluster derives the request ID of its changes from the member ID.
        """
        if change.type == ConfChangeType.REMOVE_NODE and change.id == change.node_id | 1:
            self._backend.put(CLUSTER, TIMELINE_KEY, PENDING.to_bytes(8, "big"))
