"""How buckets are laid out in LMDB's named trees. All rows are read and written here.

::

    with checksums (format 2)     <bucket>.rows and <bucket>.manifest, as `checksums` describes
    without (format 1)            <bucket>, with plain rows

With checksums, LMDB's main tree also has a plain row that counts the commits. The counter exposes a
corrupt meta page that leads to an earlier commit, whose rows and manifests agree with each other.
The row is named ``key``, so a release without checksums fails to open its ``key`` bucket instead of
misreading the file. Another plain row has the `LastCommit`. It repeats the counter, because
releases before 0.8.0 commit without updating that row.
"""

import time
import zlib
from bisect import bisect_left
from collections.abc import Iterator
from itertools import islice
from struct import Struct
from typing import Any, Final, NamedTuple

import lmdb

from petcd.base import steps
from petcd.base.buckets import Row
from petcd.base.steps import take_rows
from petcd.storage.backend import BUCKETS, KEY, KEY_BYTES_MAX, NAMED
from petcd.storage.checksums import CHECKSUM_BYTES, Verifier, is_intact, seal
from petcd.storage.data_size import counted_bytes
from petcd.storage.lmdb import long_keys
from petcd.storage.lmdb.pages import COMMITS_KEY, MANIFEST, ROWS
from petcd.storage.overlay import RowBatch

TREES_MAX: Final = 2 * len(BUCKETS)
_COMMITS_BYTES: Final = 8
# The row has no checksummed key, so it sorts last even with a flipped bit, and misleads no search.
_LAST_COMMIT_KEY: Final = b"\xff\xffcommit"
_LAST_COMMIT: Final = Struct("<Qq?")


class LastCommit(NamedTuple):
    """When a file's last commit was made, and whether the member's WAL has no later entry."""

    time_s: int
    is_final: bool


