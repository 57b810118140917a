"""Checksums of the pages that LMDB trusts when it commits: the meta pages and the free list.

Row checksums do not cover these pages, and a wrong page number in the free list makes a commit
overwrite rows. `pages` validates them once, before LMDB opens the file. From then on only this
process changes them, so the guard takes their checksums after each commit, and compares them before
the next commit and during the scrub.

LMDB never changes a committed page, and reuses a page at the earliest two commits later. A page
that is in the free list's tree after two consecutive commits is therefore unchanged, and is not
read again.
"""

import os
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

import google_crc32c

from petcd.storage.checksums import Verifier
from petcd.storage.lmdb import pages

# A commit takes free pages from the start of the list, and appends to its end. The pages at the end
# are those that the previous commit wrote. This many pages at the start list at least 16 MB of free
# pages, which is four times as much as a commit normally writes.
FIRST_PAGES: Final = 32
# The scrub verifies this many pages per step.
STEP_PAGES: Final = 256
_META_BYTES: Final = pages.ENDS_AT + pages.ENDS.size


class _Page(NamedTuple):
    """A tree page or a run of overflow pages. `below` has the number and size of each child."""

    number: int
    size_bytes: int
    checksum: int
    below: list[tuple[int, int]]


class PageGuard:
    """Guards the open database at `path`, on any thread. Methods raise BackendCorrupt, OSError."""

    def __init__(self, path: str, page_bytes: int, verifier: Verifier) -> None:
        self._page_bytes = page_bytes
        self._verifier = verifier
        self._lock = threading.Lock()
        self._metas = b""
        self._pages: dict[int, _Page] = {}  # in the order of the free list
        self._due: list[_Page] = []  # what the next commit will read
        self._fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            self._record()
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Close the file. Idempotent."""
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)

    @contextmanager
    def commit(self) -> Iterator[None]:
        """Verify the pages that the commit in the block will read, and record those it writes."""
        with self._lock:
            self._verify(self._due)
            yield
            self._record()

    def scrub(self, position: int) -> int | None:
        """Verify some pages, and return the `position` of the next step, or None at the end."""
        with self._lock:
            step = list(self._pages.values())[position : position + STEP_PAGES]
            self._verify(step)
        return position + STEP_PAGES if len(step) == STEP_PAGES else None

    def _verify(self, listed: list[_Page]) -> None:
        if self._read_metas() != self._metas:
            raise self._verifier.corrupt("a meta page is corrupt: it has changed since its commit")
        for page in listed:
            if google_crc32c.value(self._read(page.number, page.size_bytes)) != page.checksum:
                raise self._verifier.corrupt(f"page {page.number} of the free list is corrupt")

    def _read(self, number: int, size_bytes: int) -> bytes:
        return os.pread(self._fd, size_bytes, number * self._page_bytes)

    def _read_metas(self) -> bytes:
        both = self._read(0, self._page_bytes + _META_BYTES)
        return both[:_META_BYTES] + both[self._page_bytes :]

    def _record(self) -> None:
        metas = self._metas = self._read_metas()
        newest = max(0, _META_BYTES, key=lambda at: pages.transaction_at(metas, at))
        root = pages.TREE.unpack_from(metas, newest + pages.FREE_PAGES_AT)[-1]
        known, self._pages, self._due = self._pages, {}, []
        waiting = [] if root == pages.NO_PAGE else [(root, 0)]
        while waiting:
            number, value_bytes = waiting.pop()
            if number not in self._pages:
                page = self._pages[number] = known.get(number) or self._load(number, value_bytes)
                if number not in known or len(self._pages) <= FIRST_PAGES:
                    self._due.append(page)
                waiting += reversed(page.below)

    def _load(self, number: int, value_bytes: int) -> _Page:
        """Read a tree page, or the overflow pages of a value if `value_bytes` is not 0."""
        try:
            data = self._read(number, value_bytes or self._page_bytes)
            below = [] if value_bytes else _pages_below(data)
        except struct.error, OverflowError:
            raise self._verifier.corrupt(f"page {number} of the free list is corrupt") from None
        return _Page(number, len(data), google_crc32c.value(data), below)


def _pages_below(page: bytes) -> list[tuple[int, int]]:
    """Return the child pages of a branch page, or the overflow runs of a leaf with their sizes."""
    _, kind, lower, _ = pages.PAGE.unpack_from(page)
    below = []
    for (row,) in struct.iter_unpack("<H", page[pages.HEAD_BYTES : lower]):
        low, high, key_bytes = pages.ROW.unpack_from(page, row)
        if kind == pages.BRANCH:
            below.append((low | high << 32, 0))
        elif high == pages.LARGE_VALUE:
            (first,) = struct.unpack_from("<Q", page, row + pages.ROW.size + key_bytes)
            below.append((first, pages.HEAD_BYTES + low))
    return below
