"""Reads the current keys of a snapshot file in key order, without restoring the snapshot.

A snapshot contains the whole key history, one row per change, in revision order. The last row of a
key holds its current value, or is a tombstone if the key is deleted.

petcd stores each v2 directory as a key that ends in "/". The server hides these directory keys from
v3 clients, and this module omits them too. To tell them from ordinary keys, it uses the `Note`
records that the v2 API stores for its writes. A `Note` describes the v2 write of one revision. The
records are also stored in revision order, so they are read alongside the rows.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import Final

from petcd.cli.keys.lines import Pair
from petcd.cli.keys.sorting import Row, sorted_rows
from petcd.member.v2.notes import BUCKET, Note
from petcd.mvcc.revision import KEY_BUCKET, parse_row_key
from petcd.storage.bbolt_reader import BoltFile
from petcd.wire.hot import decode_kv

_DELETED: Final = b""
_LEASE_BYTES: Final = 8


def read_snapshot(file: BoltFile, prefix: bytes) -> tuple[int, Iterator[Pair]]:
    """Return the revision of the snapshot's last change, and an iterator over the current key-value
    pairs whose keys start with `prefix`.

    Raises BoltCorrupt, DecodeError or OSError.
    """
    last = [0]
    rows = sorted_rows(_rows(file, prefix, last))
    # Fetching the first sorted row makes `_rows` read the whole file, which sets `last[0]`.
    first = list(islice(rows, 1))
    return last[0], _pairs(chain(first, rows))


def _pairs(rows: Iterable[Row]) -> Iterator[Pair]:
    for key, value in rows:
        if value != _DELETED:
            yield Pair(key, value[_LEASE_BYTES:], int.from_bytes(value[:_LEASE_BYTES], "big"))


def _rows(file: BoltFile, prefix: bytes, last: list[int]) -> Iterator[Row]:
    """Yield the history of the keys with `prefix`. Stores the latest revision in `last[0]`."""
    notes = _notes(file)
    noted, hidden = next(notes)
    for rows in file.scan_chunks(KEY_BUCKET):
        for row, data in rows:
            main, _, is_tombstone = parse_row_key(row)
            last[0] = main
            key, _, _, _, value, lease = decode_kv(data)
            if not key.startswith(prefix):
                continue
            while noted < main:
                noted, hidden = next(notes)
            is_hidden = noted == main and key.endswith(b"/") and key in hidden
            if is_tombstone or is_hidden:
                yield key, _DELETED
            else:
                yield key, lease.to_bytes(_LEASE_BYTES, "big", signed=True) + value


def _notes(file: BoltFile) -> Iterator[tuple[int, list[bytes]]]:
    """Yield the revision of each v2 write, with the keys that the write may have put.

    The last item is a sentinel with a revision higher than any real revision.
    """
    for rows in file.scan_chunks(BUCKET):
        for row, data in rows:
            yield int.from_bytes(row, "big"), Note.decode(data).keys_put()
    yield 1 << 64, []
