"""Distinguishes a torn write from corruption at the end of the last WAL segment.

The WAL is written in batches, and each batch is synced before the next is written. After a power
loss, any subset of the last, unsynced batch's sectors may be on disk. A sector that was not written
still holds zeros, because segments are preallocated with zeros and a torn tail is removed before
anything is written after it. The WAL can therefore end in three ways:

* Zeros or the end of the file follow the last valid record. This is a clean end.
* A record has an all-zero sector, extends past the end of the file, or stops midway with only zeros
  after it. This is a **torn tail**. It was never acknowledged and is truncated.
* Anything else is **corruption** of data that was written, and the WAL is rejected.

If the disk lost a whole sector of synced records, the rules above would mistake that for a torn
tail. This module therefore searches the data after the seemingly torn record for consecutive
records with matching running CRCs: an entry, the hard state that ends the entry's batch, and one
more record. The third record belongs to a later batch, so it can only have been written after
everything before it was synced. If such records exist, the seemingly torn record was synced too, so
the fault is corruption.

The caller truncates a torn tail. In segments before the last, any invalid record is corruption,
because a segment is synced before its successor is renamed into place.

Source: the rules for a clean end and a torn tail are etcd's, with 512-byte sectors. The search for
later records is petcd's addition.
"""

import re
from typing import Final

from google_crc32c import extend

from petcd.storage.wal.record import CRC, ENTRY, FRAME_BYTES, STATE
from petcd.storage.wal.segment import frame_at, frame_is_sound, frame_is_valid_unpadded
from petcd.wire.fast.hot import DecodeError, parse_wal_record

SECTOR_BYTES: Final = 512
# Maximum size of a record's type, CRC and data length fields: 2 + 6 + 6 bytes.
_HEAD_BYTES: Final = 14

_RECORD_START: Final = re.compile(rb"\x08[\x01-\x05]\x10")


def corruption_at(
    data: bytes, end: int, content: int, fault: str, *, is_unpadded: bool = False
) -> str:
    """Decide whether the data after the last valid record of a segment is corrupt.

    Returns the reason if it is. Returns "" for a clean end or a torn write, in which case the WAL
    can be truncated at `end`.

    `end` is the offset after the last valid record, and `content` is the offset after the last
    non-zero byte. `fault` and `is_unpadded` are the attributes of the `SegmentWalk` that read the
    segment.
    """
    if content <= end:
        return ""
    if fault and not _is_torn(data, end, content, is_unpadded):
        return fault
    proof = _proof_of_sync(data, end, is_unpadded)
    if proof:
        why = fault or "zeros instead of a record"
        return f"{why}; valid records follow at offset {proof}"
    return ""


def _is_torn(data: bytes, offset: int, content: int, is_unpadded: bool) -> bool:
    """Return whether the record at `offset` looks partly written. Only zeros follow `content`."""
    start = offset + FRAME_BYTES
    if content <= start:
        return True
    size, padding = frame_at(data, offset)
    if not _is_sound(size, padding, is_unpadded):
        return False
    stop = start + size
    border = min(stop, start - start % SECTOR_BYTES + SECTOR_BYTES)
    if not any(data[start:border]):
        return True
    # Find `arrived`, the offset up to which the record's bytes can be trusted. The record's first
    # sector reached the disk, because the record has non-zero bytes in it. Assume that the next
    # sector reached the disk too, unless it is all zeros.
    arrived = content if any(data[border : border + SECTOR_BYTES]) else border
    if not _may_start_record(data[start : min(arrived, content, start + _HEAD_BYTES)], size):
        return False
    return stop + padding > len(data) or content < stop or _has_zero_sector(data, start, stop)


def _is_sound(size: int, padding: int, is_unpadded: bool) -> bool:
    return frame_is_sound(size, padding) or (is_unpadded and frame_is_valid_unpadded(size, padding))


def _has_zero_sector(data: bytes, start: int, stop: int) -> bool:
    """Return whether some disk sector holds only zeros of the record `data[start:stop]`.

    Only the part of each sector that belongs to the record is examined.
    """
    while start < stop:
        border = min(stop, start - start % SECTOR_BYTES + SECTOR_BYTES)
        if not any(data[start:border]):
            return True
        start = border
    return False