class Table:
    """One bucket. `manifest` is None in a file without checksums.

    Each method takes an LMDB transaction. Methods raise BackendCorrupt, and writes also lmdb.Error.
    """

    __slots__ = ("_is_immutable", "_name", "_verifier", "manifest", "tree")

    def __init__(self, name: bytes, tree: Any, manifest: Any, verifier: Verifier) -> None:
        self.tree = tree
        self.manifest = manifest
        self._name = name
        self._is_immutable = name == KEY
        self._verifier = verifier

    def get(self, txn: Any, key: bytes) -> bytes | None:
        """Return a key's value, or None."""
        if not key:
            return None  # LMDB cannot store an empty key.
        if self._is_immutable and self.manifest is not None:
            try:
                sealed: bytes | None = txn.get(key, None, self.tree)
            except lmdb.Error:
                sealed = None  # The lookup below reports the error.
            if sealed is not None and is_intact(key + sealed):
                return sealed[:-CHECKSUM_BYTES]
        if len(key) < KEY_BYTES_MAX:
            return self.get_packed(txn, key)
        value = self.get_packed(txn, long_keys.stored_key(key))
        if value is not None and self._name in NAMED:
            return long_keys.find(key, value)
        return value if len(key) == KEY_BYTES_MAX else None

    def get_packed(self, txn: Any, key: bytes) -> bytes | None:
        """Return the value of an LMDB key, in which rows with long keys are still packed."""
        try:
            stored: bytes | None = txn.get(key, None, self.tree)
            if self.manifest is None:
                return stored
            return self._verifier.lookup(self._name, key, stored, txn.get(key, None, self.manifest))
        except lmdb.Error as error:
            raise self._verifier.corrupt(str(error)) from error

    def get_many(self, txn: Any, keys: list[bytes]) -> list[bytes]:
        """Return the values of immutable rows that must exist, until `STEP_BYTES` are read."""
        assert self._is_immutable, self._name
        is_sealed = self.manifest is not None
        parts: list[bytes] = []
        values: list[bytes] = []
        left = steps.STEP_BYTES
        try:
            # A cursor finds a row on the page of the previous row without descending the tree.
            cursor = txn.cursor(self.tree)
            seek, read = cursor.set_key, cursor.value
            for key in keys:
                if not seek(key):
                    raise self._verifier.mismatch(self._name)
                stored: bytes = read()
                value = stored[:-CHECKSUM_BYTES] if is_sealed else stored
                parts.append(key)
                parts.append(stored)
                values.append(value)
                left -= len(value)
                if left <= 0:
                    break
        except lmdb.Error as error:
            raise self._verifier.corrupt(str(error)) from error
        if is_sealed:
            self._verifier.check(self._name, b"".join(parts))
        return values

    def rows(self, txn: Any, start: bytes, end: bytes | None, limit: int) -> RowBatch:
        """Return up to `limit` rows with ``start <= key < end``, and the next call's `start`."""
        try:
            if self._name in NAMED:
                # The first stored row may hold only keys below `start`, so one more row is read.
                packed, has_more = self._read(txn, long_keys.stored_key(start), end, limit + 1, 2)
                rows, is_full = take_rows(long_keys.unpacked_rows(iter(packed), start), limit)
                has_more = has_more or is_full
            else:
                rows, has_more = self._read(txn, start, end, limit, 1)
        except lmdb.Error as error:
            raise self._verifier.corrupt(str(error)) from error
        if end is not None and rows and rows[-1][0] >= end:
            return rows[: bisect_left(rows, (end,))], None
        return rows, rows[-1][0] + b"\0" if has_more and rows else None

    def _read(
        self, txn: Any, start: bytes, end: bytes | None, rows_max: int, rows_min: int
    ) -> tuple[list[Row], bool]:
        """Return verified rows from `start` on, and whether more rows may follow.

        The first row at or after `end` is included, because its key must be verified too.
        """
        stored = _rows_from(txn, self.tree, start)
        # Only a value on overflow pages is large. Not counting bytes saves a third of the time.
        if txn.stat(self.tree)["overflow_pages"]:
            rows, has_more = take_rows(stored, rows_max)
            if has_more and len(rows) < rows_min:
                rows.extend(islice(stored, rows_min - len(rows)))
                has_more = len(rows) == rows_min
        else:
            rows = list(islice(stored, rows_max))
            has_more = len(rows) == rows_max
        if end is not None and rows and rows[-1][0] >= end:
            rows, has_more = rows[: bisect_left(rows, (end,)) + 1], True
        if self.manifest is None:
            return rows, has_more
        count = len(rows) if has_more else len(rows) + 1
        manifest = list(islice(_rows_from(txn, self.manifest, start), count))
        return self._verifier.rows(self._name, rows, manifest), has_more

    def pages_bytes(self, txn: Any) -> int:
        """Return the size of the pages that hold the rows and the manifest."""
        stats = [txn.stat(tree) for tree in (self.tree, self.manifest) if tree is not None]
        return sum([pages_of(stat) * stat["psize"] for stat in stats])

    def put(self, txn: Any, rows: list[Row]) -> int:
        """Write rows that are sorted by their LMDB keys. Return by how much the data has grown."""
        if not rows:
            return 0
        name, cursor = self._name, txn.cursor(self.tree)
        is_append = _ends_before(cursor, rows[0][0])
        growth_bytes = 0
        for key, value in rows:
            growth_bytes += counted_bytes(name, len(key), len(value))
            if not is_append:
                growth_bytes -= self._counted(key, cursor.get(key))
        if self.manifest is None:
            self._put(cursor, rows, is_append)
        else:
            sealed, manifest = seal(rows)
            self._put(cursor, sealed, is_append)
            cursor = txn.cursor(self.manifest)
            self._put(cursor, manifest, _ends_before(cursor, rows[0][0]))
        return growth_bytes

    def _put(self, cursor: Any, rows: list[Row], is_append: bool) -> None:
        _, added = cursor.putmulti(rows, append=is_append)
        if added != len(rows):
            raise self._verifier.mismatch(self._name)

    def delete(self, txn: Any, keys: list[bytes]) -> int:
        """Delete the rows with these LMDB keys, if they exist. Return the size of their data."""
        pop = txn.cursor(self.tree).pop
        freed_bytes = 0
        for key in keys:
            stored: bytes | None = pop(key)
            freed_bytes += self._counted(key, stored)
            existed = stored is not None
            if self.manifest is not None and txn.delete(key, b"", self.manifest) != existed:
                raise self._verifier.mismatch(self._name)
        return freed_bytes

    def _counted(self, key: bytes, stored: bytes | None) -> int:
        if stored is None:
            return 0
        checksum_bytes = 0 if self.manifest is None else CHECKSUM_BYTES
        return counted_bytes(self._name, len(key), len(stored) - checksum_bytes)


