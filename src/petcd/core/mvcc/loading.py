"""Rebuilds the index, the lease attachments and the revisions at startup, in one scan of the rows.

Rows are scanned in revision order, so each row comes after the rows that it supersedes. Only the
key, create revision, version and lease of each KeyValue are decoded.

`snapshot restore --bump-revision` writes a row with an empty value as a placeholder for the store's
starting revision. As in etcd, that row is indexed under the empty key, which no client can request.
No write can supersede the row, so it survives compaction as it does in etcd, and petcd's HashKV
result matches etcd's.

The store's revision is set to the revision of the last row, or to the compact revision if that is
higher. The compact revision can be higher because the newest rows may have been tombstones that the
compaction deleted. Their revisions must not be assigned again.

The caller resumes an interrupted compaction, using the compaction revisions read here.
"""

from collections.abc import Generator
from typing import Final

from petcd.base.buckets import Buckets
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET, ROW_BYTES, unpack_row
from petcd.core.mvcc.turnover import Turnover
from petcd.wire.fast.hot import decode_kv_key_meta

# The keys under which etcd stores the revisions of the last scheduled and the last finished
# compaction, in the meta bucket. Each revision is encoded like a key of the key bucket, with sub
# revision 0.
SCHEDULED_COMPACT: Final = b"scheduledCompactRev"
FINISHED_COMPACT: Final = b"finishedCompactRev"

# The number of rows that `load_steps` reads between two yields. Reading them takes 1 to 3 ms.
CHUNK_ROWS = 350


def read_mark(backend: Buckets, name: bytes) -> int:
    """Return the revision stored under ``name`` in the meta bucket, or -1 if there is none."""
    value = backend.get(META_BUCKET, name)
    return -1 if value is None else int(unpack_row(value)[0])


def load_steps(space: KeySpace) -> Generator[int]:
    """Fill an empty keyspace from its backend, yielding the number of rows read so far."""
    count = 0
    for rows in space.backend.scan_chunks(KEY_BUCKET, b"", None, CHUNK_ROWS):
        _load_rows(space, rows)
        count += len(rows)
        yield count
    for _ in space.index.finish_load_steps():
        yield count
    backend = space.backend
    space.compact_revision = max(
        read_mark(backend, FINISHED_COMPACT), read_mark(backend, SCHEDULED_COMPACT)
    )
    space.revision = max(space.revision, space.compact_revision)
    space.index.turnover = Turnover(space.revision)
    space.index.ordered.touch_all(space.revision)


def attach_steps(space: KeySpace) -> Generator[None]:
    """Attach the loaded keys to their leases, in steps."""
    chunk_rows = CHUNK_ROWS
    for count, key in enumerate(space.lease_of, 1):
        if count % chunk_rows == 0:
            yield
        lease = space.lease_of[key]
        if space.leases.exists(lease):
            space.leases.attach(lease, key)


def parts_of(space: KeySpace) -> list[object]:
    """Return the large parts of a keyspace. Once it is dropped, they can be freed one at a time."""
    return space.index.parts() + space.lease_of.parts()


def _load_rows(space: KeySpace, rows: list[tuple[bytes, bytes]]) -> None:
    """Add one chunk of rows to the index."""
    index, lease_of = space.index, space.lease_of
    main = 0
    # Encoded as a varint, the revision `main` is `varint_bytes` long until it reaches `bound`.
    varint_bytes, bound = 1, 1 << 7
    for row, kv in rows:
        main, sub = unpack_row(row)
        while main >= bound:
            varint_bytes, bound = varint_bytes + 1, bound << 7
        if sub:
            space.history_length.add(main, 1)
        lease = 0
        key = created_key(kv, varint_bytes)
        if key:
            index.load_put(key, main, sub, main, 1)
        else:
            key, create, _, version, lease = decode_kv_key_meta(kv)
            if len(row) > ROW_BYTES:
                index.load_tombstone(key, main, sub)
            else:
                index.load_put(key, main, sub, create, version)
        if lease:
            lease_of[key] = lease
        elif lease_of.size:
            lease_of.pop(key)
    space.revision = main


def created_key(kv: bytes, varint_bytes: int) -> bytes:
    """Return the key of an encoded KeyValue that has version 1 and no lease, or b"" otherwise.

    This is a fast path for the most common row. The create and mod revisions are compared as bytes
    without being decoded, because the row key already gives the revision. ``varint_bytes`` is the
    length of the mod revision's varint. The result is also b"" for keys of 128 bytes or more and
    for values of 16 KiB or more.
    """
    # The offsets below assume that the create revision's varint is as long as the mod revision's.
    # If it is shorter, the check for the mod revision's tag (0x18) reliably fails: that check then
    # reads a byte inside the mod revision's varint, where every byte but the last is above 127.
    if not kv:
        return b""
    create = kv[1] + 3  # offset of the create revision (field 2), for a key under 128 bytes
    mod = create + varint_bytes + 1
    tail = mod + varint_bytes  # offset of the version (field 4)
    size = len(kv)
    if (
        kv[1] > 127
        or size < tail + 2
        or kv[mod - 1] != 0x18
        or kv[create : mod - 1] != kv[mod:tail]
        or kv[tail] != 0x20
        or kv[tail + 1] != 1
    ):
        return b""
    end = tail + 2
    if size > end:
        if kv[end] != 0x2A:
            return b""
        end += 2
        length = kv[end - 1]
        if length > 127:
            length = length & 127 | kv[end] << 7
            end += 1
        if end + length != size:
            return b""
    return kv[2 : create - 1]
