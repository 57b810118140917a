"""Reads a bbolt database, treating the file as untrusted input.

Every number is validated before use, a tree traversal may visit each page only once, rows must not
overlap, and keys must ascend. Any file is therefore either read or rejected with BoltCorrupt, in
time and memory bounded by its size. Bytes that bbolt itself ignores are not validated.

Pages are read rather than memory-mapped, so a file that shrinks concurrently causes an error
instead of crashing the process.

The reader does not write or repair files, does not support nested buckets (etcd has none), and does
not wait for another process that has the file open.
"""

import os
import re
import struct
from collections.abc import Iterator
from types import TracebackType
from typing import Final

from petcd.base import steps
from petcd.base.buckets import CHUNK_ROWS
from petcd.storage.bbolt.page import (
    BRANCH,
    BUCKET,
    CHECKSUM,
    ELEMENT_BYTES,
    FREELIST,
    IS_BUCKET,
    LEAF,
    META,
    NO_FREELIST,
    PAGE,
    BoltCorrupt,
    Meta,
    Row,
)

# bbolt uses the system's page size, so the reader accepts every size that systems use.
_PAGE_SIZES: Final = tuple(1 << shift for shift in range(10, 17))
# If a freelist page's 16-bit count has this value, the real number of free pages is stored in the
# first 8 bytes after the page header.
_COUNT_BEYOND: Final = 0xFFFF
_META_BYTES: Final = META.size + CHECKSUM.size
_NOT_A_BUCKET: Final = "the root contains a value that is not a bucket"
_NESTED_BUCKET: Final = "nested buckets are not supported"


class _Walk:
    """The state of one tree traversal.

    `visited` marks the pages seen so far, to detect a page that is referenced twice. `last` is the
    previous key, to check that keys ascend.
    """

    __slots__ = ("last", "visited")

    def __init__(self, pages: int) -> None:
        self.visited = bytearray(pages)
        self.last = b""


