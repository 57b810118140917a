"""Rebuilds the database at a revision or time from a backup, in bounded memory.

The first pass over the planned files checks them, applies all buckets except the key bucket to a
scratch database, and indexes the updated keys. If a file is corrupt or cannot be decrypted, the
restore is planned again without that file. The key bucket is never copied to the scratch directory:
each later pass streams its rows from the backup, and omits the rows that a compaction would delete.
"""

import os
from bisect import bisect_left
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from hashlib import sha256
from tempfile import TemporaryDirectory
from typing import Final

import lmdb

from petcd.base.buckets import Row
from petcd.core.cluster.membership import CLUSTER, CLUSTER_VERSION_KEY
from petcd.core.cluster.versions import save_storage_version
from petcd.core.mvcc import authors
from petcd.core.mvcc.loading import FINISHED_COMPACT, SCHEDULED_COMPACT, read_mark
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET, ROW_BYTES, main_bound, row_key
from petcd.storage.backend import BUCKETS
from petcd.storage.backup.ancestry import LISTINGS_MAX, check_readable, choose_lineage
from petcd.storage.backup.catalog import read_timeline, require_catalog
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import (
    BackupError,
    CorruptFile,
    NotRestorable,
    ScratchUnwritable,
    WrongKey,
)
from petcd.storage.backup.exact_users import ExactUsers
from petcd.storage.backup.framing import is_encrypted
from petcd.storage.backup.key_checks import name_unreadable
from petcd.storage.backup.links import missing_at_gaps
from petcd.storage.backup.names import BackupFile, is_covered, parse_name
from petcd.storage.backup.planning import (
    Plan,
    Step,
    Target,
    plan_restore,
)
from petcd.storage.backup.reading import read_records
from petcd.storage.backup.records import (
    ORIGIN_KEY,
    Change,
    Changes,
    End,
    Mark,
    Origin,
    Position,
    Record,
    Rows,
    Start,
)
from petcd.storage.errors import StorageError, StorageFailed
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.database_file import open_environment
from petcd.storage.snapshots.file import ETCD_BUCKETS, LOCAL_KEYS, Bucket
from petcd.wire.fast.hot import decode_kv_key_meta
from petcd.wire.internal import StoredLease

# The TTL of a lease that keys refer to but that the backup has no row for.
UNKNOWN_LEASE_TTL_S: Final = 60
_LEASE_BUCKET: Final = b"lease"
# Alarms name members of the old cluster, so they are not restored.
_ALARM_BUCKET: Final = b"alarm"
_PENDING_BYTES_MAX: Final = 16 << 20
_PENDING_ROWS_MAX: Final = 50_000

Progress = Callable[[int, int], None]
"""Receives the bytes read so far and the total bytes to read. May raise to cancel."""
# Longer keys are replaced by their digest, because LMDB limits the length of keys.
_INDEX_KEY_BYTES_MAX: Final = 400


class LastWrites:
    """Maps each updated or deleted key to the row key of its last update or delete.

    A member finds superseded rows in its key index, which needs memory for every key. A restore
    must run in bounded memory, so it keeps an index on disk, and only of the keys that were updated
    or deleted. The first version of a key supersedes nothing except a tombstone.
    """

    def __init__(self, path: str) -> None:
        self._env = open_environment(path, sync=False)
        self._is_empty = True

    def add(self, rows: list[Row]) -> None:
        """Index the next rows of the key bucket. Raises lmdb.Error."""
        last = {}
        for row, kv in rows:
            key, _, _, version, _ = decode_kv_key_meta(kv)
            if version != 1:  # A tombstone has version 0.
                last[_index_key(key)] = row
        if last:
            self._is_empty = False
            with self._env.begin(write=True) as txn:
                txn.cursor().putmulti(sorted(last.items()))

    def current(self, rows: list[Row]) -> list[Row]:
        """Return the rows that no indexed row supersedes. Raises lmdb.Error."""
        if self._is_empty:
            return rows
        with self._env.begin() as txn:
            get = txn.get
            return [
                row for row in rows if get(_index_key(decode_kv_key_meta(row[1])[0]), b"") <= row[0]
            ]

    def close(self) -> None:
        """Close the index's file."""
        self._env.close()


def _index_key(key: bytes) -> bytes:
    return b"k" + key if len(key) <= _INDEX_KEY_BYTES_MAX else b"h" + sha256(key).digest()


