"""Writes a bbolt database sequentially from sorted rows, in bounded memory.

Each tree is built bottom-up. Rows fill a leaf until the next row does not fit. The leaf is then
written, and its first key and page number are added to the parent branch, which is filled and
written in the same way. Only one unfinished page per level is in memory at a time, regardless of
the row count::

    meta  meta  freelist  leaf leaf ... leaf branch  leaf leaf ...  branch  root leaf
      ^ written last, when the root and the number of pages are known

Every page is in use and the freelist is empty, as after a defragmentation. Every branch has at
least two children. The output is deterministic.

The writer does not sort rows (unsorted rows are an error), modify existing files, or sync.
"""

import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import BinaryIO, Final

from petcd.storage.bbolt.page import (
    BRANCH,
    BUCKET,
    ELEMENT_BYTES,
    FREELIST,
    IS_BUCKET,
    LEAF,
    META_PAGE,
    PAGE,
    PAGE_BYTES,
    Meta,
    Row,
)

# An output chunk is emitted once this many pages are buffered. The buffer is checked after every
# CHUNK_STEP_ROWS rows, so a chunk can be larger by the pages of that many rows.
_CHUNK_PAGES: Final = 64
CHUNK_STEP_ROWS: Final = 16
_FRONT_PAGES: Final = 2

Contents = Iterable[tuple[bytes, Iterable[Sequence[Row]]]]


class _Pages:
    """Gives each added page the next page number, and buffers the pages until they are output."""

    __slots__ = ("_parts", "_taken", "count")

    def __init__(self, count: int) -> None:
        """`count` is the number of pages already in the file, and so the first number to assign."""
        self._parts: list[bytes] = []
        self._taken = self.count = count

    def put(self, flags: int, elements: int, content: list[bytes], size: int) -> int:
        """Append a page and return its number. `size` includes the page header."""
        number = self.count
        extent = (size + PAGE_BYTES - 1) // PAGE_BYTES
        self._parts.append(PAGE.pack(number, flags, elements, extent - 1))
        self._parts += content
        self._parts.append(bytes(extent * PAGE_BYTES - size))
        self.count += extent
        return number

    @property
    def has_full_chunk(self) -> bool:
        """Whether enough pages are buffered for an output chunk."""
        return self.count - self._taken >= _CHUNK_PAGES

    def take(self) -> bytes:
        """Return and clear the buffered pages."""
        chunk = b"".join(self._parts)
        self._parts.clear()
        self._taken = self.count
        return chunk


class _Branch:
    """A branch page that is still being filled with child pages. While a B+ tree is written, each
    level above the leaves has one such page."""

    __slots__ = ("children", "size")

    def __init__(self) -> None:
        self.children: list[tuple[bytes, int]] = []
        self.size: int = PAGE.size


