"""Compaction: discards the history that no read at or above the compact revision C can see.

For each key, the newest revision at or below C is retained, unless it is a tombstone below C. All
older rows and index records are deleted::

    C = 7      2 put   4 put   7 put   9 put          keeps 7, 9
               2 put   5 tombstone                    keeps nothing
               2 put   7 tombstone                    keeps the tombstone, until the next compaction
               3 put   4 tombstone   9 put            keeps 9

Reads below C are rejected as soon as the compaction is applied. The rows are deleted afterwards, in
steps of a few milliseconds. Two keys in the meta bucket record the progress:
``scheduledCompactRev`` is written when the compaction is applied, and ``finishedCompactRev`` when
the last row is deleted. If the two differ after a crash, the compaction resumes at the next start.
If a new compaction is applied while an earlier one is still deleting rows, the earlier one
finishes its pass, and a second pass deletes the rows up to the new revision.

A compaction makes one pass over the keys that have history, so its cost does not depend on the
number of other keys. A key's rows are deleted oldest first, so a crash never leaves an old value
without its tombstone, which would bring a deleted key back.

A compaction also computes the HashKV of C as it was before the compaction, as etcd members do to
compare their data. That hash covers all rows since the previous compact revision, which are summed
before the pass, and the older rows that remain after the pass. Only changed blocks of older rows
are read (see `row_sums`). The hash is skipped if the previous compaction is still running.
``Compactor.hashes`` holds the last ten hashes.

Invariant: a compaction never deletes a row that a read in progress still needs. Such a read pins
its revision, and rows are deleted only up to ``space.trim_revision()``, which is at most the lowest
pinned revision. The compaction continues when the reader releases the pin. Rows are also retained
for watchers that wait for the member to send their events (``KeySpace.advance_retained``).

A failed call of ``Compactor.step`` leaves rows in the backend that are no longer in the index. The
compactor therefore remembers the error and raises it again on every later call. If it did not, only
the caller that happened to run the failing step, such as a HashKV request, would see the error, and
the member would keep running with the leftover rows.

The caller decides when to call ``step``. Compaction does not return disk space to the file system.

Source: etcd's server/mvcc/kvstore_compaction.go and key_index.go (3.5.33). etcd 3.5.15 and older
also delete a tombstone exactly at C. HashKV excludes that tombstone, so petcd's hashes match both
older and newer etcd versions.
"""

from collections.abc import Generator

from petcd.base import steps
from petcd.base.steps import StepBudget
from petcd.core.mvcc.authors import AuthorTrimmer
from petcd.core.mvcc.errors import Compacted, FutureRevision
from petcd.core.mvcc.hashing import HashKV
from petcd.core.mvcc.index import Record
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.loading import FINISHED_COMPACT, SCHEDULED_COMPACT, read_mark
from petcd.core.mvcc.revision import (
    KEY_BUCKET,
    META_BUCKET,
    TOMBSTONE,
    main_bound,
    row_key,
)
from petcd.core.mvcc.row_sums import RowSums, join_sums, sum_of
from petcd.core.mvcc.walk import walk

# The maximum number of rows of a single key that compaction deletes before it checks `STEP_KEYS`.
KEY_ROWS_MAX = 64
# The number of compaction hashes to retain, as in etcd.
HASHES_MAX = 10


