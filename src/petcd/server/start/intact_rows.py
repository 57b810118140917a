"""What the intact rows of a corrupt database say about its cluster, its timeline and its keys."""

from contextlib import closing, suppress
from typing import Final, NamedTuple

from petcd.core.cluster import MemberInfo, Membership
from petcd.core.cluster.membership import CLUSTER, MEMBERS, MEMBERS_REMOVED
from petcd.core.member.meta import CONSISTENT_INDEX, META
from petcd.core.member.timeline import Timeline
from petcd.core.mvcc.loading import SCHEDULED_COMPACT
from petcd.storage.backend import KEY, Backend
from petcd.storage.errors import BackendCorrupt
from petcd.storage.lmdb.salvage import CorruptFile
from petcd.storage.memory import MemoryBackend

# A row key of the key bucket starts with its revision, in big-endian order.
_REVISION_BYTES: Final = 8


class Hints(NamedTuple):
    """The intact rows that a repair needs.

    `applied_index` is 0 if unknown. `timeline` is None if a row that determines it may be lost.
    """

    members: list[MemberInfo]
    applied_index: int
    timeline: Timeline | None


def read_hints(path: str, *, cluster_id: int, member_id: int) -> Hints:
    """Return whatever the database at `path` still says about its cluster and its position."""
    with suppress(BackendCorrupt, OSError, ValueError), closing(CorruptFile(path)) as file:
        rows, is_complete = MemoryBackend(), True
        for remains in map(file.remains, (MEMBERS, MEMBERS_REMOVED, CLUSTER)):
            is_complete = is_complete and not (remains.lost or remains.unknown)
            for key, value in file.rows(remains):
                rows.put(remains.bucket, key, value)
        members = [MemberInfo.from_json(value) for _, value in rows.scan(MEMBERS, b"", None)]
        timeline = timeline_in(rows, cluster_id=cluster_id, member_id=member_id)
        return Hints(members, applied_index_in(file), timeline if is_complete else None)
    return Hints([], 0, None)


def applied_index_in(file: CorruptFile) -> int:
    """Return the applied index of a corrupt database, or 0 if that row is lost."""
    return int.from_bytes(dict(file.rows(file.remains(META))).get(CONSISTENT_INDEX, b""), "big")


def timeline_in(backend: Backend, *, cluster_id: int, member_id: int) -> Timeline:
    """Return the timeline of a member whose database is `backend`."""
    membership = Membership(backend=backend, cluster_id=cluster_id, local_id=member_id)
    membership.load()
    return Timeline(backend, membership)


def differing_revision(path: str, copy: Backend) -> int:
    """Return a revision that is intact in the database at `path` and differs in `copy`, or 0.

    A revision's rows never change and are equal on all members. `copy` may lack only the rows that
    it has compacted, and the rows after its last revision.
    """
    try:
        file = CorruptFile(path)
    except BackendCorrupt, OSError:
        return 0
    compacted = (copy.get(META, SCHEDULED_COMPACT) or b"")[:_REVISION_BYTES]
    with closing(file):
        for row, value in file.rows(file.remains(KEY)):
            other, revision = copy.get(KEY, row), row[:_REVISION_BYTES]
            if other == value or (other is None and revision <= compacted):
                continue
            if any(copy.scan(KEY, revision, None)):
                return int.from_bytes(revision, "big")
            break
    return 0
