"""Stores keys longer than LMDB's 511-byte limit. User and role names can be that long.

All rows whose keys share the first 511 bytes are packed into one stored row with that prefix as its
key, which preserves key order::

    511 bytes -> 0 | (length of the rest of the key 4 | length of the value 4 | rest | value) ...

A leading zero byte marks a stored value as packed, and user and role records never start with a
zero byte. A row with a key of exactly 511 bytes is stored unpacked if no longer key has it as a
prefix and its value does not start with a zero byte. A database in which no name exceeds 511 bytes
therefore contains no packed rows.
"""

from collections.abc import Callable, Iterator
from itertools import groupby
from struct import Struct
from typing import Final

from petcd.base.buckets import Row
from petcd.storage.backend import KEY_BYTES_MAX
from petcd.storage.overlay import Overlay

_MARK: Final = b"\0"
_LENGTHS: Final = Struct("<II")


def stored_key(key: bytes) -> bytes:
    """Return the LMDB key under which `key` is stored."""
    return key[:KEY_BYTES_MAX]


def pack(rows: list[Row]) -> bytes:
    """Encode `rows`, whose keys share the 511-byte prefix, as one stored value."""
    if len(rows) == 1 and len(rows[0][0]) == KEY_BYTES_MAX and not rows[0][1].startswith(_MARK):
        return rows[0][1]
    parts = [_MARK]
    for key, value in rows:
        rest = key[KEY_BYTES_MAX:]
        parts += (_LENGTHS.pack(len(rest), len(value)), rest, value)
    return b"".join(parts)


def unpack(prefix: bytes, stored: bytes) -> list[Row]:
    """Decode a stored value into its rows, given its LMDB key."""
    if not stored.startswith(_MARK):
        return [(prefix, stored)]
    rows: list[Row] = []
    at = len(_MARK)
    while at < len(stored):
        rest_bytes, value_bytes = _LENGTHS.unpack_from(stored, at)
        middle = at + _LENGTHS.size + rest_bytes
        rest, at = stored[at + _LENGTHS.size : middle], middle + value_bytes
        rows.append((prefix + rest, stored[middle:at]))
    return rows


def find(key: bytes, stored: bytes) -> bytes | None:
    """Return the value of `key` within the packed value `stored`, or None."""
    return dict(unpack(stored_key(key), stored)).get(key)


def unpacked_rows(stored: Iterator[Row], start: bytes) -> Iterator[Row]:
    """Unpack stored rows and yield those whose key is at least `start`.

    The caller must position the iterator `stored` at `stored_key(start)`.
    """
    for row in stored:
        if len(row[0]) < KEY_BYTES_MAX:
            yield row
        else:
            for inner in unpack(*row):
                if inner[0] >= start:
                    yield inner


def shortened(overlay: Overlay, stored: Callable[[bytes], bytes | None]) -> Overlay:
    """Return the pending writes in `overlay` with their keys converted to LMDB keys.

    The callback `stored` returns the current value of an LMDB key.
    """
    keys = overlay.puts.keys() | overlay.deletes.keys()
    long = sorted([key for key in keys if len(key) >= KEY_BYTES_MAX])
    if not long:
        return overlay
    short = Overlay()
    short.ordered = False
    short.deletes = {key: None for key in overlay.deletes if len(key) < KEY_BYTES_MAX}
    short.puts = {key: value for key, value in overlay.puts.items() if len(key) < KEY_BYTES_MAX}
    for prefix, group in groupby(long, stored_key):
        before = stored(prefix)
        rows = {} if before is None else dict(unpack(prefix, before))
        for key in group:
            rows.pop(key, None)
            if key in overlay.puts:
                rows[key] = overlay.puts[key]
        if rows:
            short.puts[prefix] = pack(sorted(rows.items()))
        else:
            short.deletes[prefix] = None
    return short


def shortened_chunks(chunks: Iterator[list[Row]]) -> Iterator[list[Row]]:
    """Convert chunks of sorted rows to LMDB keys, packing the rows that have long keys."""
    together: list[Row] = []
    for rows in chunks:
        short: list[Row] = []
        for row in rows:
            if together and stored_key(row[0]) != stored_key(together[0][0]):
                short.append((stored_key(together[0][0]), pack(together)))
                together = []
            if len(row[0]) < KEY_BYTES_MAX:
                short.append(row)
            else:
                together.append(row)
        yield short
    if together:
        yield [(stored_key(together[0][0]), pack(together))]