class Compactor:
    """Runs compactions: records their progress, deletes old rows and computes their hashes."""

    __slots__ = (
        "_authors", "_failure", "_hashes_on", "_rows_max", "_space", "_steps", "_sums", "_trimmed",
        "finished", "hashes", "rows_dropped",
    )  # fmt: skip

    def __init__(self, space: KeySpace, hash_compactions: bool) -> None:
        self._space = space
        self._hashes_on = hash_compactions
        self._steps: Generator[None] | None = None
        self._sums = RowSums()
        self._authors = AuthorTrimmer(space.backend)
        self._failure: Exception | None = None
        # The revision of the last finished compaction. A compaction is running while this is below
        # compact_revision.
        self.finished = read_mark(space.backend, FINISHED_COMPACT)
        self._trimmed = self.finished  # the revision of the last complete pass over the keys
        self.hashes: list[HashKV] = []  # ascending by revision
        self.rows_dropped = 0
        self._rows_max = 0  # the value of `rows_dropped` that ends the current step

    @property
    def running(self) -> bool:
        """Whether an applied compaction still has rows to delete."""
        return self.finished < self._space.compact_revision

    def schedule(self, revision: int) -> None:
        """Apply a compaction, making ``revision`` the oldest readable revision.

        Raises Compacted if ``revision`` is not above the last compact revision, and FutureRevision
        if it is above the current revision.
        """
        space = self._space
        before = space.compact_revision
        if revision <= before:
            raise Compacted(revision, before)
        if revision > space.revision:
            raise FutureRevision(revision, space.revision)
        if self._hashes_on and not self.running:
            self._steps = self._trim_and_hash_steps(before, revision)
        space.backend.put(META_BUCKET, SCHEDULED_COMPACT, row_key(revision, 0))
        space.compact_revision = revision
        space.advance_retained()
        space.index.turnover.forget(revision)
        space.history_length.forget(revision)

    def step(self) -> bool:
        """Run the compaction for about 2 ms. Return False if no work is left.

        While a read in progress still needs the rows to be deleted, a revision is partly written,
        or the backend must commit first, this returns True without making progress. If the backend
        raises an exception, every later call raises that exception again. The compaction is then
        retried only after the member restarts.
        """
        if self._failure is not None:
            raise self._failure
        try:
            return self._advance()
        except Exception as error:
            self._failure = error
            raise

    def _advance(self) -> bool:
        if not self.running:
            return False
        if self._space.sub:
            return True  # The backend cannot commit now, so deletes would only fill its buffer.
        space = self._space
        self._rows_max = self.rows_dropped + min(space.backend.deletes_left(), steps.STEP_KEYS)
        if self._rows_max <= self.rows_dropped:
            return True
        if self._steps is None:
            self._steps = self._trim_steps(space.compact_revision)
        for _ in self._steps:
            return True
        self._steps = None
        if not self.is_trimmed(space.compact_revision):
            return True
        space.backend.put(META_BUCKET, FINISHED_COMPACT, row_key(space.compact_revision, 0))
        self.finished = space.compact_revision
        return False

    def is_trimmed(self, revision: int) -> bool:
        """Return whether all rows that a compaction at ``revision`` deletes are gone."""
        return revision <= self._trimmed

    def _trim_and_hash_steps(self, before: int, revision: int) -> Generator[None]:
        """Compact from the previous compact revision ``before``, and record the hash.

        No hash is recorded if ``revision`` deleted the last key. etcd then records a hash that
        differs from its own HashKV of the same revisions, so a member that has not compacted yet
        appears corrupt. Without a recorded hash, members respond as after a restart, and
        comparisons of this compaction are skipped.
        """
        space = self._space
        if revision <= 0 or (before > 0 and not (yield from exists_any_steps(space, revision))):
            return
        middle = main_bound(before + 1)
        if not self.hashes or self.hashes[-1].revision != before:
            yield from self._sums.sum_steps(space.backend, b"", middle)  # forms the blocks
        newer = yield from self._sums.sum_steps(space.backend, middle, main_bound(revision + 1))
        yield from self._trim_steps(revision)
        older = yield from self._sums.sum_steps(space.backend, b"", middle)
        crc = join_sums(join_sums(sum_of(KEY_BUCKET), older), newer)[0]
        self.hashes = [*self.hashes, HashKV(crc, before, revision)][-HASHES_MAX:]

    def _trim_steps(self, revision: int) -> Generator[None]:
        """Delete the rows up to ``revision``, in passes that go as far as readers allow."""
        budget = StepBudget(steps.STEP_KEYS)
        while self._trimmed < revision:
            yield
            until = min(revision, self._space.trim_revision())
            if until > self._trimmed:
                for key, dropped in self._space.index.trim_steps(until, KEY_ROWS_MAX):
                    if dropped:
                        self._drop(key, dropped)
                    if budget.spend(1 + len(dropped)) or self.rows_dropped >= self._rows_max:
                        yield
                self._trimmed = until
        yield from self._authors.trim_steps(revision)

    def _drop(self, key: bytes, dropped: list[Record]) -> None:
        """Delete the rows of the records that were removed from the key's history."""
        delete = self._space.backend.delete
        for main, sub, is_tombstone in dropped:
            row = row_key(main, sub) + TOMBSTONE if is_tombstone else row_key(main, sub)
            delete(KEY_BUCKET, row)
            self._sums.forget(row)
            self._authors.note_dropped(main)
        if self._space.hidden.revisions:
            self._space.hidden.forget(key, [main for main, _, _ in dropped])
        self.rows_dropped += len(dropped)


def exists_any_steps(space: KeySpace, revision: int) -> Generator[None, None, bool]:
    """Return whether any key exists at ``revision``."""
    for entries in walk(space, b"", b"", revision):
        if entries:
            return True
        yield
    return False
