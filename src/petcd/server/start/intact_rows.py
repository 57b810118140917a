"""What the intact rows of a corrupt database say about its cluster, its timeline and its keys."""

from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Final, NamedTuple

from petcd.core.cluster import MemberInfo, Membership
from petcd.core.cluster.membership import CLUSTER, MEMBERS, MEMBERS_REMOVED
from petcd.core.member.meta import CONSISTENT_INDEX, META
from petcd.core.member.timeline import Timeline
from petcd.core.mvcc.loading import SCHEDULED_COMPACT
from petcd.storage.backend import BUCKETS, KEY, Backend
from petcd.storage.errors import BackendCorrupt
from petcd.storage.lmdb.salvage import CorruptFile, Remains
from petcd.storage.memory import MemoryBackend
from petcd.wire.varint import read_varint

# A row key of the key bucket starts with its revision, in big-endian order.
_REVISION_BYTES: Final = 8
# Limits that keep an error message on one readable line.
LOSSES_SHOWN_MAX: Final = 10
NAME_BYTES_MAX: Final = 200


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


def with_losses(error: BackendCorrupt) -> BackendCorrupt:
    """Return `error` with the names of the lost keys added, if there are any."""
    with suppress(BackendCorrupt, OSError), closing(CorruptFile(error.path)) as file:
        if losses := [text for name in BUCKETS for text in losses_of(file.remains(name))]:
            if len(losses) > LOSSES_SHOWN_MAX:
                losses[LOSSES_SHOWN_MAX:] = [f"and {len(losses) - LOSSES_SHOWN_MAX} more"]
            return BackendCorrupt(error.path, f"{error.why}; lost: {', '.join(losses)}")
    return error


def key_in(kv: bytes) -> bytes:
    """Return the first field of an encoded KeyValue whose other fields may be corrupt, or b""."""
    with suppress(ValueError, IndexError):
        length, start = read_varint(kv, 1)
        # The create revision or nothing follows. A wrong length could put a value in the log.
        if start + length == len(kv) or kv[start + length] == 0x10:
            return kv[start : start + length]
    return b""


def losses_of(remains: Remains) -> Iterator[str]:
    """Describe each lost row of a bucket."""
    for row, value in remains.lost.items():
        if remains.bucket == KEY:
            key, revision = key_in(value), int.from_bytes(row[:8], "big")
            yield f"{f'key {_quoted(key)}' if key else 'an unknown key'} at revision {revision}"
        else:
            yield f"row {_quoted(row)} of bucket {remains.bucket.decode()}"
    if remains.unknown:
        yield f"{remains.unknown} unknown rows of bucket {remains.bucket.decode()}"


def _quoted(name: bytes) -> str:
    return repr(name[:NAME_BYTES_MAX])[1:]
