"""Reads a range one chunk at a time, at the client's pace, for RangeStream.

Each chunk is read without yielding to the event loop, so no write or compaction can interleave with
it. All chunks are read at the same revision. That revision is not protected from compaction between
chunks, so a slow client does not delay compaction. If the revision is compacted in the meantime,
the next read raises Compacted, as in etcd.

Each chunk resumes after the last key that the previous chunk examined. The caller enforces the
request's ``limit`` across all chunks, and counts the keys beyond that limit. Sorting and filters
are not supported.
"""

from petcd.base import steps
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.range import RANGE_KVS, kv_from_memory, open_end, resolve_revision
from petcd.core.mvcc.revision import SUB_END
from petcd.core.mvcc.walk import entries_at, next_keys
from petcd.wire.fast.hot import kv_without_value
from petcd.wire.kv import RangeRequest
from petcd.wire.varint import uvarint


class RangeChunk:
    """One chunk of a streamed range.

    ``kvs`` holds ``count`` encoded KeyValues, each prefixed with the protobuf tag of
    RangeResponse.kvs and its length. The next chunk starts after ``last_key``, which is empty at
    the end of the range.
    """

    __slots__ = ("count", "kvs", "last_key")

    def __init__(self, kvs: bytes, count: int, last_key: bytes) -> None:
        self.kvs = kvs
        self.count = count
        self.last_key = last_key


def read_chunk(
    space: KeySpace, request: RangeRequest, revision: int, after: bytes, limit: int
) -> RangeChunk:
    """Read the next chunk of the request's range at ``revision``, in key order.

    ``after`` is the previous chunk's ``last_key``, or empty for the first chunk. ``limit`` is the
    maximum number of KeyValues and must be at least 1. A chunk may be empty if it covers only
    deleted keys.
    """
    resolve_revision(revision, space.revision, space.compact_revision)
    start, end = after + b"\0" if after else request.key, open_end(request.range_end)
    keys = next_keys(space, start, end, revision, SUB_END)
    hidden = space.hidden
    parts: list[bytes] = []
    left, count, last_key = steps.STEP_BYTES, 0, b""
    for entry in entries_at(space, keys, revision):
        if hidden.revisions and hidden.has(entry[4], entry[2]):
            continue
        if left <= 0 or count == limit:
            return RangeChunk(b"".join(parts), count, last_key)
        kv = kv_from_memory(space, entry) if request.keys_only else b""
        if not kv:
            kv = space.row(entry[2], entry[3])
            left -= len(kv)
            if request.keys_only:
                kv = kv_without_value(kv)
        parts += (RANGE_KVS, uvarint(len(kv)), kv)
        count, last_key = count + 1, entry[4]
    return RangeChunk(b"".join(parts), count, keys[-1] if len(keys) == steps.STEP_KEYS else b"")
