"""WAL segments: naming them, selecting which to read, and iterating over their records.

A segment is named ``<sequence, 16 hex>-<first index, 16 hex>.wal``. Sequence numbers are
consecutive. A segment contains the entries from its first index up to the next segment's first
index. Other files in the directory are not segments: ``*.tmp`` is a segment in preparation, and
``*.broken`` is a copy left by etcd's WAL repair.

Iteration stops at the end of the file, at a frame (a record's length prefix) of zeros, or at the
first invalid record. It reports where and why it stopped, and the ``wal.tail`` module decides
whether that is corruption.

etcd has padded records to 8 bytes since 3.0. After an upgrade, etcd appended padded records to a
segment that began with unpadded ones. Unpadded records are therefore accepted, but only before the
segment's first padded record.

Source: etcd's naming and framing.
"""

import itertools
import re
import struct
from collections.abc import Iterator
from typing import Final

from google_crc32c import extend

from petcd.storage.errors import WalNotFound
from petcd.storage.files import Files
from petcd.storage.wal.record import (
    CRC,
    FRAME_BYTES,
    RECORD_BYTES_MAX,
    SIZE_MASK,
)
from petcd.wire.fast.hot import DecodeError, parse_wal_record

_NAME: Final = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.wal")
# Maps the top byte of a frame (a record's 8-byte length prefix) to the number of padding bytes
# after the record.
_PADDING_OF: Final = {0: 0, **{0x80 | padding: padding for padding in range(1, 8)}}
_BLOCK_BYTES: Final = 1 << 16
_ZEROS: Final = bytes(_BLOCK_BYTES)
_frame_at: Final = struct.Struct("<Q").unpack_from


class Segment:
    """A segment's sequence number, first index and file name.

    Attributes:
        synced: The length and CRC-32C of the bytes that are on disk and never change again. The
            length is 0 if this process has not read the segment, or no start will read it.
    """

    __slots__ = ("index", "name", "sequence", "synced")

    def __init__(self, sequence: int, index: int) -> None:
        self.sequence = sequence
        self.index = index
        self.name = f"{sequence:016x}-{index:016x}.wal"
        self.synced = (0, 0)

    def __repr__(self) -> str:
        return f"Segment({self.name})"


def list_segments(files: Files, directory: str) -> list[Segment]:
    """Return all segments in the directory, oldest first."""
    found = [_NAME.fullmatch(name) for name in files.names(directory)]
    return sorted(
        (Segment(int(match[1], 16), int(match[2], 16)) for match in found if match),
        key=lambda segment: segment.sequence,
    )


def select_segments(segments: list[Segment], index: int, directory: str) -> list[Segment]:
    """Return the segments that must be read to get all entries after `index`.

    The result starts with the last segment whose first index is at most `index`. Raises WalNotFound
    if there is no such segment or a later segment is missing. Gaps among the older segments, which
    are not returned, are ignored, because purging can leave such gaps.
    """
    for position in range(len(segments) - 1, -1, -1):
        if segments[position].index <= index:
            break
    else:
        raise WalNotFound(directory, f"no segment contains index {index}")
    chosen = segments[position:]
    for before, after in itertools.pairwise(chosen):
        if after.sequence != before.sequence + 1:
            raise WalNotFound(directory, f"no segment between {before.name} and {after.name}")
    return chosen


def frame_at(data: bytes, offset: int) -> tuple[int, int]:
    """Return (record size, padding) of the frame at `offset`. Invalid padding gives -1."""
    (frame,) = _frame_at(data, offset)
    return frame & SIZE_MASK, _PADDING_OF.get(frame >> 56, -1)


def frame_is_sound(size: int, padding: int) -> bool:
    """Return whether etcd 3.0 or later, or petcd, could have written this frame."""
    return 0 < size <= RECORD_BYTES_MAX and padding >= 0 and (size + padding) & 7 == 0


def frame_is_valid_unpadded(size: int, padding: int) -> bool:
    """Return whether etcd before 3.0, which did not pad records, could have written this frame."""
    return 0 < size <= RECORD_BYTES_MAX and padding == 0


def content_end(data: bytes | bytearray) -> int:
    """Return the offset after the last non-zero byte.

    Most of a segment may be preallocated zeros, and comparing blocks is ten times faster than
    scanning bytes.
    """
    end = len(data)
    while data.endswith(_ZEROS, 0, end):
        end -= _BLOCK_BYTES
    start = max(0, end - _BLOCK_BYTES)
    return start + len(data[start:end].rstrip(b"\0"))


class SegmentWalk:
    """Iterates over the records of one segment, whose whole contents are in `data`.

    `crc` is the running CRC at the end of the previous segment. If it is None, the segment's own
    CRC record is trusted. After iteration:

        end: The offset after the last valid record.
        crc: The running CRC at `end`.
        fault: Why iteration stopped early, or "" at a zero frame or the end of the data.
        is_unpadded: Whether only etcd before 3.0 has written to the segment.
    """

    __slots__ = ("crc", "data", "end", "fault", "is_unpadded")

    def __init__(self, data: bytes, crc: int | None) -> None:
        self.data = data
        self.crc = crc
        self.end = 0
        self.fault = ""
        self.is_unpadded = False

    def records(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield (offset, type, data) for each valid record, except the leading CRC record."""
        data, limit, pos = self.data, len(self.data), 0
        crc, padded = -1, False
        while pos + FRAME_BYTES <= limit:
            size, padding = frame_at(data, pos)
            if not size and not padding:
                return  # Preallocated space.
            start = pos + FRAME_BYTES
            stop = start + size
            if padding:
                padded, self.is_unpadded = True, False
            if not frame_is_sound(size, padding) and (
                padded or not frame_is_valid_unpadded(size, padding)
            ):
                self.fault = f"invalid frame: size {size}, padding {padding}"
                return
            if stop + padding > limit:
                self.fault = f"the record's {size} bytes extend past the end of the file"
                return
            try:
                kind, stated, body = parse_wal_record(data[start:stop])
            except DecodeError as error:
                self.fault = f"not a record: {error}"
                return
            if crc < 0:
                self.fault = self._chain_fault(kind, stated)
                if self.fault:
                    return
                crc = stated
            else:
                crc = extend(crc, body)
                if crc != stated:
                    self.fault = f"crc is {crc:08x}, the record states {stated:08x}"
                    return
            self.end, self.crc = stop + padding, crc
            if size + padding & 7:
                self.is_unpadded = True
            if pos:
                yield pos, kind, body
            pos = self.end
        if any(data[pos:limit]):
            self.fault = "the file ends inside a frame"

    def _chain_fault(self, kind: int, stated: int) -> str:
        """Return what is wrong with the segment's first record, or "" if it is valid."""
        if kind != CRC:
            return "the segment does not start with a crc"
        if self.crc is not None and stated != self.crc:
            return f"crc record states {stated:08x}, the chain is {self.crc:08x}"
        return ""
