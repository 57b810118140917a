"""Validates the page structure of an LMDB file before LMDB opens it.

LMDB has no checksums and trusts the sizes and offsets in page headers and rows. A flipped bit there
makes LMDB abort or read past the end of the file, and either kills the process. A flipped bit in
the free list makes later commits overwrite live rows. An existing file is therefore validated
before LMDB opens it, by visiting every page reachable from its newest commit:

    meta page -> main tree -> one tree per bucket -> rows -> overflow pages of large values
              -> free list tree: every other page is free, and is listed once

::

    page      number 8 | - 2 | kind 2 | lower 2 | upper 2 | row offsets, 2 each | ... | rows
    row       size 4 (or 6: child page) | kind 2 | key size 2 | key | value, or its first page
    rows      fill the page from `upper` to its end without gaps
    free row  key: the transaction that freed the pages | count 8 | pages, descending, 8 each
    tree      - 4 | flags 2 | depth 2 | branches 8 | leaves 8 | overflow 8 | rows 8 | root 8

The keys in branch pages must separate the keys below them, or a lookup could miss a row that a scan
finds.

Any single flipped bit in this structure is detected, unless it only changes a value's length within
its allocated space, or an earlier transaction number within the order of the free list. Checking a
million small rows takes about 0.15 s.

The free list and the transaction numbers are only LMDB's bookkeeping, and reads do not use the free
list. If only they are corrupt, the rows can be copied to a new file. A corrupt pointer to the root
of an earlier commit looks similar, because that commit's pages are listed as free. The commit
counter of `tables` tells the two cases apart: it must be higher than the other meta page's.

The check does not verify the contents of keys and values (`checksums` does that), and does not work
on a file in use (`page_guard` does).

Source: the data format of LMDB 0.9.
"""

import mmap
import os
from collections.abc import Callable
from struct import Struct, error, unpack_from
from typing import Final, NamedTuple

from petcd.storage.checksums import CHECKSUM_BYTES
from petcd.storage.data_size import counted_bytes
from petcd.storage.errors import BackendCorrupt, CommitsOutOfOrder

# Page header: page number, page type, start and end of free space.
PAGE: Final = Struct("<Q2xHHH")
_LARGE: Final = Struct("<Q2xHI")  # Overflow page header: page number, page type, page count.
ROW: Final = Struct("<IHH")  # Row header: value size, row type, key size.
_META: Final = Struct("<IIQQ")  # Meta page: magic, version, map address, map size.
TREE: Final = Struct("<IHHQQQQQ")
ENDS: Final = Struct("<QQ")  # last page, transaction
_NUMBER: Final = Struct("<Q")

HEAD_BYTES: Final = 16
_ROW_BYTES: Final = 8
MAGIC: Final = 0xBEEFC0DE
_VERSION: Final = 1
NO_PAGE: Final = 0xFFFF_FFFF_FFFF_FFFF
FREE_PAGES_AT: Final = HEAD_BYTES + _META.size
MAIN_AT: Final = FREE_PAGES_AT + TREE.size
ENDS_AT: Final = MAIN_AT + TREE.size
PAGE_BYTES: Final = (512, 1024, 2048, 4096, 8192, 16384, 32768)
_DEPTH_MAX: Final = 32
_CLAIMS_PER_PAUSE: Final = 32
# The meta page may record up to this many more pages than the file contains. A valid file can be
# shorter than recorded, because free pages at its end may never have been written.
_UNWRITTEN_MAX: Final = 1 << 20
# Flags of pages, rows and trees.
BRANCH: Final = 1
LEAF: Final = 2
_OVERFLOW: Final = 4
_META_PAGE: Final = 8
LARGE_VALUE: Final = 1
_SUBTREE: Final = 2
_INTEGER_KEYS: Final = 8
# The row of the main tree that counts the commits.
COMMITS_KEY: Final = b"key"
# In a file with checksums, the names of a bucket's two trees end with these suffixes.
ROWS: Final = b".rows"
MANIFEST: Final = b".manifest"