class State:
    """The database at one point of a backup. Valid until its `with` block exits.

    Attributes:
        timeline: The label of the timeline's branch.
        index: The index of the last mark, which `Target.index` selects.
        nearest_exact: If the users and roles of `revision` are unknown, a state that has its own.
        revision: The store's revision.
        time_ms: When the backup recorded that revision, or the last change that is restored.
        highest_revision: The highest revision of any timeline in the backup directory.
        warnings: Messages for the user. Reading `buckets` can add more.
    """

    def __init__(
        self, plan: Plan, keys: Keys | None, scratch: str, progress: Progress | None
    ) -> None:
        self.timeline = plan.timeline.label
        self.index = plan.steps[-1].until.index
        self.revision = self.highest_revision = plan.revision
        self.time_ms = plan.steps[-1].until.time_ms
        self.warnings: list[str] = []
        self._chains: dict[str, tuple[int, str]] = {}  # by run: the last index and digest
        self._plan, self._keys, self._scratch, self._progress = plan, keys, scratch, progress
        self._pass_bytes = sum(os.path.getsize(plan.timeline.path(one.file)) for one in plan.steps)
        self._done_bytes, self._total_bytes = 0, 2 * self._pass_bytes
        with ExitStack() as stack:
            self._backend = stack.enter_context(closing(LmdbBackend(os.path.join(scratch, "db"))))
            self._writes = stack.enter_context(closing(LastWrites(os.path.join(scratch, "keys"))))
            self.nearest_exact = self._load()
            self._resources = stack.pop_all()

    @property
    def compact_revision(self) -> int:
        """The revision of the last compaction, or -1."""
        return max(read_mark(self._backend, name) for name in (SCHEDULED_COMPACT, FINISHED_COMPACT))

    def rows(self, bucket: bytes) -> Iterator[Row]:
        """Yield the rows of a bucket other than the key bucket, in key order."""
        return self._backend.scan(bucket, b"", None)

    def keys(self, start: bytes, end: bytes) -> Iterator[bytes]:
        """Yield the encoded KeyValue of each existing key with `start <= key < end`.

        An empty `end` means no upper bound. The order is by mod revision.
        """
        for rows in self._key_rows():
            chosen = [
                row
                for row in rows
                if len(row[0]) == ROW_BYTES
                and (key := decode_kv_key_meta(row[1])[0])
                and start <= key
                and (not end or key < end)
            ]
            yield from (kv for _, kv in self._writes.current(chosen))

    def buckets(self, *, bumped: int = 0, compact_revision: int | None = None) -> Iterator[Bucket]:
        """Yield the restored database in bucket order. Read each bucket before the next.

        Args:
            bumped: If not 0, the revision at which the store continues. All earlier revisions are
                marked as compacted, as by `snapshot restore --bump-revision --mark-compacted`.
            compact_revision: Replaces the recorded compact revision. It must not be lower than the
                compact revision of the snapshot that the restore starts from.
        """
        compacted = self.compact_revision if compact_revision is None else compact_revision
        if bumped:
            compacted = self.revision
        if compacted > 0:
            self._backend.put(META_BUCKET, FINISHED_COMPACT, row_key(compacted, 0))
            self._backend.put(META_BUCKET, SCHEDULED_COMPACT, row_key(bumped or compacted, 0))
        if version := self._backend.get(CLUSTER, CLUSTER_VERSION_KEY):
            save_storage_version(self._backend, version.decode())
        # The key bucket comes before the lease bucket, to which reading the keys can add rows.
        for name in sorted(BUCKETS):
            if name == KEY_BUCKET:
                yield name, self._restored_key_rows(compacted, bumped)
            elif name in ETCD_BUCKETS or any(True for _ in self.rows(name)):
                yield name, self._backend.scan_chunks(name, b"", None)

    def record_origin(self) -> None:
        """Add the row from which the restored cluster's backup learns its parent timeline."""
        branch = self._plan.timeline
        assert branch.last_file is not None
        run = branch.fork or branch.last_file.run
        origin = Origin(branch.name, run, self.revision, branch.last_revision)
        self._backend.put(CLUSTER, ORIGIN_KEY, origin.encode())

    def close(self) -> None:
        """Close the scratch files."""
        self._resources.close()

    def _load(self) -> Position | None:
        """Run the first pass, and return the value of `nearest_exact`."""
        low, reached, users = b"", self._plan.steps[0].until.revision, ExactUsers(self.revision)
        ends_early = self.revision < self._plan.steps[-1].until.revision
        for step in self._plan.steps:
            for record in self._records_until(step):
                users.add(step.file, record)
                if isinstance(record, Rows) and record.bucket == KEY_BUCKET:
                    rows = _between(record.rows, low, main_bound(self.revision + 1))
                    self._writes.add(rows)
                    low = rows[-1][0] + b"\0" if rows else low
                elif isinstance(record, Rows):
                    self._apply([Change(0, record.bucket, *row) for row in record.rows])
                elif isinstance(record, Changes):
                    self._apply(record.changes)
                elif isinstance(record, Mark) and ends_early:
                    if reached < self.revision or record.revision == self.revision:
                        self.time_ms = record.time_ms
                    reached = max(reached, record.revision)
            low = max(low, main_bound(step.until.revision + 1))
        return users.nearest

    def _records_until(self, step: Step) -> Iterator[Record]:
        """Yield a file's records up to the step's mark, and check the rest of the file."""
        file, is_done = step.file, False
        is_whole = _is_whole(step)
        for record in self._read(file):
            if isinstance(record, Start):
                _check_chain(self._plan, file, record, self._chains)
            elif isinstance(record, End) and is_whole:
                self._chains[file.run] = file.end.index, record.digest
            elif not is_done:
                yield record
                is_done = (
                    not is_whole and isinstance(record, Mark) and record.index >= step.until.index
                )
            elif isinstance(record, Changes):  # A row of authors can follow its revisions.
                blocks = [one for one in record.changes if authors.is_block(one.bucket, one.key)]
                yield Changes([one for one in blocks if one.value is not None])

    def _apply(self, changes: list[Change]) -> None:
        backend = self._backend
        for revision, bucket, key, value in changes:
            is_local = bucket == _ALARM_BUCKET or (bucket == META_BUCKET and key in LOCAL_KEYS)
            if value is not None and authors.is_block(bucket, key):
                # A later version of the row can be the first that has the target revision.
                if runs := authors.until(key, value, self.revision):
                    backend.put(bucket, key, runs)
                continue
            if revision > self.revision or is_local or bucket not in BUCKETS:
                continue
            if value is not None:
                backend.put(bucket, key, value)
            elif key:
                backend.delete(bucket, key)
            else:
                for rows in backend.scan_chunks(bucket, b"", None):
                    for row in rows:
                        backend.delete(bucket, row[0])
                    self._limit_memory()
        self._limit_memory()

    def _limit_memory(self) -> None:
        backend = self._backend
        if backend.pending > _PENDING_ROWS_MAX or backend.pending_bytes() > _PENDING_BYTES_MAX:
            backend.commit()

    def _read(self, file: BackupFile) -> Iterator[Record]:
        path = self._plan.timeline.path(file)
        if self._keys is not None and not is_encrypted(path):
            warning = "some backup files are not encrypted, so the key does not authenticate them"
            self.warnings += [] if warning in self.warnings else [warning]
        return read_records(path, self._keys, on_read=self._count)

    def _count(self, size: int) -> None:
        self._done_bytes += size
        if self._progress is not None:
            self._progress(min(self._done_bytes, self._total_bytes), self._total_bytes)

    def _key_rows(self) -> Iterator[list[Row]]:
        """Yield all rows of the key bucket up to the revision, each once, in chunks."""
        low = b""
        for file, until in self._plan.steps:
            high = main_bound(min(until.revision, self.revision) + 1)
            if low < high:
                for record in self._read(self._merged_or_same(file)):
                    if isinstance(record, Rows) and record.bucket == KEY_BUCKET:
                        yield _between(record.rows, low, high)
                low = high

    def _merged_or_same(self, file: BackupFile) -> BackupFile:
        """Return `file`, or the segment into which it has been merged since the first pass."""
        timeline = self._plan.timeline
        if os.path.exists(timeline.path(file)):
            return file
        segments = read_timeline(timeline.directory, timeline.name).segments
        return next((one for one in segments if is_covered(file, by=one)), file)

    def _restored_key_rows(self, compacted: int, bumped: int) -> Iterator[list[Row]]:
        tombstones_from, history_from = main_bound(compacted), main_bound(compacted + 1)
        last, lease_count = b"", 0
        with self._writes_until(compacted) as writes:
            for rows in self._key_rows():
                split = bisect_left(rows, (history_from,))
                kept = [
                    row
                    for row in writes.current(rows[:split])
                    if len(row[0]) == ROW_BYTES or row[0] >= tombstones_from
                ] + rows[split:]
                lease_count += self._add_unknown_leases(kept)
                if kept:
                    last = kept[-1][0]
                    yield kept
        if lease_count:
            self.warnings.append(
                f"the backup lacks the TTL of some leases at this revision ({lease_count} in all); "
                f"these leases were restored with a TTL of {UNKNOWN_LEASE_TTL_S} s"
            )
        # A store starts at the revision of its last row or compaction. An empty placeholder row
        # sets a higher revision (see `server.offline.revision_bump`).
        if bumped or (last < main_bound(self.revision) and self.revision > max(compacted, 1)):
            yield [(row_key(bumped or self.revision, 0), b"")]

    @contextmanager
    def _writes_until(self, revision: int) -> Iterator[LastWrites]:
        """Yield an index of the updates and deletes up to `revision`."""
        if revision >= self.revision:
            yield self._writes
            return
        with (
            TemporaryDirectory(dir=self._scratch) as directory,
            closing(LastWrites(os.path.join(directory, "keys"))) as writes,
        ):
            if revision > 0:
                self._total_bytes += self._pass_bytes
                for rows in self._key_rows():
                    writes.add(_between(rows, b"", main_bound(revision + 1)))
            yield writes

    def _add_unknown_leases(self, rows: list[Row]) -> int:
        """Create the leases that existing keys refer to but that have no row, and count them.

        A member would never expire these keys.
        """
        count = 0
        leased = [row for row in rows if decode_kv_key_meta(row[1])[4]]
        for lease in {decode_kv_key_meta(kv)[4] for _, kv in self._writes.current(leased)}:
            key = lease.to_bytes(8, "big", signed=True)
            if self._backend.get(_LEASE_BUCKET, key) is None:
                stored = StoredLease(ID=lease, TTL=UNKNOWN_LEASE_TTL_S)
                self._backend.put(_LEASE_BUCKET, key, stored.encode())
                count += 1
        self._limit_memory()
        return count


