"""Reduces a key history, from a snapshot or a backup, to the keys that exist at its end.

The history has one row per change, in revision order. The last row of a key holds its current
value, or is a tombstone if the key is deleted.

petcd stores each v2 directory as a key that ends in "/". The server hides these directory keys from
v3 clients, and this module omits them too. To tell them from ordinary keys, it uses the `Note`
records that the v2 API stores for its writes. A `Note` describes the v2 write of one revision. The
records are also stored in revision order, so they are read alongside the rows.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from struct import Struct
from typing import Final, NamedTuple

from petcd.base.buckets import Row
from petcd.core.member.v2.notes import Note
from petcd.core.mvcc.revision import parse_row_key
from petcd.tools.keys.lines import Pair
from petcd.tools.keys.sorting import sorted_rows
from petcd.wire.fast.hot import decode_kv

_DELETED: Final = b""
_HEAD: Final = Struct(">?q")
"""Precedes each value while the keys are sorted: whether the key is a v2 directory, and its
lease."""


class StoredKey(NamedTuple):
    """A key-value pair at the end of a history.

    `directory_lease` is the lease of the nearest enclosing v2 directory that has a TTL, or 0. The
    key expires with that directory, even if the key has no lease of its own.
    """

    pair: Pair
    directory_lease: int


def current_keys(
    rows: Iterable[Row], notes: Iterable[Row], prefix: bytes
) -> tuple[int, Iterator[StoredKey]]:
    """Read the whole history, and return its last revision and its current keys with `prefix`.

    `rows` are the rows of the `key` bucket, and `notes` the rows of the `v2` bucket. The keys are
    returned in key order. Raises DecodeError or OSError.
    """
    last = [0]
    ordered = sorted_rows(_changes(rows, _keys_put(notes), prefix, last))
    # Fetching the first sorted row makes `_changes` read all rows, which sets `last[0]`.
    first = list(islice(ordered, 1))
    return last[0], _stored(chain(first, ordered), prefix)


def _stored(rows: Iterable[Row], prefix: bytes) -> Iterator[StoredKey]:
    expiring: list[tuple[bytes, int]] = []  # The enclosing directories with a TTL, outermost first.
    for key, data in rows:
        if data == _DELETED:
            continue
        is_directory, lease = _HEAD.unpack_from(data)
        while expiring and not key.startswith(expiring[-1][0]):
            expiring.pop()
        if is_directory and lease:
            expiring.append((key, lease))
        elif not is_directory and key.startswith(prefix):
            yield StoredKey(
                Pair(key, data[_HEAD.size :], lease), expiring[-1][1] if expiring else 0
            )


def _changes(
    rows: Iterable[Row], notes: Iterator[tuple[int, list[bytes]]], prefix: bytes, last: list[int]
) -> Iterator[Row]:
    """Yield the history of the keys with `prefix`, and of the directories that enclose `prefix`.

    Stores the latest revision in `last[0]`.
    """
    noted, written_by_v2 = next(notes)
    for row, data in rows:
        main, _, is_tombstone = parse_row_key(row)
        last[0] = main
        key, _, _, _, value, lease = decode_kv(data)
        is_wanted = key.startswith(prefix) or (key.endswith(b"/") and prefix.startswith(key))
        if not key or not is_wanted:  # A revision bump leaves a row without a key.
            continue
        while noted < main:
            noted, written_by_v2 = next(notes)
        is_directory = noted == main and key.endswith(b"/") and key in written_by_v2
        yield key, _DELETED if is_tombstone else _HEAD.pack(is_directory, lease) + value


def _keys_put(notes: Iterable[Row]) -> Iterator[tuple[int, list[bytes]]]:
    """Yield the revision of each v2 write, with the keys that the write may have put.

    The last item is a sentinel with a revision higher than any real revision.
    """
    for row, data in notes:
        yield int.from_bytes(row, "big"), Note.decode(data).keys_put()
    yield 1 << 64, []