class Checked(NamedTuple):
    """The result of `check_pages`.

    Attributes:
        fault: "", or what is corrupt if that is only LMDB's bookkeeping. The file can then be read,
            but must not be written.
        data_bytes: The size of the data (see `data_size`).
    """

    fault: str
    data_bytes: int


def is_lmdb(path: str) -> bool:
    """Whether the file begins with LMDB's magic number. Raises OSError."""
    with open(path, "rb") as file:
        return file.read(HEAD_BYTES + 4)[HEAD_BYTES:] == MAGIC.to_bytes(4, "little")


def check_pages(path: str, pause: Callable[[], None] | None = None) -> Checked:
    """Validate the file's structure, and count its rows. Raises BackendCorrupt, OSError.

    No process may have the file open for writing. `pause` is called about once per millisecond.
    """
    with open(path, "rb") as file:
        try:
            pages = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
        except ValueError:
            raise BackendCorrupt(path, "the file is empty") from None
        with pages:
            walk = _Walk(path, pages, pause)
            fault = walk.run()
            return Checked(fault, walk.data_bytes)


def reorder_commits(found: CommitsOutOfOrder) -> None:
    """Make LMDB read the newest commit. The free list must then be rebuilt. Raises OSError."""
    with open(found.path, "r+b") as file:
        for page in (0, 1):
            offset = page * found.page_bytes + ENDS_AT + _NUMBER.size
            file.seek(offset)
            file.write(_NUMBER.pack(1 + found.newest_page + (page == found.newest_page)))
        file.flush()
        os.fsync(file.fileno())


def transaction_at(data: bytes | mmap.mmap, meta: int) -> int:
    """Return the transaction number in the meta page at offset `meta`."""
    number: int = ENDS.unpack_from(data, meta + ENDS_AT)[1]
    return number


def _uint16(page: bytes, at: int) -> int:
    return page[at] + 0x100 * page[at + 1]