@contextmanager
def open_plan(
    plan: Plan, keys: Keys | None, scratch: str | None = None, progress: Progress | None = None
) -> Iterator[State]:
    """Replay exactly the files of `plan`. Raises BackupError, OSError."""
    with TemporaryDirectory(prefix="petcd-backup-", dir=scratch or None) as directory:
        try:
            with closing(State(plan, keys, directory, progress)) as state:
                yield state
        except lmdb.Error as error:
            raise ScratchUnwritable(
                f"cannot write temporary files to {directory}: {error}; free disk space, or pass "
                "--scratch-dir"
            ) from None
        except StorageFailed as error:
            raise ScratchUnwritable(str(error)) from None
        except StorageError as error:
            raise BackupError(str(error)) from None


@contextmanager
def open_state(
    directory: str,
    target: Target,
    keys: Keys | None,
    scratch: str | None = None,
    progress: Progress | None = None,
) -> Iterator[State]:
    """Yield the state at `target`, using other copies in place of unusable or missing files.

    `scratch` is the parent of a temporary directory, by default the system's. Raises BackupError,
    OSError.
    """
    with ExitStack() as stack:
        state, skipped = _use_intact_plan(
            directory,
            target,
            keys,
            lambda plan: stack.enter_context(open_plan(plan, keys, scratch, progress)),
        )
        state.warnings += [f"{text}; other files were used instead" for text in skipped]
        state.highest_revision = max(one.last_revision for one in require_catalog(directory))
        yield state


