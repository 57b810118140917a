"""The multi-version key-value store, with etcd's semantics.

::

    Store (the interface)
      |-- txn        evaluates, checks and executes transactions
      |-- delete     deletes ranges and the keys of leases, in steps
      |-- range      reads ranges, in steps
      |-- compaction deletes old history, in steps
      |-- hashing    HashKV
      '-- KeySpace   keeps the index, rows, leases and changes consistent
            |-- KeyIndex   key -> revisions, in memory
            '-- backend    revision -> encoded KeyValue, on disk

Each write request that changes something gets the next revision. Old revisions remain readable
until they are compacted. The store does not cache values in memory.

Invariants:

* Each call of ``put`` or of a write generator (``..._steps``) creates at most one revision. Results
  and errors depend only on the log, so they are identical on all members.
* A write generator must run to its end before the next write starts. Its revision becomes visible
  in its last step: until then, every read method returns the state at the previous revision.
* A call that raises an exception has changed nothing.
* The caller must not commit the backend between the steps of a write.
* ``take_changes`` returns each change exactly once, in order.

The WAL and the backend provide durability. Clocks, lease expiry, permissions, watches and response
headers are also outside the store.

Source: etcd's server/mvcc and server/etcdserver/apply.go.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from itertools import islice

from petcd.base import steps
from petcd.base.buckets import Buckets
from petcd.base.steps import StepBudget, finish
from petcd.core.mvcc import txn
from petcd.core.mvcc.compaction import Compactor, exists_any_steps
from petcd.core.mvcc.delete import delete_steps, read_prev_kvs
from petcd.core.mvcc.entry import unpack_revision
from petcd.core.mvcc.errors import (
    Compacted,
    FutureRevision,
    KeyNotFound,
    LeaseNotFound,
    StoreReplaced,
)
from petcd.core.mvcc.hashing import HashJob, HashKV, hash_steps
from petcd.core.mvcc.history import prev_kv, read_history, read_records, search_steps
from petcd.core.mvcc.index import Record
from petcd.core.mvcc.key_changes import changes_steps
from petcd.core.mvcc.keyspace import Counts, KeySpace, Pin
from petcd.core.mvcc.lease_book import LeaseBook
from petcd.core.mvcc.loading import attach_steps, load_steps
from petcd.core.mvcc.range import RangeResult, Steps, range_now, range_steps
from petcd.core.mvcc.range_chunk import RangeChunk, read_chunk
from petcd.core.mvcc.revision import KEY_BUCKET, SUB_END, Change, row_key
from petcd.core.mvcc.txn_response import (
    DELETE_RESPONSE,
    TxnReading,
    TxnResult,
    Unread,
    deleted_parts,
)
from petcd.wire.fast.hot import decode_kv_meta, kv_value
from petcd.wire.fast.hot_txn import Puts
from petcd.wire.history import ChangesRequest, ChangesResponse
from petcd.wire.kv import DeleteRangeRequest, RangeRequest, TxnRequest


class PutOutcome:
    """The result of a put: its ``revision`` and, if requested, the encoded previous KeyValue."""

    __slots__ = ("prev", "revision")

    def __init__(self, revision: int, prev: bytes | None) -> None:
        self.revision = revision
        self.prev = prev


class DeleteOutcome:
    """The result of a delete.

    ``revision`` is the store's revision after the delete. ``prevs`` holds the deleted KeyValues,
    encoded, if they were requested. If reading them would block the event loop for too long,
    ``prevs`` is empty and ``unread`` reads them later.
    """

    __slots__ = ("deleted", "prevs", "revision", "unread")

    def __init__(self, revision: int, deleted: int, prevs: list[bytes]) -> None:
        self.revision = revision
        self.deleted = deleted
        self.prevs = prevs
        self.unread: Unread | None = None


class Store:
    """The multi-version key-value store. Run ``load`` before calling any other method."""

    __slots__ = ("_backend_get", "_compactor", "_hash_compactions", "_live", "_space")

    def __init__(self, backend: Buckets, leases: LeaseBook, hash_compactions: bool = True) -> None:
        self._hash_compactions = hash_compactions
        self._attach(KeySpace(backend, leases))

    def _attach(self, space: KeySpace) -> None:
        self._space = space
        self._compactor = Compactor(space, self._hash_compactions)
        self._live = space.index.live
        self._backend_get = space.backend.get

    # ------------------------------------------------------------ state

    @property
    def revision(self) -> int:
        """The current revision, which is 1 in an empty store."""
        return self._space.revision

    @property
    def compact_revision(self) -> int:
        """The revision of the last compaction, which is itself still readable, or -1 if none."""
        return self._space.compact_revision

    def __len__(self) -> int:
        """Return the current number of keys."""
        return self._space.key_count()

    @property
    def is_writing(self) -> bool:
        """Whether a revision is partly written."""
        return self._space.sub > 0

    @property
    def step_work(self) -> int:
        """The work units per step of a large write (see `petcd.base.steps`)."""
        return self._space.step_work

    @step_work.setter
    def step_work(self, units: int) -> None:
        assert units > 0 and not self._space.sub, (units, self._space.sub)
        self._space.step_work = units

    def load(self) -> Generator[int]:
        """Rebuild the store from the backend, yielding the number of rows read so far.

        The leases must be loaded first. If a compaction was interrupted, ``compacting`` is true
        afterwards.
        """
        space = KeySpace(self._space.backend, self._space.leases)
        yield from load_steps(space)
        finish(attach_steps(space))
        self.adopt(space)

    def read_steps(self, source: Buckets) -> Generator[int, None, KeySpace]:
        """Build a new keyspace from the backend ``source``, without modifying this store.

        The caller can then pass the result to `adopt` to switch the store to it. Yields the number
        of rows read so far, every few milliseconds.
        """
        space = KeySpace(source, self._space.leases)
        yield from load_steps(space)
        return space

    def adopt(self, space: KeySpace) -> KeySpace:
        """Switch to a keyspace that `read_steps` loaded from another backend. Return the old one.

        The caller must first replace the contents of this store's backend and lessor with that
        backend's keys, and its leases with keys attached. Reads in progress raise StoreReplaced.
        """
        assert not self._space.sub, "keyspace replaced while a revision is being written"
        old = self._space
        space.step_work, space.counts = old.step_work, old.counts
        space.watchers, space.retained = old.watchers, space.compact_revision
        space.backend, space.leases = old.backend, old.leases
        self._attach(space)
        return old

    def _while_current[T](self, steps: Generator[None, None, T]) -> Generator[None, None, T]:
        """Run the generator ``steps``, and raise StoreReplaced if `adopt` is called meanwhile."""
        return self._steps_on(self._space, steps)

    def _steps_on[T](
        self, space: KeySpace, steps: Generator[None, None, T]
    ) -> Generator[None, None, T]:
        try:
            while self._space is space:
                try:
                    next(steps)
                except StopIteration as end:
                    result: T = end.value
                    return result
                yield
        finally:
            steps.close()
        raise StoreReplaced

    @property
    def counts(self) -> Counts:
        """The operation counters since the process started."""
        return self._space.counts

    def take_changes(self) -> list[Change]:
        """Return the changes of the revisions completed since the last call, in order.

        A revision with very many changes appears as a single `LargeRevision`.
        """
        return self._space.take_changes()

    # ------------------------------------------------------------ reads

    def get(self, key: bytes) -> bytes | None:
        """Return the key's encoded KeyValue at the current revision, or None if it is absent."""
        space = self._space
        if space.sub:
            found = space.index.at(key, space.revision)
            return None if found is None else space.row(found[0], found[1])
        packed = self._live.get(key)
        if packed is None:
            return None
        main, sub = unpack_revision(packed)
        row = row_key(main, sub)
        return self._backend_get(KEY_BUCKET, row)

    def has(self, key: bytes) -> bool:
        """Return whether the key currently exists."""
        space = self._space
        return space.index.at(key, space.revision) is not None if space.sub else key in self._live

    def lease_of(self, key: bytes) -> int:
        """Return the lease of the key's current value, or 0 if there is no such lease or value."""
        space = self._space
        if space.sub:
            kv = self.get(key)
            return 0 if kv is None else decode_kv_meta(kv)[3]
        return space.lease_of.get(key) or 0

    def hides(self, key: bytes) -> bool:
        """Return whether the key's current value is hidden from v3 clients (see `hidden_rows`)."""
        space = self._space
        if space.sub:
            return space.hidden.has(key, self.modified_at(key, space.revision))
        return space.hidden.has_live(key)

    def shown(self, changes: list[Change]) -> list[Change]:
        """Return the changes that are visible to v3 watchers."""
        return self._space.hidden.shown(changes)

    def modified_at(self, key: bytes, revision: int) -> int:
        """Return the mod revision that the key had at ``revision``, or 0 if it did not exist then.

        ``revision`` must not have been compacted.
        """
        found = self._space.index.at(key, revision)
        return 0 if found is None else found[0]

    def puts_of_directories(self) -> set[int]:
        """Return the revisions of all puts of keys that end with a slash, such as v2 directory
        keys.

        Puts that compaction has removed are not included.
        """
        index = self._space.index
        keys = [key for key in index.live if key.endswith(b"/")]
        keys += [key for key in index.dead if key.endswith(b"/")]
        return {main for key in keys for main in index.puts_of(key)}

    def any_below(self, prefix: bytes) -> bool:
        """Return whether any key starts with ``prefix``, which must not be empty."""
        first = self.keys_from(prefix, b"", 1)
        return bool(first) and first[0].startswith(prefix)

    def live_key_sizes(self) -> tuple[int, int]:
        """Return the number of keys, and an estimate of their total length."""
        ordered = self._space.index.ordered
        return len(ordered), ordered.estimate_bytes()

    def keys_below(self, prefix: bytes) -> list[bytes]:
        """Return the sorted keys that start with ``prefix``, whose last byte must be below 255."""
        return self.keys_from(prefix, prefix[:-1] + bytes((prefix[-1] + 1,)), len(self))

    def keys_from(self, start: bytes, end: bytes, limit: int) -> list[bytes]:
        """Return the first ``limit`` keys in [start, end). An empty ``end`` is unbounded."""
        space = self._space
        if space.sub:
            return [key for key in islice(space.following(start), limit) if not end or key < end]
        return space.index.ordered.first(start, end, limit)

    def deleted_keys_from(self, start: bytes, end: bytes, limit: int) -> list[bytes]:
        """Return the first ``limit`` deleted keys in [start, end) that still have history."""
        return self._space.index.dead.first(start, end, limit)

    def keys_in_memory(self, count: int) -> Iterator[list[bytes] | None]:
        """Yield all keys, ``count`` at a time, in arbitrary order, which is faster than key order.

        If keys are created or deleted during the iteration, yield None and stop. Some keys may then
        have been missed.
        """
        space = self._space
        for keys in space.index.keys_in_memory(count):
            if space.sub or self._space is not space:
                break
            yield keys
            if keys is None:
                return
        if space.sub or self._space is not space:
            yield None

    def first_level(self, prefix: bytes, start: bytes, limit: int) -> list[bytes]:
        """Return the first ``limit`` keys of one directory level, from ``start`` on.

        ``prefix`` names the directory and must end with a slash. The result contains the keys under
        ``prefix`` that have no further slash, and the first key of each subdirectory.
        """
        size = len(prefix)
        found: list[bytes] = []
        end = prefix[:-1] + b"0"
        while start and len(found) < limit:
            keys = self._space.following(start)
            start = b""
            for key in keys:
                if key >= end:
                    break
                found.append(key)
                slash = key.find(b"/", size)
                if slash >= 0:
                    start = key[:slash] + b"0"
                    break
                if len(found) == limit:
                    break
        return found

    def range(self, request: RangeRequest) -> RangeResult:
        """Read a range without yielding. May raise FutureRevision or Compacted."""
        return range_now(self._space, request, self._space.revision)

    def range_steps(self, request: RangeRequest, framed: bool = False) -> Steps:
        """Read a range in a generator that yields about every 2 ms and returns the RangeResult.

        With ``framed``, each KeyValue is already prefixed with its protobuf tag and length for a
        RangeResponse (see ``RangeResult``), so the caller does not block the event loop by adding
        them to a large result. The result reflects the store at the first ``next``, regardless of
        later writes. FutureRevision and Compacted are raised by the first ``next``. A small range
        is read completely by that first call.
        """
        return self._while_current(range_steps(self._space, request, self._space.revision, framed))

    def range_chunk(
        self, request: RangeRequest, revision: int, after: bytes, limit: int
    ) -> RangeChunk:
        """Read the next chunk of a streamed range. May raise FutureRevision or Compacted."""
        return read_chunk(self._space, request, revision, after, limit)

    def kv_at(self, main: int, sub: int) -> bytes | None:
        """Return the encoded KeyValue put at exactly (main, sub), or None if it was compacted."""
        return self._backend_get(KEY_BUCKET, row_key(main, sub))

    def prev_kv(self, change: Change) -> bytes | None:
        """Return the encoded KeyValue that a changed key had before the change.

        Returns None if the key did not exist, or if that value is compacted or hidden from v3
        clients.
        """
        return prev_kv(self._space, change)

    def row_of(self, key: bytes, revision: int) -> tuple[int, int] | None:
        """Return the (main, sub) of the key's value at ``revision``, or None if it had none.

        ``revision`` must not have been compacted. `kv_at` reads the value.
        """
        return self._space.index.at(key, revision)

    def history(
        self, start_revision: int, end_revision: int, with_prev: bool = True, start_sub: int = 0
    ) -> Iterator[Change]:
        """Yield the changes with ``start_revision <= revision < end_revision``, in order.

        Revisions that are completed after the first ``next`` are not included.
        Rows are read in chunks, so writes may happen between two ``next`` calls. Compacted changes
        are skipped without an error. After each pause, the caller must therefore check that its
        next revision is not below ``compact_revision``. If ``with_prev`` is false, every
        ``prev_revision`` is None, which saves an index lookup per change. ``start_sub`` skips that
        many changes of ``start_revision``.
        """
        return read_history(self._space, start_revision, start_sub, end_revision, with_prev)

    def changes_steps(self, request: ChangesRequest) -> Generator[None, None, ChangesResponse]:
        """List a range's past changes with their authors (see `key_changes`)."""
        return self._while_current(changes_steps(self._space, request))

    def history_memory_bytes(self) -> int:
        """Estimate the memory that the index needs for old revisions and deleted keys."""
        return self._space.index.history_bytes

    def rows_since(self, first: int) -> int:
        """Estimate the number of changes from the revision ``first`` on."""
        return self._space.history_length.rows(first, self._space.revision)

    def search_steps(
        self, key: bytes, end: bytes | None, first: int, work: int
    ) -> Generator[None, None, list[Record] | None]:
        """Find a range's changes without reading the history (see `history.search_steps`)."""
        return self._while_current(search_steps(self._space, key, end, first, work))

    def read_records(self, records: list[Record], with_prev: bool) -> Iterator[Change]:
        """Yield the changes that `search_steps` has found, as `history` does."""
        return read_records(self._space, records, with_prev)

    # ------------------------------------------------------------ writes

    def put_plain(self, key: bytes, value: bytes) -> int:
        """Apply a put without a lease or options and return its revision. This is the hot path."""
        return self._space.put(key, value, 0)

    def put(
        self,
        key: bytes,
        value: bytes,
        lease: int = 0,
        prev_kv: bool = False,
        ignore_value: bool = False,
        ignore_lease: bool = False,
    ) -> PutOutcome:
        """Apply a validated put. May raise LeaseNotFound or KeyNotFound."""
        space = self._space
        if lease and not space.leases.exists(lease):
            raise LeaseNotFound(lease)
        prev = None
        if prev_kv or ignore_value or ignore_lease:
            prev = space.current(key)
            if prev is None and (ignore_value or ignore_lease):
                raise KeyNotFound(key)
            if prev is not None and ignore_value:
                value = kv_value(prev)
            if prev is not None and ignore_lease:
                lease = decode_kv_meta(prev)[3]
        is_shown = prev_kv and not space.hidden.has_live(key)
        return PutOutcome(space.put(key, value, lease), prev if is_shown else None)

    def hide(self, keys: Iterable[bytes]) -> None:
        """Hide the current values of ``keys`` from v3 clients.

        The store's most recent write must have put all of these keys.
        """
        for key in keys:
            self._space.hidden.hide(key, self._space.revision)

    def hide_loaded(self, key: bytes, revision: int) -> None:
        """Hide from v3 clients a value that was put at ``revision`` and loaded from the backend."""
        self._space.hidden.hide_loaded(self._space.index, key, revision)

    def delete_range(self, request: DeleteRangeRequest) -> DeleteOutcome:
        """Run `delete_range_steps` to completion without yielding."""
        return finish(self.delete_range_steps(request))

    def delete_range_steps(
        self, request: DeleteRangeRequest
    ) -> Generator[None, None, DeleteOutcome]:
        """Apply a delete in steps. The revision does not advance if no key matches."""
        space, key, range_end = self._space, request.key, request.range_end
        assert not space.sub, "delete while another revision is being written"
        prevs = read_prev_kvs(space, key, range_end, steps.STEP_BYTES) if request.prev_kv else []
        outcome = DeleteOutcome(0, 0, prevs or [])
        if prevs is None:
            outcome.unread = Unread(
                DELETE_RESPONSE,
                main=space.revision + 1,
                space=space,
                request=RangeRequest(key=key, range_end=range_end),
                revision=space.revision,
                sub_end=SUB_END,
            )
        space.counts.deletes += 1
        budget = StepBudget(space.step_work)
        outcome.deleted = yield from delete_steps(space, key, range_end, 0, budget)
        space.publish()
        outcome.revision = space.revision
        return outcome

    def delete_response_steps(
        self, outcome: DeleteOutcome, pin: Pin
    ) -> Generator[None, None, TxnReading]:
        """Read the previous KeyValues for the response to a delete, in steps.

        This is needed if there was too much to read when the delete was applied
        (``outcome.unread``).
        """
        assert outcome.unread is not None
        return self._steps_on(pin.space, _read_deleted(outcome.revision, outcome.unread))

    def delete_keys_steps(
        self, key: bytes, range_end: bytes, lease: int, budget: StepBudget
    ) -> Generator[None]:
        """Delete a range and the keys of ``lease`` in key order, under one revision.

        ``key`` and ``range_end`` select nothing if both are empty, and ``lease`` may be 0.
        """
        space = self._space
        assert not space.sub, "delete while another revision is being written"
        yield from delete_steps(space, key, range_end, lease, budget)
        space.counts.deletes += space.sub
        space.publish()

    def txn(self, request: TxnRequest) -> TxnResult:
        """Run `txn_steps` to completion without yielding."""
        return finish(self.txn_steps(request))

    def txn_steps(self, request: TxnRequest) -> Generator[None, None, TxnResult]:
        """Apply a validated transaction in steps.

        May raise KeyNotFound, LeaseNotFound, FutureRevision or Compacted, in which case nothing has
        changed.
        """
        assert not self._space.sub, "transaction while another revision is being written"
        return txn.execute_steps(self._space, request)

    def txn_of_puts(self, puts: Puts) -> TxnResult:
        """Apply a transaction that consists only of a few puts. May raise LeaseNotFound."""
        return txn.execute_puts(self._space, puts)

    def txn_response_steps(self, result: TxnResult, pin: Pin) -> Generator[None, None, TxnReading]:
        """Finish the response to an applied transaction, in steps.

        This reads the range results that were not read when the transaction was applied.
        """
        return self._steps_on(pin.space, result.steps())

    def txn_read_steps(self, request: TxnRequest) -> Generator[None, None, TxnReading]:
        """Execute a transaction that consists only of ranges, in steps."""
        return self._while_current(txn.read_steps(self._space, request))

    # ------------------------------------------------------------ compaction and hash

    def pin(self, revision: int) -> Pin:
        """Keep `revision` readable until the pin is released.

        A write does not pin the state that its response needs, because only one member reads the
        response. That member must call this method before the next `compact_step`.
        """
        return Pin(self._space, revision)

    def retain_for(self, oldest_needed: Callable[[], int]) -> None:
        """Register watchers. `oldest_needed` returns the revision before their next event."""
        self._space.watchers.append(oldest_needed)

    def retained_revision(self) -> int:
        """Return the compact revision as it applies to existing watchers. It never decreases."""
        return self._space.advance_retained()

    def compact(self, revision: int) -> int:
        """Apply a compaction and return the current revision.

        Reads below ``revision`` are rejected immediately, and ``compact_step`` deletes the rows
        later. May raise Compacted or FutureRevision.
        """
        self._compactor.schedule(revision)
        return self._space.revision

    @property
    def compacting(self) -> bool:
        """Whether an applied compaction still has rows to delete."""
        return self._compactor.running

    @property
    def finished_compact_revision(self) -> int:
        """The revision of the last compaction that has deleted all its rows.

        The backend may not have committed those deletes yet.
        """
        return self._compactor.finished

    @property
    def compacted_rows(self) -> int:
        """The number of rows that compactions have deleted since startup."""
        return self._compactor.rows_dropped

    @property
    def compaction_hashes(self) -> list[HashKV]:
        """The hashes of the last compactions, ascending by revision."""
        return self._compactor.hashes

    def compact_step(self) -> bool:
        """Delete compacted rows for about 2 ms. Return False once all are deleted.

        Returns True without making progress while a read in progress still needs the rows.
        """
        return self._compactor.step()

    def compaction_steps(self) -> Generator[None]:
        """Run ``compact_step`` until the compaction is finished, yielding after each step."""
        while self._compactor.step():
            yield

    def hash_kv_steps(self, revision: int) -> Generator[None, None, tuple[HashKV, int]]:
        """Compute HashKV up to ``revision`` (0 for the current revision), in steps.

        Returns the hash and the store's revision at the time of the call. If a recent compaction at
        exactly ``revision`` computed a hash, that cached hash is returned. Its ``compact_revision``
        is then the revision of the compaction before that one. The first ``next`` may raise
        Compacted or FutureRevision.
        """
        return self._while_current(self._hash_kv_steps(revision))

    def _hash_kv_steps(self, revision: int) -> Generator[None, None, tuple[HashKV, int]]:
        space = self._space
        current = space.revision
        for known in self._compactor.hashes:
            if known.revision == revision:
                return known, current
        compacted = space.compact_revision
        space.pin(compacted)
        try:
            job = yield from self.hash_job_steps(revision)
            crc = yield from hash_steps(space.backend, job)
        finally:
            space.unpin(compacted)
        return HashKV(crc, job.compact_revision, job.revision), current

    def hash_job_steps(self, revision: int) -> Generator[None, None, HashJob]:
        """Prepare a job for ``hashing.hash_steps``, after finishing any running compaction.

        The caller must open the database snapshot that it will hash immediately after this
        generator returns, before another compaction can delete rows. The first ``next`` may raise
        Compacted or FutureRevision.
        """
        space = self._space
        current, compacted = space.revision, space.compact_revision
        if revision > current:
            raise FutureRevision(revision, current)
        if 0 < revision < compacted:
            raise Compacted(revision, compacted)
        revision = revision or current
        space.pin(compacted)
        try:
            while not self._compactor.is_trimmed(compacted):
                yield  # first, because the current step may not have called `pin` yet
                self._compactor.step()
            exists_any = yield from exists_any_steps(space, revision)
        finally:
            space.unpin(compacted)
        return HashJob(compacted, revision, exists_any)

    def hash_kv(self, revision: int) -> tuple[HashKV, int]:
        """Run ``hash_kv_steps`` to completion without yielding."""
        return finish(self.hash_kv_steps(revision))


def _read_deleted(revision: int, unread: Unread) -> Generator[None, None, TxnReading]:
    found = yield from unread.read_steps()
    return TxnReading(revision, deleted_parts(found))
