"""The author of each revision: when the write was proposed, and by which user.

    bucket `meta`   key: "petcdAuthors/" | block number, 8 bytes big endian
                    value: the block's runs, in ascending order
    run = user | length of user, 1 byte | Unix ms, 6 bytes | first offset, 1 | last offset, 1

A block covers 32 revisions, and a run covers consecutive revisions with one author. A time of 0
and a user length of 255 mean "unknown", as does a revision that no run covers. The rows are in the
`meta` bucket because etcd and older petcd keep its unknown rows, and HashKV does not cover it.

An author can be unknown, but is never wrong:

* A run names its last revision, so it says nothing about what etcd or an older petcd writes later.
* A run is committed with the rows of its revisions. A snapshot therefore has no run beyond its own
  revision, and a restored cluster has none for the revisions that it uses again. A tool that drops
  the newest revisions must drop their runs too (`until`).
* No result of a Raft entry depends on these rows. A member can lack runs that its peers have.

Adjacent runs of one author are merged, so the rows do not depend on how entries were batched. A
compaction deletes a block with the last row of its revisions. The quota does not count the blocks,
because it must be the same on members that lack them.
"""

from collections.abc import Generator, Iterator
from typing import Final

from petcd.base import steps
from petcd.base.buckets import Buckets, Lookup
from petcd.base.steps import StepBudget
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET, main_bound

AUTHORS: Final = b"petcdAuthors/"
AUTHORS_END: Final = b"petcdAuthors0"
# Each batch of entries rewrites the last block, so a block must stay small.
BLOCK_REVISIONS: Final = 32
_UNKNOWN_USER: Final = 255
_TIME_BYTES: Final = 6
_TRAILER_BYTES: Final = 9  # a run without its user


def encode_author(time_ms: int, user: str | None) -> bytes:
    """Encode an author for `record`. A name of more than 254 bytes is stored as unknown."""
    time = time_ms.to_bytes(_TIME_BYTES, "big")
    name = b"" if user is None else user.encode("utf-8", "surrogateescape")
    if user is None or len(name) >= _UNKNOWN_USER:
        return bytes([_UNKNOWN_USER]) + time
    return name + bytes([len(name)]) + time


def block_key(revision: int) -> bytes:
    """Return the key of the row that covers `revision`."""
    return AUTHORS + (revision // BLOCK_REVISIONS).to_bytes(8, "big")


def first_revision(key: bytes) -> int:
    """Return the first revision that the row with this key covers."""
    return int.from_bytes(key[len(AUTHORS) :], "big") * BLOCK_REVISIONS


def is_block(bucket: bytes, key: bytes) -> bool:
    """Return whether a row of the database holds authors."""
    return bucket == META_BUCKET and key.startswith(AUTHORS)


def record(backend: Buckets, first: int, last: int, author: bytes) -> None:
    """Store the encoded `author` of the newest revisions, `first` to `last`."""
    while first <= last:
        key, low = block_key(first), first % BLOCK_REVISIONS
        high = min(low + last - first, BLOCK_REVISIONS - 1)
        runs = backend.get(META_BUCKET, key) or b""
        if runs and runs[-1] >= low:  # An older release has dropped revisions, but not their runs.
            runs = until(key, runs, first - 1)
        if runs and runs[-1] == low - 1 and runs[:-2].endswith(author):
            runs = runs[:-1] + bytes([high])
        else:
            runs += author + bytes([low, high])
        backend.put(META_BUCKET, key, runs)
        first += high - low + 1


def author_of(backend: Lookup, revision: int) -> tuple[int, str | None]:
    """Return a revision's time in Unix ms, or 0, and its user, or None. "" means no user."""
    runs, offset = backend.get(META_BUCKET, block_key(revision)) or b"", revision % BLOCK_REVISIONS
    for start, end in _runs_backwards(runs):
        if runs[end - 2] <= offset <= runs[end - 1]:
            trailer = end - _TRAILER_BYTES
            time_ms = int.from_bytes(runs[trailer + 1 : end - 2], "big")
            if runs[trailer] == _UNKNOWN_USER:
                return time_ms, None
            return time_ms, runs[start:trailer].decode("utf-8", "surrogateescape")
    return 0, None


def until(key: bytes, runs: bytes, revision: int) -> bytes:
    """Return the value of the row `key` without the revisions after `revision`."""
    offset = revision - first_revision(key)
    for _, end in _runs_backwards(runs):
        if runs[end - 2] <= offset:
            return runs[: end - 1] + bytes([min(runs[end - 1], offset)])
    return b""


def _runs_backwards(runs: bytes) -> Iterator[tuple[int, int]]:
    end = len(runs)
    while end > 0:
        user_bytes = runs[end - _TRAILER_BYTES]
        start = end - _TRAILER_BYTES - (0 if user_bytes == _UNKNOWN_USER else user_bytes)
        yield start, end
        end = start


class AuthorTrimmer:
    """Deletes the blocks whose revisions have no rows left.

    The first pass after loading checks every block, because a crash, a restore or another release
    may have left some behind. Later passes check only the blocks that have lost a row.
    """

    def __init__(self, backend: Buckets) -> None:
        self._backend = backend
        self._has_checked_all = False
        self._changed: set[int] = set()

    def note_dropped(self, revision: int) -> None:
        """Note that a compaction has deleted a row of `revision`."""
        if self._has_checked_all:
            self._changed.add(revision // BLOCK_REVISIONS)

    def trim_steps(self, compacted: int) -> Generator[None]:
        """Delete the unused blocks, after a compaction has deleted its rows up to `compacted`."""
        backend, budget = self._backend, StepBudget(steps.STEP_REQUESTS)
        for key in self._candidates(compacted):
            first = first_revision(key)
            low, high = main_bound(first), main_bound(first + BLOCK_REVISIONS)
            rows = list(backend.scan(KEY_BUCKET, low, high, 1))
            if not rows and backend.get(META_BUCKET, key) is not None:
                backend.delete(META_BUCKET, key)
            if budget.spend(4 + (len(rows[0][1]) // steps.ROW_BYTES if rows else 0)):
                yield
        self._has_checked_all = True

    def _candidates(self, compacted: int) -> Iterator[bytes]:
        if not self._has_checked_all:
            for key, _ in self._backend.scan(META_BUCKET, AUTHORS, block_key(max(compacted, 0))):
                yield key
        while self._changed:
            yield block_key(self._changed.pop() * BLOCK_REVISIONS)
