"""The bbolt page layout, shared by the reader and the writer.

::

    page 0, 1   two meta pages; the valid one with the higher transaction ID is current
    page 2 ..   freelist, branch and leaf pages in any order

    page:     id 8 | flags 2 | count 2 | overflow 4 | elements | keys and values
    branch:   offset 4, key bytes 4, child page 8                      one element per row
    leaf:     flags 4, offset 4, key bytes 4, value bytes 4            one element per row
    bucket:   root page 8, sequence 8          the value of a leaf row that is a bucket; root 0
                                               means that an inline page follows
    meta:     magic 4, version 4, page bytes 4, flags 4, root page 8, sequence 8, freelist page 8,
              page count 8, transaction ID 8, checksum 8 (FNV-1a of the preceding fields)

Sizes are in bytes and all numbers are little endian. An offset is relative to the start of its
element. If the rows do not fit, the page continues over `overflow` more pages.

Source: bbolt's file format, version 2.
"""

from struct import Struct
from typing import Final, NamedTuple

from petcd.storage.errors import StorageError

PAGE_BYTES: Final = 4096  # The page size that petcd writes. Other writers may differ.
PAGE: Final = Struct("<QHHI")
META: Final = Struct("<IIIIQQQQQ")
CHECKSUM: Final = Struct("<Q")
BUCKET: Final = Struct("<QQ")
ELEMENT_BYTES: Final = 16  # The size of both branch and leaf elements.

BRANCH: Final = 0x01
LEAF: Final = 0x02
META_PAGE: Final = 0x04
FREELIST: Final = 0x10
IS_BUCKET: Final = 0x01  # Set in a leaf element's flags if the element's value is a bucket.

MAGIC: Final = 0xED0CDAED
VERSION: Final = 2
# The magic number of LMDB files, which is at the same file offset as bbolt's magic number.
LMDB_MAGIC: Final = 0xBEEFC0DE
# In a meta page, this freelist page number means that the file stores no freelist. Every page that
# belongs to no tree is then free.
NO_FREELIST: Final = (1 << 64) - 1

Row = tuple[bytes, bytes]


class BoltCorrupt(StorageError):
    """The file at `path` is not a valid bbolt database. `why` names the page, if known."""

    def __init__(self, path: str, why: str) -> None:
        super().__init__(f"{path}: {why}")
        self.path = path
        self.why = why


class Meta(NamedTuple):
    """One of the two meta pages; `pages` is the number of pages in the file."""

    page_bytes: int
    root: int
    freelist: int
    pages: int
    transaction: int

    def encode(self) -> bytes:
        """Encode this meta page, without the page header."""
        fields = (self.page_bytes, 0, self.root, 0, self.freelist, self.pages, self.transaction)
        data = META.pack(MAGIC, VERSION, *fields)
        return data + CHECKSUM.pack(fnv64a(data))

    @classmethod
    def decode(cls, data: bytes) -> Meta:
        """Decode a meta page from the bytes after its page header. Raises ValueError."""
        if len(data) < META.size + CHECKSUM.size:
            raise ValueError("file too short")
        magic, version, page_bytes, _, root, _, freelist, pages, transaction = META.unpack_from(
            data
        )
        if magic == LMDB_MAGIC:
            raise ValueError("invalid database: this is petcd's member/snap/db, not a snapshot")
        if magic != MAGIC:
            raise ValueError("invalid database")
        if version != VERSION:
            raise ValueError("version mismatch")
        (checksum,) = CHECKSUM.unpack_from(data, META.size)
        if checksum and checksum != fnv64a(data[: META.size]):
            raise ValueError("checksum error")
        return cls(page_bytes, root, freelist, pages, transaction)


def fnv64a(data: bytes) -> int:
    """Return the 64-bit FNV-1a hash of `data`."""
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return value
