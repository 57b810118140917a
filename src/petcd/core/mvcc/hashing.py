"""HashKV: a checksum of the key history, used to compare members (petcd or etcd) with each other.

The hash is a CRC-32C over the name of the key bucket, followed by the stored key and value of every
row up to the requested revision R, in order. Let C be the compact revision. Two kinds of rows are
excluded, so that the hash equals that of an etcd member, even one that is still compacting:

* Rows at or below C that a compaction at R would delete, because their key was written again at or
  before R. As an exception copied from etcd, these rows are included if the store has no keys at
  revision R.
* A tombstone exactly at C, which older etcd versions delete and newer versions retain.

The hash is a pure function of the rows in the key bucket. It is computed in steps and may run
on a database snapshot in another thread. The caller must wait until the compaction at C has
finished deleting rows. Every row up to R that it retains must be in the bucket. The bucket is
scanned twice. The first scan covers the rows above C, to find the keys that were written again. The
second scan covers all rows up to R and computes the hash.

The Hash RPC, which covers all buckets, is implemented elsewhere.

Source: etcd's server/mvcc/hash.go (3.5.33).
"""

from collections.abc import Generator
from typing import Final

from petcd.base import steps
from petcd.base.buckets import Rows
from petcd.base.crc import extend_crc
from petcd.core.mvcc.revision import KEY_BUCKET, ROW_BYTES, main_bound
from petcd.wire.fast.hot import decode_kv_key_meta

# The keys that were written again are spread over this many sets, because resizing or freeing one
# set of a million keys would block the event loop.
_SETS: Final = 61


class HashKV:
    """A hash of the history up to ``revision``, and the compact revision it was computed with."""

    __slots__ = ("compact_revision", "hash", "revision")

    def __init__(self, hash: int, compact_revision: int, revision: int) -> None:
        self.hash = hash
        self.compact_revision = compact_revision
        self.revision = revision

    def __repr__(self) -> str:
        return f"HashKV({self.hash}, {self.compact_revision}, {self.revision})"


class HashJob:
    """The parameters of a HashKV computation.

    ``keeps_any`` is true if a compaction at ``revision`` would retain at least one row.
    """

    __slots__ = ("compact_revision", "keeps_any", "revision")

    def __init__(self, compact_revision: int, revision: int, keeps_any: bool) -> None:
        self.compact_revision = compact_revision
        self.revision = revision
        self.keeps_any = keeps_any


def hash_steps(view: Rows, job: HashJob) -> Generator[None, None, int]:
    """Compute the CRC-32C that HashKV returns, over the key bucket's rows up to ``job.revision``.

    Yields after every ``STEP_KEYS`` rows.
    """
    compacted, revision = job.compact_revision, job.revision
    crc = extend_crc(0, [KEY_BUCKET])
    middle, high = main_bound(compacted + 1), main_bound(revision + 1)
    rewritten: list[set[bytes]] = [set() for _ in range(_SETS)]
    any_rewritten = False
    if compacted > 0 and job.keeps_any:
        for rows in view.scan_chunks(KEY_BUCKET, middle, high, steps.STEP_KEYS):
            for key in _rewritten(rows, compacted):
                rewritten[hash(key) % _SETS].add(key)
                any_rewritten = True
            yield
    tombstone_at_compacted = main_bound(compacted)
    for rows in view.scan_chunks(KEY_BUCKET, b"", min(middle, high), steps.STEP_KEYS):
        parts: list[bytes] = []
        for row, kv in rows:
            if len(row) > ROW_BYTES and (job.keeps_any or row[:8] == tombstone_at_compacted):
                continue
            if any_rewritten:
                key = decode_kv_key_meta(kv)[0]
                if key in rewritten[hash(key) % _SETS]:
                    continue
            parts += (row, kv)
        crc = extend_crc(crc, parts)
        yield
    for rows in view.scan_chunks(KEY_BUCKET, middle, high, steps.STEP_KEYS):
        del rewritten[-1:]  # free the keys a little at a time
        crc = extend_crc(crc, [part for row in rows for part in row])
        yield
    return crc


def _rewritten(rows: list[tuple[bytes, bytes]], compacted: int) -> list[bytes]:
    """Return the keys in ``rows`` that may also have a row at or below the revision ``compacted``.

    A put is skipped if its create revision is above ``compacted``, because the value that it
    overwrites cannot be that old. A tombstone does not store a create revision (the field is 0), so
    its key is always returned.
    """
    metas = [decode_kv_key_meta(kv) for _, kv in rows]
    return [meta[0] for meta in metas if meta[1] <= compacted]