class BoltFile:
    """An open bbolt database. `size` is the total size of its pages in bytes.

    Raises BoltCorrupt, OSError.
    """

    __slots__ = ("_checked", "_fd", "_meta", "_roots", "path", "size")

    def __init__(self, path: str) -> None:
        self.path = path
        self._checked = bytearray()
        self._fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            length = os.fstat(self._fd).st_size
            self._meta = self._read_meta()
            self.size = self._meta.pages * self._meta.page_bytes
            if self.size > length:
                raise BoltCorrupt(path, f"file is truncated: {length} of {self.size} bytes")
            self._roots = dict(self._buckets())
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> BoltFile:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    @property
    def names(self) -> list[bytes]:
        """The bucket names, sorted."""
        return list(self._roots)

    def scan_chunks(self, bucket: bytes) -> Iterator[list[Row]]:
        """Yield a bucket's rows in key order, one leaf at a time. A missing bucket has no rows.

        Raises BoltCorrupt, possibly after yielding some rows.
        """
        value = self._roots.get(bucket)
        if value is not None:
            yield from self._bucket_rows(value, _Walk(self._meta.pages))

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        """Look up a key with a linear scan, for small buckets only. Raises BoltCorrupt."""
        for rows in self.scan_chunks(bucket):
            for found, value in rows:
                if found == key:
                    return value
        return None

    def check(self) -> None:
        """Verify that every page is free or belongs to exactly one bucket. Raises BoltCorrupt."""
        for _ in self.checked_buckets():
            pass

    def checked_buckets(self) -> Iterator[tuple[bytes, Iterator[list[Row]]]]:
        """Yield each bucket's name and leaves, and do the work of `check` in the same pass.

        The file is valid only once the iteration has ended without BoltCorrupt. Leaves that the
        caller has not read when it asks for the next bucket are verified and skipped.
        """
        walk = _Walk(self._meta.pages)
        walk.visited[:2] = b"\1\1"
        self._checked = walk.visited
        free = self._free_pages(walk)
        for _leaf in self._leaves(self._meta.root, walk):
            pass
        for name, value in self._roots.items():
            walk.last = b""
            leaves = self._bucket_rows(value, walk)
            yield name, leaves
            for _rows in leaves:
                pass
        if free is None:
            return
        for number in free:
            if not 2 <= number < self._meta.pages or walk.visited[number]:
                raise self._corrupt(number, "free and in use, or freed twice")
            walk.visited[number] = 1
        lost = walk.visited.find(0)
        if lost >= 0:
            raise self._corrupt(lost, "unreachable unfreed")

    def take_checked_ranges(self) -> list[tuple[int, int]]:
        """Return the (offset, length) of what `checked_buckets` has read since the last call."""
        pages, page_bytes = self._checked, self._meta.page_bytes
        spans = [match.span() for match in re.finditer(b"\1+", pages)]
        for first, end in spans:
            pages[first:end] = b"\2" * (end - first)
        return [(first * page_bytes, (end - first) * page_bytes) for first, end in spans]

    def close(self) -> None:
        """Close the file. Idempotent."""
        if self._fd >= 0:
            fd, self._fd = self._fd, -1
            os.close(fd)

    # -- meta pages --------------------------------------------------------------------------------

    def _read_meta(self) -> Meta:
        """Return the newest valid meta page.

        The second meta page's offset depends on the page size, so every possible size is tried.
        """
        found: list[Meta] = []
        why = ""
        for offset in (0, *_PAGE_SIZES):
            start = offset + PAGE.size
            try:
                meta = Meta.decode(os.pread(self._fd, _META_BYTES, start))
            except ValueError as error:
                why = why or str(error)
                continue
            if meta.page_bytes in _PAGE_SIZES and offset in (0, meta.page_bytes):
                found.append(meta)
            else:
                why = why or f"invalid page size {meta.page_bytes}"
        if not found:
            raise BoltCorrupt(self.path, why)
        return max(found, key=lambda meta: meta.transaction)

    def _free_pages(self, walk: _Walk) -> list[int] | None:
        """Return the free page numbers, or None if the file has no freelist.

        Marks the freelist's own pages as visited in `walk`.
        """
        number = self._meta.freelist
        if number == NO_FREELIST:
            return None
        flags, count, page = self._page(number, walk)
        if flags != FREELIST:
            raise self._corrupt(number, f"flags {flags:#x} on the freelist")
        start = PAGE.size
        if count == _COUNT_BEYOND:
            (count,) = struct.unpack_from("<Q", page, start)
            start += 8
        if start + 8 * count > len(page):
            raise self._corrupt(number, f"{count} free pages in {len(page)} bytes")
        return list(struct.unpack_from(f"<{count}Q", page, start))

    # -- trees ------------------------------------------------------------------------------------

    def _buckets(self) -> Iterator[Row]:
        walk = _Walk(self._meta.pages)
        for number, page, elements in self._leaves(self._meta.root, walk):
            for name, value in self._leaf_rows(number, page, elements, walk, IS_BUCKET):
                if len(value) < BUCKET.size:
                    raise self._corrupt(number, f"a bucket header of {len(value)} bytes")
                yield name, value

    def _bucket_rows(self, value: bytes, walk: _Walk) -> Iterator[list[Row]]:
        root, _ = BUCKET.unpack_from(value)
        if root:
            for number, page, elements in self._leaves(root, walk):
                yield self._leaf_rows(number, page, elements, walk, 0)
            return
        inline = value[BUCKET.size :]
        if len(inline) < PAGE.size:
            raise self._corrupt(0, f"an inline bucket of {len(inline)} bytes")
        _, flags, count, _ = PAGE.unpack_from(inline)
        if flags != LEAF:
            raise self._corrupt(0, f"flags {flags:#x} in an inline bucket")
        yield self._leaf_rows(0, inline, self._elements(0, inline, count), walk, 0)

    def _leaves(self, root: int, walk: _Walk) -> Iterator[tuple[int, bytes, tuple[int, ...]]]:
        """Yield (page number, bytes, elements) for each leaf under `root`, in key order."""
        ahead = [root]
        while ahead:
            number = ahead.pop()
            flags, count, page = self._page(number, walk)
            elements = self._elements(number, page, count)
            if flags == LEAF:
                yield number, page, elements
            elif flags == BRANCH and count:
                low, high = elements[2::4], elements[3::4]
                ahead += [below | above << 32 for below, above in zip(low, high, strict=True)][::-1]
            else:
                raise self._corrupt(number, f"flags {flags:#x}, {count} rows")

    def _page(self, number: int, walk: _Walk) -> tuple[int, int, bytes]:
        """Read page `number` and its overflow pages, and mark them as visited in `walk`.

        Returns the page's flags, its element count, and the bytes of all those pages.
        """
        pages, page_bytes = self._meta.pages, self._meta.page_bytes
        if not 2 <= number < pages:
            raise self._corrupt(number, f"out of bounds: {pages}")
        page = self._read(number, page_bytes)
        found, flags, count, overflow = PAGE.unpack_from(page)
        end = number + overflow + 1
        if found != number or end > pages:
            raise self._corrupt(number, f"number {found}, {overflow} overflow pages")
        if walk.visited.count(0, number, end) < end - number:
            raise self._corrupt(number, "multiple references")
        walk.visited[number:end] = b"\1" * (end - number)
        return flags, count, self._read(number, (end - number) * page_bytes) if overflow else page

    def _read(self, number: int, length: int) -> bytes:
        page = os.pread(self._fd, length, number * self._meta.page_bytes)
        if len(page) != length:
            raise self._corrupt(number, "truncated")
        return page

    def _elements(self, number: int, page: bytes, count: int) -> tuple[int, ...]:
        if PAGE.size + count * ELEMENT_BYTES > len(page):
            raise self._corrupt(number, f"{count} rows in {len(page)} bytes")
        return struct.unpack_from(f"<{4 * count}I", page, PAGE.size)

    def _leaf_rows(
        self, number: int, page: bytes, elements: tuple[int, ...], walk: _Walk, bucket_flag: int
    ) -> list[Row]:
        """Return the rows of a leaf. `bucket_flag` is IS_BUCKET in the root, and 0 in a bucket."""
        rows: list[Row] = []
        at: int = PAGE.size
        end, length, last = at, len(page), walk.last
        for field in range(0, len(elements), 4):
            start, before = at + elements[field + 1], end
            middle = start + elements[field + 2]
            end = middle + elements[field + 3]
            if start < before or end > length:
                raise self._corrupt(number, f"a row from {start} to {end} of {length} bytes")
            key = page[start:middle]
            if key <= last:
                raise self._corrupt(number, f"key {key!r} follows {last!r}")
            last = key
            if elements[field] & IS_BUCKET != bucket_flag:
                raise self._corrupt(number, _NOT_A_BUCKET if bucket_flag else _NESTED_BUCKET)
            rows.append((key, page[middle:end]))
            at += ELEMENT_BYTES
        walk.last = last
        return rows

    def _corrupt(self, number: int, why: str) -> BoltCorrupt:
        return BoltCorrupt(self.path, f"page {number}: {why}")


def merge_leaves(
    file: BoltFile, bucket: bytes, leaves: Iterator[list[Row]], key_bytes_max: int
) -> Iterator[list[Row]]:
    """Combine the rows of consecutive leaves into chunks of about CHUNK_ROWS or STEP_BYTES.

    Raises BoltCorrupt for a key longer than `key_bytes_max`, unless that limit is 0.
    """
    chunk: list[Row] = []
    size = 0
    for rows in leaves:
        for key, value in rows:
            if len(key) > key_bytes_max > 0:
                raise BoltCorrupt(file.path, f"a key of {len(key)} bytes in {bucket.decode()}")
            size += len(value)
        chunk += rows
        if len(chunk) >= CHUNK_ROWS or size >= steps.STEP_BYTES:
            yield chunk
            chunk, size = [], 0
    if chunk:
        yield chunk