class _Tree:
    """Builds the B+ tree of one bucket."""

    __slots__ = ("_branches", "_flags", "_last", "_pages", "_parts", "_size")

    def __init__(self, pages: _Pages, flags: int = 0) -> None:
        self._pages = pages
        self._flags = flags
        self._parts: list[bytes] = []  # the keys and values of the unfinished leaf, alternating
        self._size: int = PAGE.size
        self._last = b""
        self._branches: list[_Branch] = []

    def add(self, rows: Iterable[Row]) -> None:
        """Append rows. Their keys must be greater than all previous keys."""
        for key, value in rows:
            if key <= self._last:
                raise ValueError(f"key {key!r} follows {self._last!r}")
            self._last = key
            need = ELEMENT_BYTES + len(key) + len(value)
            if self._size + need > PAGE_BYTES and self._parts:
                self._put_leaf()
            self._parts.append(key)
            self._parts.append(value)
            self._size += need

    def finish(self) -> int:
        """Write the unfinished pages and return the number of the root page."""
        if self._parts or not self._branches:
            self._put_leaf()
        level = 0
        while True:
            branch = self._branches[level]
            if len(branch.children) == 1 and level == len(self._branches) - 1:
                return branch.children[0][1]
            children, branch.children = branch.children, []
            self._put_branch(level, children)
            level += 1

    def _put_leaf(self) -> None:
        parts, size = self._parts, self._size
        self._parts, self._size = [], PAGE.size
        count = len(parts) // 2
        offset = count * ELEMENT_BYTES
        fields = [self._flags] * (4 * count)  # per element: flags, offset, key bytes, value bytes
        for row in range(count):
            key_bytes, value_bytes = len(parts[2 * row]), len(parts[2 * row + 1])
            fields[4 * row + 1] = offset
            fields[4 * row + 2] = key_bytes
            fields[4 * row + 3] = value_bytes
            offset += key_bytes + value_bytes - ELEMENT_BYTES
        head = struct.pack(f"<{4 * count}I", *fields)
        page = self._pages.put(LEAF, count, [head, *parts], size)
        self._add_child(0, parts[0] if parts else b"", page)

    def _add_child(self, level: int, key: bytes, page: int) -> None:
        if level == len(self._branches):
            self._branches.append(_Branch())
        branch = self._branches[level]
        need = ELEMENT_BYTES + len(key)
        if branch.size + need > PAGE_BYTES and len(branch.children) > 2:
            # This branch page is full, so the new child starts the next branch page. Move this
            # page's last child there too: every branch page needs at least two children, and the
            # new child may be the last one.
            children, branch.children = branch.children[:-1], branch.children[-1:]
            branch.size = PAGE.size + ELEMENT_BYTES + len(branch.children[0][0])
            self._put_branch(level, children)
        branch.children.append((key, page))
        branch.size += need

    def _put_branch(self, level: int, children: list[tuple[bytes, int]]) -> None:
        offset = len(children) * ELEMENT_BYTES
        head: list[bytes] = []
        for key, page in children:
            head.append(struct.pack("<IIQ", offset, len(key), page))
            offset += len(key) - ELEMENT_BYTES
        content = b"".join(head) + b"".join([key for key, _ in children])
        page = self._pages.put(BRANCH, len(children), [content], PAGE.size + len(content))
        self._add_child(level + 1, children[0][0], page)


class BoltChunks:
    """A bbolt database as a sequence of byte chunks, without the two leading meta pages.

    `buckets` yields (name, chunks of rows). The buckets must be sorted by name, and each bucket's
    rows by key. Iterate over this object only once. After the last chunk, `front` holds the two
    meta pages and `size_bytes` the size of the whole file.
    """

    __slots__ = ("_buckets", "front", "size_bytes")

    def __init__(self, buckets: Contents) -> None:
        self._buckets = buckets
        self.front = b""
        self.size_bytes = 0

    def __iter__(self) -> Iterator[bytes]:
        """Yield the file's bytes in chunks.

        Raises ValueError for unsorted input. Errors raised while iterating `buckets` propagate.
        """
        pages = _Pages(_FRONT_PAGES)
        freelist = pages.put(FREELIST, 0, [], PAGE.size)
        root = _Tree(pages, IS_BUCKET)
        for name, chunks in self._buckets:
            bucket = _Tree(pages)
            for rows in chunks:
                for start in range(0, len(rows), CHUNK_STEP_ROWS):
                    bucket.add(rows[start : start + CHUNK_STEP_ROWS])
                    if pages.has_full_chunk:
                        yield pages.take()
            root.add([(name, BUCKET.pack(bucket.finish(), 0))])
        root_page = root.finish()
        yield pages.take()
        self.size_bytes = pages.count * PAGE_BYTES
        self.front = _front(root_page, freelist, pages.count)


def _front(root_page: int, freelist: int, pages: int) -> bytes:
    """Encode the two meta pages."""
    front = b""
    for number in range(_FRONT_PAGES):
        meta = Meta(PAGE_BYTES, root_page, freelist, pages, number).encode()
        front += (PAGE.pack(number, META_PAGE, 0, 0) + meta).ljust(PAGE_BYTES, b"\0")
    return front


def write_bolt(
    file: BinaryIO,
    buckets: Contents,
    expect: Callable[[int], None] = lambda chunk_bytes: None,
) -> int:
    """Write a bbolt database to the empty `file` and return its size in bytes.

    `buckets` yields (name, chunks of rows). The buckets must be sorted by name, and each bucket's
    rows by key. Before each write to `file`, `expect` is called with the number of bytes to be
    written, and may raise to abort. Raises ValueError for unsorted input, and any error from
    writing to `file`.
    """
    output = BoltChunks(buckets)
    file.seek(_FRONT_PAGES * PAGE_BYTES)
    for chunk in output:
        expect(len(chunk))
        file.write(chunk)
    file.seek(0)
    file.write(output.front)
    file.flush()
    return output.size_bytes
