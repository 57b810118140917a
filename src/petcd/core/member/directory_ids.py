"""Directory IDs, which tell histories apart while one member's timeline is still pending.

Such a member may be late in its peer's history, or may be starting another history with the same
member IDs. Its Raft log cannot show which, because every bootstrap repeats the first indexes and
terms. Each new data directory therefore gets a random ID in its WAL's metadata. A member publishes
that ID with its attributes, and all members record it. Directories from before 0.4.0 have the ID 0.

    bucket `cluster`, key `petcdDirectories`: the timeline ID, and then the member ID and directory
    ID of the first 16 members to start. A member's own is field 101 of its WAL's metadata.

Two claims (`core.cluster.lineage`) conflict if they give one member different directories.

* Safety: a bootstrap or a restore creates new directories, so an earlier disk conflicts with each
  pending member whose publication that disk has applied. The ID is durable before Raft runs, and
  both sides compare, so no message passes in either direction. Timeline IDs then take over.
* Liveness: in one history, a member ID has one directory, whose ID is durable before it is
  published. Crashes, partitions and lag therefore cause no conflict. A wiped member that reuses its
  member ID does conflict, and must, because it has forgotten its votes. The one false conflict
  needs a new directory that publishes under an older release, and is upgraded while still pending.

Nothing is detected if the earlier disk has no record of the pending member, which then looks like
a late member; if the pending member runs from a copy of the recorded directory; or if either makes
no claim. etcd and petcd 0.3.0 make none, nor does a pending member whose directory ID is 0. One of
the two histories then wins the election, and `core.raft.history` stops a member that has the other.
"""

import struct
from collections.abc import Sequence
from typing import Final

from petcd.base.buckets import Buckets
from petcd.core.cluster import Membership
from petcd.core.cluster.membership import CLUSTER

DIRECTORIES_KEY: Final = b"petcdDirectories"
# Bounds the row and the claim. The first members to publish are retained, because only the IDs of
# initial members repeat in another history.
RECORDS_MAX: Final = 16
_RECORD: Final = struct.Struct(">QQ")


def load(backend: Buckets, membership: Membership, timeline_ids: Sequence[int]) -> dict[int, int]:
    """Return the directory ID of each member that has published in one of these timelines.

    A restored database has the records of its source, which must not count. Their timeline ID can
    repeat if etcd starts both timelines, so a member that has not started never has a record.
    """
    row = backend.get(CLUSTER, DIRECTORIES_KEY) or b""
    records = row[8:] if int.from_bytes(row[:8], "big") in timeline_ids else b""
    started = {member.id for member in membership.members() if member.client_urls}
    return {
        m: d for m, d in _RECORD.iter_unpack(records) if m in started or membership.is_removed(m)
    }


def save(backend: Buckets, timeline_id: int, records: dict[int, int]) -> None:
    """Store the directory ID of each member ID."""
    packed = [_RECORD.pack(member, directory) for member, directory in records.items()]
    row = timeline_id.to_bytes(8, "big") + b"".join(packed[:RECORDS_MAX])
    backend.put(CLUSTER, DIRECTORIES_KEY, row)