class _Walk:
    """One pass over the pages reachable from the newest commit. `_seen` marks visited pages."""

    __slots__ = (
        "_bucket", "_checksum_bytes", "_claims", "_length", "_page_bytes", "_pages", "_path",
        "_pause", "_seen", "_subtrees", "data_bytes",
    )  # fmt: skip

    def __init__(self, path: str, pages: mmap.mmap, pause: Callable[[], None] | None) -> None:
        self._pause = pause
        self._claims = 0
        self._path = path
        self._pages = pages
        self._length = len(pages)
        self._page_bytes = 0
        self._seen = bytearray()
        # Each named tree, with the file offset of its record of the root page and the page counts.
        self._subtrees: list[tuple[bytes, int]] = []
        self._bucket = b""  # The bucket whose rows the current tree holds, if any.
        self._checksum_bytes = self.data_bytes = 0

    def run(self) -> str:
        meta = self._newest_meta()
        other = self._page_bytes - meta
        # Read these first: `database_copy` may check a file whose next commit overwrites `other`.
        own, previous = transaction_at(self._pages, meta), transaction_at(self._pages, other)
        last, _ = ENDS.unpack_from(self._pages, meta + ENDS_AT)
        if last > self._length // self._page_bytes + _UNWRITTEN_MAX:
            raise self._corrupt(meta, f"the last page number {last} is out of range")
        self._seen = bytearray(last + 1)
        self._seen[0] = self._seen[1] = 1
        self._tree(meta + MAIN_AT)
        for name, record in self._subtrees:
            self._checksum_bytes = CHECKSUM_BYTES if name.endswith(ROWS) else 0
            self._bucket = b"" if name.endswith(MANIFEST) else name.removesuffix(ROWS)
            self._tree(record)
        self._bucket = b""
        try:
            newest_key = self._free_list(meta)
        except BackendCorrupt as corruption:
            if self._commits(meta) <= self._commits(other):
                raise
            return f"the free list: {corruption.why}"
        # Each commit but the first frees the previous root.
        if own != previous + 1 or (own > 1 and newest_key != own):
            why = f"the transaction numbers {previous}, {own} and {newest_key} are corrupt"
            lead = self._commits(meta) - self._commits(other)
            if not lead:
                raise BackendCorrupt(self._path, why)
            if lead > 0 and own > previous:
                return why
            newest_page = (meta if lead > 0 else other) // self._page_bytes
            raise CommitsOutOfOrder(self._path, why, self._page_bytes, newest_page)
        # Lost pages do no harm to the rows, but LMDB would never reuse them.
        if (lost := self._seen.count(0)) and self._commits(meta) > self._commits(other):
            return f"the free list lacks {lost} unused pages"
        return ""

    def _commits(self, meta: int) -> int:
        """Return the commit counter that a meta page leads to, or -1 if none is readable."""
        offset = TREE.unpack_from(self._pages, meta + MAIN_AT)[-1] * self._page_bytes
        page = self._pages[offset : offset + self._page_bytes] if offset < self._length else b""
        try:  # The main tree has so few rows that it is a single page.
            for pointer in range(HEAD_BYTES, PAGE.unpack_from(page)[2], 2):
                row = unpack_from("<H", page, pointer)[0]
                if ROW.unpack_from(page, row) == (_NUMBER.size, 0, len(COMMITS_KEY)):
                    return int(_NUMBER.unpack_from(page, row + _ROW_BYTES + len(COMMITS_KEY))[0])
        except error:
            pass
        return -1

    def _corrupt(self, offset: int, why: str) -> BackendCorrupt:
        page = offset // self._page_bytes if self._page_bytes else 0
        return BackendCorrupt(self._path, f"page {page} is corrupt: {why}")

    def _newest_meta(self) -> int:
        """Return the offset of the meta page that LMDB will use."""
        if self._length < HEAD_BYTES + ENDS_AT + ENDS.size:
            raise self._corrupt(0, "the file ends inside its header")
        self._page_bytes = self._meta(0)
        if self._length < 2 * self._page_bytes or self._meta(self._page_bytes) != self._page_bytes:
            raise self._corrupt(self._page_bytes, "the two meta pages differ")
        newest = max(transaction_at(self._pages, 0), transaction_at(self._pages, self._page_bytes))
        return (newest & 1) * self._page_bytes

    def _meta(self, offset: int) -> int:
        """Validate a meta page's header and return the page size."""
        number, kind, _, _ = PAGE.unpack_from(self._pages, offset)
        magic, version, _, _ = _META.unpack_from(self._pages, offset + HEAD_BYTES)
        page_bytes: int = TREE.unpack_from(self._pages, offset + FREE_PAGES_AT)[0]
        if (number, kind, magic, version) != (offset and 1, _META_PAGE, MAGIC, _VERSION):
            raise self._corrupt(offset, "not an LMDB meta page")
        if page_bytes not in PAGE_BYTES:
            raise self._corrupt(offset, f"invalid page size {page_bytes}")
        return page_bytes

    # -- trees --------------------------------------------------------------------------------

    def _tree(self, record: int, free: list[int] | None = None) -> None:
        """Validate the tree whose root and page counts are stored at file offset `record`.

        Subtrees (buckets) found in its leaves are added to `_subtrees` for a later call. For the
        free list tree, pass `free` to collect the file offsets of its rows, in order.
        """
        _, flags, depth, *recorded = TREE.unpack_from(self._pages, record)
        root = recorded.pop()
        # A bucket's tree and the main tree must have no flags. The free list tree must have
        # _INTEGER_KEYS. Only its low flag byte is checked, because LMDB stores the flags of the
        # whole environment in the same field.
        wanted = 0 if free is None else flags & ~0xFF | _INTEGER_KEYS
        if flags != wanted or depth > _DEPTH_MAX or (root == NO_PAGE) != (depth == 0):
            raise self._corrupt(record, "invalid tree record")
        found = [0, 0, 0, 0]  # branches, leaves, overflow pages, rows
        # Each page, with the bounds of its keys. An empty upper bound means that there is none.
        level: list[tuple[int, bytes, bytes]] = [] if root == NO_PAGE else [(root, b"", b"")]
        while depth:
            depth -= 1
            below: list[tuple[int, bytes, bytes]] = []
            for number, low, high in level:
                if depth:
                    found[0] += 1
                    below += self._branch(number, low, high)
                else:
                    found[1] += 1
                    first, last = self._leaf(number, found, free)
                    if free is not None:  # The free list's keys are little-endian integers.
                        first, last, low, high = first[::-1], last[::-1], low[::-1], high[::-1]
                    if first < low or (high and last >= high):
                        raise self._corrupt(number * self._page_bytes, "its keys are out of order")
            level = below
        if found != recorded:
            raise self._corrupt(record, f"tree counts are {found}, but the record has {recorded}")

    def _enter(self, number: int, kind: int) -> tuple[int, tuple[int, ...], int]:
        """Validate the header of page `number`, which must have type `kind`.

        Returns the page's file offset, the offsets of its rows, and the offset at which its row
        data begins (`upper`).
        """
        offset = self._claim(number, 1)
        page_bytes = self._page_bytes
        own, has, lower, upper = PAGE.unpack_from(self._pages, offset)
        if own != number or has != kind:
            raise self._corrupt(offset, f"its header has page number {own} and type {has:#x}")
        if lower & 1 or not HEAD_BYTES < lower <= upper <= page_bytes:
            raise self._corrupt(offset, f"invalid bounds: lower {lower}, upper {upper}")
        count = (lower - HEAD_BYTES) // 2
        row_offsets = unpack_from(f"<{count}H", self._pages, offset + HEAD_BYTES)
        if len(set(row_offsets)) != count:
            raise self._corrupt(offset, "two rows have the same offset")
        return offset, row_offsets, upper

    def _claim(self, number: int, count: int) -> int:
        """Mark `count` pages as used, starting at page `number`.

        Returns the file offset of page `number`.
        """
        self._claims += 1
        if self._pause is not None and self._claims % _CLAIMS_PER_PAUSE == 0:
            self._pause()
        seen, page_bytes = self._seen, self._page_bytes
        if number + count > len(seen) or (number + count) * page_bytes > self._length:
            raise self._corrupt(number * page_bytes, "it is past the end of the file")
        for each in range(number, number + count):
            if seen[each]:
                raise self._corrupt(each * page_bytes, "it is referenced twice")
            seen[each] = 1
        return number * page_bytes

    def _key(self, row: int) -> bytes:
        """Return the key of the row at file offset `row`."""
        start = row + _ROW_BYTES
        return self._pages[start : start + ROW.unpack_from(self._pages, row)[2]]

    def _branch(self, number: int, start: bytes, end: bytes) -> list[tuple[int, bytes, bytes]]:
        """Validate a branch page, and return its child pages with the bounds of their keys."""
        offset, row_offsets, upper = self._enter(number, BRANCH)
        below: list[int] = []
        filled = 0
        last = self._page_bytes - _ROW_BYTES
        for row_at in row_offsets:
            if not upper <= row_at <= last:
                raise self._corrupt(offset, f"invalid row offset {row_at}")
            low, high, key_bytes = ROW.unpack_from(self._pages, offset + row_at)
            below.append(low | high << 32)
            filled += _ROW_BYTES + key_bytes + (key_bytes & 1)
        if filled != self._page_bytes - upper:
            raise self._corrupt(offset, f"{filled} bytes of rows do not match upper {upper}")
        bounds = [start, *[self._key(offset + row_at) for row_at in row_offsets[1:]], end]
        return [(child, bounds[n], bounds[n + 1]) for n, child in enumerate(below)]

    def _leaf(self, number: int, found: list[int], free: list[int] | None) -> tuple[bytes, bytes]:
        """Validate a leaf page, and return its first and its last key."""
        offset, row_offsets, upper = self._enter(number, LEAF)
        filled = 0
        last = self._page_bytes - _ROW_BYTES
        # The row headers are decoded by hand, which is faster than `struct` when compiled.
        page = self._pages[offset : offset + self._page_bytes]
        bucket = self._bucket
        for row_at in row_offsets:
            if not upper <= row_at <= last:
                raise self._corrupt(offset, f"invalid row offset {row_at}")
            size = _uint16(page, row_at) + 0x10000 * _uint16(page, row_at + 2)
            kind, key_bytes = _uint16(page, row_at + 4), _uint16(page, row_at + 6)
            value = offset + row_at + _ROW_BYTES + key_bytes
            if bucket:
                self.data_bytes += counted_bytes(bucket, key_bytes, size - self._checksum_bytes)
            if kind:
                size = self._special(offset, value, size, kind, found)
                if kind == _SUBTREE:
                    self._subtrees.append((self._key(offset + row_at), value))
            taken = _ROW_BYTES + key_bytes + size
            filled += taken + (taken & 1)
            if free is not None:
                free.append(offset + row_at)
        if filled != self._page_bytes - upper:
            raise self._corrupt(offset, f"{filled} bytes of rows do not match upper {upper}")
        found[3] += len(row_offsets)
        return self._key(offset + row_offsets[0]), self._key(offset + row_offsets[-1])

    def _special(self, offset: int, value: int, size: int, kind: int, found: list[int]) -> int:
        """Validate a row that refers to overflow pages or to a subtree.

        Returns the number of bytes that the reference occupies in the leaf page.
        """
        inside = _NUMBER.size if kind == LARGE_VALUE else TREE.size
        if value + inside > offset + self._page_bytes:
            raise self._corrupt(offset, "a row extends past the end of the page")
        if kind == LARGE_VALUE:
            found[2] += self._overflow(offset, _NUMBER.unpack_from(self._pages, value)[0], size)
        elif kind != _SUBTREE or size != TREE.size:
            raise self._corrupt(offset, f"invalid row of type {kind:#x} and {size} bytes")
        return inside

    def _overflow(self, offset: int, number: int, size: int) -> int:
        """Validate the overflow pages of a large value and return their count."""
        page_bytes = self._page_bytes
        if (number + 1) * page_bytes > self._length:
            raise self._corrupt(offset, f"overflow page {number} is past the end of the file")
        own, kind, count = _LARGE.unpack_from(self._pages, number * page_bytes)
        if own != number or kind != _OVERFLOW or not size <= count * page_bytes - HEAD_BYTES:
            raise self._corrupt(
                number * page_bytes, f"invalid overflow run: {size} bytes on {count} pages"
            )
        self._claim(number, count)
        return int(count)

    def _large_value(self, value: int) -> int:
        """Return the file offset of a value stored on overflow pages."""
        number: int = _NUMBER.unpack_from(self._pages, value)[0]
        return number * self._page_bytes + HEAD_BYTES

    # -- free pages ---------------------------------------------------------------------------

    def _free_list(self, meta: int) -> int:
        """Validate the free list, and return its newest transaction, or 0 if it is empty."""
        rows: list[int] = []
        self._tree(meta + FREE_PAGES_AT, rows)
        newest = 0
        for row in rows:
            size, kind, key_bytes = ROW.unpack_from(self._pages, row)
            transaction = int.from_bytes(self._key(row), "little")
            if key_bytes != _NUMBER.size or kind > LARGE_VALUE or transaction <= newest:
                raise self._corrupt(row, f"transaction {transaction} follows {newest}")
            newest, value = transaction, row + _ROW_BYTES + key_bytes
            self._free_pages(self._large_value(value) if kind else value, size)
        return newest

    def _free_pages(self, offset: int, size: int) -> None:
        """Validate the list of free pages at `offset`, which has `size` bytes."""
        seen = self._seen
        is_inside = _NUMBER.size <= size <= self._length - offset and not size % _NUMBER.size
        count: int = _NUMBER.unpack_from(self._pages, offset)[0] if is_inside else 0
        # LMDB can reserve a list and then leave it empty.
        if not is_inside or (count and _NUMBER.size * (count + 1) != size):
            raise self._corrupt(offset, f"{count} free pages do not fill {size} bytes")
        above = len(seen)
        for number in unpack_from(f"<{count}Q", self._pages, offset + _NUMBER.size):
            if number >= above or seen[number]:
                raise self._corrupt(offset, f"free page {number} is in use or out of order")
            seen[number], above = 1, number