def _may_start_record(head: bytes, size: int) -> bool:
    """Return whether `head`, the first bytes of a record, can begin a record of `size` bytes.

    `size` comes from the frame (the record's length prefix). If the data length field in `head`
    contradicts `size`, the frame is corrupt. If the two agree, the record may merely be truncated.
    """
    if head[:1] != b"\x08" or head[2:3] not in (b"\x10", b""):
        return False
    pos = _varint_end(head, 3)
    if pos >= len(head):
        return True
    after = _varint_end(head, pos + 1)
    if head[pos] != 0x1A or after > len(head):
        return head[pos] == 0x1A
    inner = 0
    for place in range(after - 1, pos, -1):
        inner = inner << 7 | head[place] & 127
    return after + inner == size


def _varint_end(head: bytes, pos: int) -> int:
    """Return the position after the varint that starts at `head[pos]`.

    If the varint is incomplete, the result is greater than `len(head)`.
    """
    while pos < len(head) and head[pos] >= 128:
        pos += 1
    return pos + 1


def _proof_of_sync(data: bytes, end: int, is_unpadded: bool) -> int:
    """Return the offset of a record that proves that offset `end` was synced, or 0 if none does.

    As long as the frames (length prefixes) are intact, the search follows them from record to
    record, so a client's value cannot be mistaken for WAL records. After the first invalid frame
    the record boundaries are unknown, so the search scans for bytes that look like the start of a
    record.
    """
    while pos := _record_end(data, end, is_unpadded):
        if pos + FRAME_BYTES > len(data):
            return 0
        proof, walked = _follow_chain(data, pos, is_unpadded)
        while walked and not proof:
            pos = walked
            proof, walked = _follow_chain(data, pos, is_unpadded)
        if proof:
            return proof
        end = pos
    pos = end + 8
    while True:
        match = _RECORD_START.search(data, pos + FRAME_BYTES)
        if match is None:
            return 0
        pos = match.start() - FRAME_BYTES
        if is_unpadded or (pos - end) % 8 == 0:  # etcd before 3.0 did not align records.
            proof, walked = _follow_chain(data, pos, is_unpadded)
            if proof:
                return proof
            pos = max(pos, walked - 1)
        pos += 1


def _record_end(data: bytes, pos: int, is_unpadded: bool) -> int:
    """Return the offset after the record whose frame is at `pos`, or 0 for an invalid frame."""
    if pos + FRAME_BYTES > len(data):
        return 0
    size, padding = frame_at(data, pos)
    is_sound = _is_sound(size, padding, is_unpadded)
    return pos + FRAME_BYTES + size + padding if is_sound else 0


def _follow_chain(data: bytes, pos: int, is_unpadded: bool) -> tuple[int, int]:
    """Verify consecutive records from `pos` by their running CRC.

    The running CRC before the first record is unknown, so the first record counts as valid only if
    the second record's CRC follows from the first record's CRC.

    Returns two offsets. The first is the start of a valid record that follows an entry and a hard
    state, and so proves that they were synced, or 0 if there is no such record. The second is the
    offset that the verification reached.
    """
    crc, before, walked = -1, 0, 0
    entry_seen = state_seen = False
    while pos + FRAME_BYTES <= len(data):
        size, padding = frame_at(data, pos)
        start = pos + FRAME_BYTES
        stop = start + size
        if not _is_sound(size, padding, is_unpadded) or stop + padding > len(data):
            break
        try:
            kind, stated, body = parse_wal_record(data[start:stop])
        except DecodeError:
            break
        if crc >= 0:
            if kind == CRC or extend(crc, body) != stated:
                break
            if state_seen:
                return pos, pos
            entry_seen = entry_seen or ENTRY in (before, kind)
            state_seen = entry_seen and kind == STATE
            walked = stop + padding
        crc, before = stated, kind
        pos = stop + padding
    return 0, walked
