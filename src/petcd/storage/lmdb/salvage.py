"""Reads the intact rows of a corrupt database without LMDB, which can crash on a corrupt page.

A row is returned only if its checksum is valid. If a bucket's tree lacks rows, the bucket's
manifest says which, and every page of the file is searched for them. A corrupt branch page
therefore loses no rows. If the newest commit's list of trees is unreadable, the commit before it is
used. `pages` describes the file format.
"""

import mmap
import struct
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from petcd.base.buckets import Row
from petcd.storage.backend import BUCKETS, NAMED
from petcd.storage.checksums import CHECKSUM_BYTES, is_intact
from petcd.storage.errors import BackendCorrupt
from petcd.storage.lmdb import long_keys, pages
from petcd.storage.lmdb.pages import MANIFEST, ROWS

_TREE_NAMES: Final = frozenset(name + part for name in BUCKETS for part in (ROWS, MANIFEST))
# The errors of reading at a corrupt offset.
_OUT_OF_RANGE: Final = (struct.error, OverflowError)


class Remains(NamedTuple):
    """What is left of one bucket.

    Attributes:
        places: The file position of each intact row's sealed value, by key.
        lost: The keys of the other rows, each with its corrupt value, or b"" if it has none.
        unknown: The number of lost rows whose keys are lost too.
    """

    bucket: bytes
    places: dict[bytes, slice]
    lost: dict[bytes, bytes]
    unknown: int


class CorruptFile:
    """A database with checksums that no process is writing. Raises BackendCorrupt, OSError."""

    def __init__(self, path: str) -> None:
        with open(path, "rb") as file:
            try:
                self._data = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
            except ValueError:
                raise BackendCorrupt(path, "the file is empty") from None
        for _, meta, page_bytes in sorted(self._commits(), reverse=True):
            self._page_bytes = page_bytes
            self._trees = {name: at.start for name, at in self._walk(meta + pages.MAIN_AT)}
            if self._trees.keys() >= _TREE_NAMES:
                return
        self.close()
        raise BackendCorrupt(path, "the file has no readable commit with checksums")

    def close(self) -> None:
        """Unmap the file."""
        self._data.close()

    def remains(self, bucket: bytes) -> Remains:
        """Find the intact and the lost rows of a bucket."""
        data, tree, manifest = self._data, *(self._trees[bucket + x] for x in (ROWS, MANIFEST))
        stored = dict(self._walk(tree))
        places = {key: at for key, at in stored.items() if is_intact(key + data[at])}
        if len(places) == len(stored) == self._count(tree):
            return Remains(bucket, places, {}, 0)
        listed = {key: data[at] for key, at in self._walk(manifest)}
        if len(listed) == self._count(manifest):
            places = {key: at for key, at in places.items() if self._sum(at) == listed.get(key)}
        for number in range(len(data) // self._page_bytes):
            for key, at in self._leaf(number):
                is_wanted = key not in places and self._sum(at) == listed.get(key)
                if is_wanted and is_intact(key + data[at]):
                    places[key] = at
        # A row with a corrupt key is recognized by its checksum.
        corrupt = {self._sum(at): at for key, at in stored.items() if key not in places}
        lost = {
            key: data[stored.get(key) or corrupt.get(listed[key], slice(0))][:-CHECKSUM_BYTES]
            for key in sorted(listed.keys() - places.keys())
        }
        return Remains(
            bucket, places, lost, max(0, self._count(manifest) - len(places) - len(lost))
        )

    def rows(self, remains: Remains) -> Iterator[Row]:
        """Yield a bucket's intact rows in key order."""
        places = remains.places
        rows = ((key, self._data[places[key]][:-CHECKSUM_BYTES]) for key in sorted(places))
        return long_keys.unpacked_rows(rows, b"") if remains.bucket in NAMED else rows

    def _sum(self, value: slice) -> bytes:
        return self._data[value.stop - CHECKSUM_BYTES : value.stop]

    def _count(self, tree: int) -> int:
        return int(pages.TREE.unpack_from(self._data, tree)[-2])

    def _commits(self) -> Iterator[tuple[int, int, int]]:
        """Yield (transaction, file offset, page size) of each readable meta page."""
        for meta in (0, *pages.PAGE_BYTES):
            with suppress(*_OUT_OF_RANGE):
                (magic,) = struct.unpack_from("<I", self._data, meta + pages.HEAD_BYTES)
                size = pages.TREE.unpack_from(self._data, meta + pages.FREE_PAGES_AT)[0]
                if magic == pages.MAGIC and size in pages.PAGE_BYTES and meta in (0, size):
                    yield pages.ENDS.unpack_from(self._data, meta + pages.ENDS_AT)[1], meta, size

    def _walk(self, tree: int) -> Iterator[tuple[bytes, slice]]:
        """Yield the reachable rows of the tree whose record is at the file offset `tree`."""
        waiting, seen = [pages.TREE.unpack_from(self._data, tree)[-1]], set()
        while waiting:
            number = waiting.pop()
            if number not in seen:
                seen.add(number)
                waiting += [
                    low | high << 32 for _, low, high, _ in self._headers(number, pages.BRANCH)
                ]
                yield from self._leaf(number)

    def _leaf(self, number: int) -> Iterator[tuple[bytes, slice]]:
        for key_at, size, kind, key_bytes in self._headers(number, pages.LEAF):
            at = key_at + key_bytes
            key = self._data[key_at:at]
            if kind == pages.LARGE_VALUE:
                first_page = int.from_bytes(self._data[at : at + 8], "little")
                at = first_page * self._page_bytes + pages.HEAD_BYTES
            if key and at + size <= len(self._data):
                yield key, slice(at, at + size)

    def _headers(self, number: int, kind: int) -> Iterator[tuple[int, ...]]:
        """Yield each row's key offset and header fields, if the page has the type `kind`."""
        offset = number * self._page_bytes
        with suppress(*_OUT_OF_RANGE):
            _, flags, lower, _ = pages.PAGE.unpack_from(self._data, offset)
            end = min(lower, self._page_bytes) if flags & kind else 0
            for pointer in range(pages.HEAD_BYTES, end, 2):
                (at,) = struct.unpack_from("<H", self._data, offset + pointer)
                if at + pages.ROW.size <= self._page_bytes:
                    yield (
                        offset + at + pages.ROW.size,
                        *pages.ROW.unpack_from(self._data, offset + at),
                    )