def _ends_before(cursor: Any, key: bytes) -> bool:
    """Return whether all keys of the cursor's tree are below `key`."""
    last: bytes = cursor.key() if cursor.last() else b""
    return last < key


def pages_of(stat: dict[str, int]) -> int:
    """Return the number of pages of a tree, given its statistics."""
    return stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]


def _rows_from(txn: Any, tree: Any, start: bytes) -> Iterator[Row]:
    cursor = txn.cursor(tree)
    rows: Iterator[Row] = cursor.iternext(True, True) if cursor.set_range(start) else iter(())
    return rows


def create_trees(env: Any, txn: Any) -> None:
    """Give an empty file the layout with checksums. Raises lmdb.Error."""
    write_commits(txn, 0)
    for name in BUCKETS:
        env.open_db(name + ROWS, txn=txn)
        env.open_db(name + MANIFEST, txn=txn)


def open_tables(env: Any, txn: Any, verifier: Verifier, *, create: bool) -> dict[bytes, Table]:
    """Open all buckets of a file in either layout. Raises lmdb.Error.

    `create` adds the missing buckets of a file without checksums, and needs a write transaction.
    """
    if not any(name.endswith(MANIFEST) for name in txn.cursor().iternext(True, False)):
        return {
            name: Table(name, env.open_db(name, txn=txn, create=create), None, verifier)
            for name in BUCKETS
        }
    if read_commits(txn) < 0:
        raise lmdb.CorruptedError("the commit counter is missing")
    tables: dict[bytes, Table] = {}
    for name in BUCKETS:
        tree = env.open_db(name + ROWS, txn=txn, create=False)
        manifest = env.open_db(name + MANIFEST, txn=txn, create=False)
        tables[name] = Table(name, tree, manifest, verifier)
    return tables


def read_commits(txn: Any) -> int:
    """Return the commit counter, or -1 if the file has none. Raises lmdb.Error."""
    stored = txn.get(COMMITS_KEY, b"")
    return int.from_bytes(stored, "little") if len(stored) == _COMMITS_BYTES else -1


def write_commits(txn: Any, commits: int, last: LastCommit | None = None) -> None:
    """Set the commit counter, and `last`, which defaults to now. Raises lmdb.Error."""
    txn.put(COMMITS_KEY, commits.to_bytes(_COMMITS_BYTES, "little"))
    if last is None:
        last = LastCommit(int(time.time()), False)
    value = _LAST_COMMIT.pack(commits, last.time_s, last.is_final)
    txn.put(_LAST_COMMIT_KEY, value + _checksum(value))


def read_last_commit(txn: Any) -> LastCommit | None:
    """Return what the file's last commit has recorded about itself. Raises lmdb.Error."""
    stored = txn.get(_LAST_COMMIT_KEY, b"")
    value = stored[: _LAST_COMMIT.size]
    if len(value) != _LAST_COMMIT.size or stored != value + _checksum(value):
        return None
    commits, time_s, is_final = _LAST_COMMIT.unpack(value)
    return LastCommit(time_s, is_final) if commits == read_commits(txn) else None


def _checksum(value: bytes) -> bytes:
    return zlib.crc32(value).to_bytes(4, "little")
