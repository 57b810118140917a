"""The size of the data: the bytes of the rows, which the space quota limits.

A row counts as its value plus a fixed number of bytes for its key and header. The sum does not
depend on how the rows are spread over pages, so members with the same rows have the same size.
Pages would not do: LMDB keeps a page that is only a quarter full, and rounds a large value up to
whole pages, so a delete could free nothing and a 4.1 kB value would count as 8 kB.

Invariants:

* No row counts more than it occupies in LMDB or in etcd's bbolt file. Data that fits a quota on
  pages therefore fits the same quota here.
* A tombstone counts nothing, so deleting a key never adds to the size. A compaction keeps the
  tombstones of its own revision, and a NOSPACE alarm rejects the put that would start a later one,
  so counted tombstones could keep the quota full for good. Tombstones are still bounded: each is
  smaller than the row that it follows, and only those of one revision outlast their rows.
* The buckets that describe the cluster count nothing. They are small, and have rows that differ
  between members.

The size is never stored. A backend counts the rows while it validates its file at startup, and
then adds what each commit changes, so no other release or tool can leave a wrong size behind.
"""

from typing import Final

# The length of a revision in the key bucket. The key of a tombstone has one more byte.
_REVISION_BYTES: Final = 17
# A row's key and the 14 bytes of LMDB's header and the checksum. bbolt's header has 16 bytes. The
# name of a user or a role is also in the value, and long names share their keys (see `long_keys`).
_OVERHEAD_BYTES: Final = {b"key": 31, b"lease": 22, b"v2": 22, b"authUsers": 8, b"authRoles": 8}


def counted_bytes(bucket: bytes, key_bytes: int, value_bytes: int) -> int:
    """Return what a row with a key and a value of these lengths adds to the size of the data."""
    overhead_bytes = _OVERHEAD_BYTES.get(bucket, 0)
    if not overhead_bytes or (key_bytes > _REVISION_BYTES and bucket == b"key"):
        return 0
    return overhead_bytes + value_bytes