def check_restorable(directory: str, target: Target, keys: Keys | None) -> None:
    """Read and check the files that `open_state` would use, but write nothing, as on a full disk.

    Raises BackupError, OSError.
    """

    def read(plan: Plan) -> None:
        chains: dict[str, tuple[int, str]] = {}
        for step in plan.steps:
            for record in read_records(plan.timeline.path(step.file), keys):
                if isinstance(record, Start):
                    _check_chain(plan, step.file, record, chains)
                elif isinstance(record, End) and _is_whole(step):
                    chains[step.file.run] = step.file.end.index, record.digest

    _use_intact_plan(directory, target, keys, read)


def _use_intact_plan[Result](
    directory: str, target: Target, keys: Keys | None, use: Callable[[Plan], Result]
) -> tuple[Result, list[str]]:
    """Plan again until `use` succeeds. Return its result, and why files were skipped."""
    corrupt: dict[str, str] = {}
    listings = 0
    while True:
        branches = choose_lineage(directory, keys, target.timeline)
        check_readable(branches[0], keys)
        unreadable = [text for branch in branches for text in name_unreadable(branch, keys)]
        lineage = [branch.without(corrupt) for branch in branches]
        try:
            return use(plan_restore(lineage, target, keys)), [*corrupt.values(), *unreadable]
        except (CorruptFile, WrongKey) as error:
            corrupt[error.path] = str(error)
        except FileNotFoundError:
            listings += 1
            if listings == LISTINGS_MAX:
                raise
        except NotRestorable as error:
            reasons = [*corrupt.values(), *unreadable, *missing_at_gaps(lineage[0], keys)]
            raise NotRestorable("\n  ".join([str(error), *reasons])) from None


def _is_whole(step: Step) -> bool:
    return step.until.index == step.file.end.index and step.file == parse_name(step.file.name)


def _check_chain(
    plan: Plan, file: BackupFile, start: Start, chains: dict[str, tuple[int, str]]
) -> None:
    """Raise CorruptFile unless a segment fits the last index and digest of its run's hash chain."""
    index, digest = chains.get(file.run, (-1, ""))
    continues = file.start.index > index or (file.start.index == index and start.digest == digest)
    if digest and start.digest and not continues:
        raise CorruptFile(plan.timeline.path(file), "it does not continue the previous segment")


def _between(rows: list[Row], low: bytes, high: bytes) -> list[Row]:
    """Return the rows with `low <= key < high`."""
    return rows[bisect_left(rows, (low,)) : bisect_left(rows, (high,))]
