"""Computes entry sizes. The encoded size counts toward the limits on append messages and on entries
being applied. The payload size is the length of the entry's data.

Sizes are computed only when there is a limit; nothing is summed if the limit is `NO_LIMIT`. With a
limit, `limit_size` first checks a cheap upper bound (payload plus the maximum overhead), and
computes exact sizes only if that bound exceeds the limit.
"""

from __future__ import annotations

from typing import Final

from petcd.core.raft.kinds import NO_LIMIT
from petcd.core.raft.types import Entry

_OVERHEAD_BYTES_MAX: Final = 35
"""The most bytes that encoding adds to an entry's payload: two for the type, and eleven each for
the term, the index and the data length."""


def _varint_size(number: int) -> int:
    return (number.bit_length() + 6) // 7 if number else 1


def entry_size(entry: Entry) -> int:
    """Return the size of an entry's protobuf encoding, which omits type 0 and empty data."""
    size = 2 + _varint_size(entry.term) + _varint_size(entry.index)
    if entry.type:
        size += 2
    length = len(entry.data)
    if length:
        size += 1 + _varint_size(length) + length
    return size


def entries_size(entries: list[Entry]) -> int:
    """Return the total encoded size of the entries."""
    total = head = 0
    term = high = -1
    for entry in entries:
        length = len(entry.data)
        if entry.type or not 0 < length < 16384:
            total += entry_size(entry)
            continue
        if entry.term != term or entry.index >> 7 != high:  # Otherwise reuse `head`.
            term, high = entry.term, entry.index >> 7
            head = 4 + _varint_size(term) + _varint_size(entry.index)
        total += head + length + (length > 127)
    return total


def payloads_size(entries: list[Entry]) -> int:
    """Return the total size of the entries' payloads."""
    return sum([len(entry.data) for entry in entries])


def limit_size(entries: list[Entry], max_size: int) -> list[Entry]:
    """Return the longest prefix of `entries` whose encoded size is at most `max_size` bytes. The
    first entry is always included, even if it is larger."""
    if max_size >= NO_LIMIT or len(entries) <= 1:
        return entries
    if payloads_size(entries) + _OVERHEAD_BYTES_MAX * len(entries) <= max_size:
        return entries
    size = 0
    for count, entry in enumerate(entries):
        size += entry_size(entry)
        if size > max_size and count:
            return entries[:count]
    return entries
