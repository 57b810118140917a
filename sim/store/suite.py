"""The `store` suite."""

from collections import Counter
from collections.abc import Callable, Generator
from contextlib import suppress
from random import Random
from typing import Any

from petcd.api.tenants.usage import BYTES, KEYS, METADATA_BYTES, Usage
from petcd.base.steps import StepBudget
from petcd.core.lease import Lessor
from petcd.core.mvcc.errors import Compacted, StoreReplaced
from petcd.core.mvcc.revision import LargeRevision, split_at_large
from petcd.core.mvcc.store import Store
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.storage.memory import MemoryBackend, MemoryStore
from petcd.wire import kv
from petcd.wire.header import ResponseHeader
from sim.bounds import PRODUCTION, TINY, with_bounds
from sim.check import history as h
from sim.check.invariants import InvariantViolation
from sim.check.model import Model
from sim.options import Options
from sim.outcome import Outcome
from sim.requests import answer, encoded, key_value
from sim.store.requests import LEASES, Requests, expected_range
from sim.store.streams import Stream, abridged

Steps = Generator[None]

# Consecutive seeds have these shapes: (keys, writes, watches per stream, share of large values).
SHAPES = (
    *((40, 200, 4, 0.0), (120, 150, 4, 0.0), (300, 80, 4, 0.0), (120, 150, 4, 0.0)),
    *((40, 40, 300, 0.0), (80, 60, 4, 0.1), (300, 80, 4, 0.0), (2500, 25, 2, 0.0)),
)
# A run with more keys keeps the production limits.
SMALL_KEYS_MAX = 1000
STREAMS = 2
# One further stream has up to this many watches of a single key's history.
REPLAYS_MAX = 4
# The prefixes whose usage is measured, as for a tenant's quota.
PREFIXES = (b"/", b"/00/1")


class StoreRun:
    """The run of one seed. Its methods raise InvariantViolation."""

    def __init__(self, seed: int) -> None:
        random = self._random = Random(seed)
        key_count, self._writes, self._watches_max, large_share = SHAPES[seed % len(SHAPES)]
        self.counts = Counter[str]()
        self._model = Model()
        self._events: list[h.Event] = []
        self._requests = Requests(random, self._model, key_count, large_share)
        self._streams = [
            Stream(random, self._model, self._events, self.counts) for _ in range(STREAMS)
        ]
        self._replays = Random(f"replays {seed}")
        self._streams.append(Stream(self._replays, self._model, self._events, self.counts))
        self._hashes: dict[int, int] = {}  # HashKV just before a compaction, by its revision
        self._disk = MemoryStore()
        self._start()
        for lease_id in LEASES:
            self._lessor.grant(lease_id, 60, 0.0)

    def run(self) -> None:
        """Alternate between writes and other actions, and then check the final state."""
        rare = (self._compact, self._restart, self._replace, self._settle)
        for _ in range(self._writes):
            for _ in self._write_steps(self._requests.write()):
                self._act(self._random.choice((0, 0, 1)))
            self._act(self._random.choice((0, 0, 0, 4)))
            self._notify()
            self._replay_last_key()
            self._act(self._random.choice((0, 3, 8, 20)))
            if self._random.random() < 0.3:
                self._backend.commit()
            if self._random.random() < 0.3:
                self._random.choices(rare, (8, 1, 1, 3))[0]()
        self._settle()

    def _act(self, count: int) -> None:
        """Take actions that may also happen between two steps of a write."""
        actions: dict[Callable[[], object], float] = {
            lambda: self._begin(self._range_steps(self._requests.range())): 4,
            lambda: self._begin(self._stream_range_steps()): 0.3,
            self._list_keys: 0.5,
            self._watch: 2,
            lambda: self._random.choice(self._streams[:STREAMS]).drain(): 1,
            lambda: self._random.choice(self._streams[:STREAMS]).request_progress(): 0.5,
            self._continue_reads: 5,
            self._hub.catch_up_step: 6,
            self._store.compact_step: 4,
            self._usage.step: 1,
        }
        for action in self._random.choices(list(actions), list(actions.values()), k=count):
            action()

    # -- restarts and snapshots --------------------------------------------------------------------

    def _start(self) -> None:
        self._backend = MemoryBackend(self._disk)
        self._lessor = Lessor(backend=self._backend)
        self._lessor.load()
        self._store = Store(self._backend, self._lessor)
        list(self._store.load())
        self._hub = WatchHub(self._store, _header, lambda: None)
        self._usage = Usage(self._store, PREFIXES)
        self._reads: list[Steps] = []
        for stream in self._streams:
            stream.connect(self._hub)

    def _restart(self) -> None:
        self.counts["restarts"] += 1
        self._backend.commit()
        self._start()

    def _replace(self) -> None:
        """Replace the index under the running reads and watches, as a snapshot does."""
        for stream in self._streams:
            stream.allow_cancellation()
        loading = self._store.read_steps(self._backend)
        try:
            while True:
                next(loading)
        except StopIteration as end:
            self._store.adopt(end.value)

    # -- writes ------------------------------------------------------------------------------------

    def _write_steps(self, request: Any) -> Steps:
        store, before = self._store, self._store.revision
        if type(request) is h.Put:
            put = store.put(request.key, request.value, request.lease, request.prev_kv)
            response = h.PutResponse(key_value(put.prev) if put.prev else None)
            _compare("a write", request, response, self._apply(request))
        elif type(request) is h.Revoke:
            yield from store.delete_keys_steps(b"", b"", request.id, StepBudget(store.step_work))
            self._apply(request)
        elif type(request) is h.Txn:
            result = yield from store.txn_steps(kv.TxnRequest.decode(encoded(request)[1]))
            pin = store.pin(result.oldest_read or before)
            reading = store.txn_response_steps(result, pin)
            self._begin(_response_steps(request, self._apply(request), reading, pin.release))
        else:
            message = kv.DeleteRangeRequest.decode(encoded(request)[1])
            deleted = yield from store.delete_range_steps(message)
            expected = self._apply(request)
            if deleted.unread:
                pin = store.pin(before)
                reading = store.delete_response_steps(deleted, pin)
                self._begin(_response_steps(request, expected, reading, pin.release))
            else:
                prevs = tuple(map(key_value, deleted.prevs))
                _compare("a write", request, h.DeleteResponse(deleted.deleted, prevs), expected)
        _compare("the revision", request, store.revision, self._model.revision)

    def _apply(self, request: Any) -> Any:
        response, events = self._model.apply(request)
        self._events += events
        return response

    def _notify(self) -> None:
        if changes := self._store.take_changes():
            for part in split_at_large(changes):
                if isinstance(part, LargeRevision):
                    self._hub.skip_to(part.revision)
                else:
                    self._hub.notify(part)

    def _compact(self) -> None:
        store, revision = self._store, self._requests.revision()
        if revision > self._model.compact_revision:
            if not store.compacting:
                self._hashes[revision] = store.hash_kv(revision)[0].hash
            store.compact(revision)
            self._model.compact_revision = revision

    # -- reads and watches -------------------------------------------------------------------------

    def _begin(self, read: Steps) -> None:
        """Run a read's next step, and queue the read unless it has ended."""
        with suppress(StopIteration, StoreReplaced):
            next(read)
            self._reads.append(read)

    def _continue_reads(self) -> None:
        """Advance the newest reads, so that some of the others outlast several compactions."""
        reads = self._reads[-self._random.choice((1, 1, 2, 4)) :]
        del self._reads[-len(reads) :]
        for read in reads:
            self._begin(read)

    def _range_steps(self, request: kv.RangeRequest) -> Steps:
        expected = expected_range(self._model, request)
        try:
            found = yield from self._store.range_steps(request)
            response: Any = h.RangeResponse(
                tuple(map(key_value, found.kvs)), found.count, found.more
            )
        except Compacted:
            response = h.Refused(h.COMPACTED)
        _compare("a range", request, response, expected)
        self.counts["ranges"] += 1

    def _stream_range_steps(self) -> Steps:
        """Read a range in chunks, as RangeStream does."""
        read = h.Range(*self._requests.key_range(), self._requests.revision())
        request, expected = kv.RangeRequest.decode(encoded(read)[1]), self._model.read(read)
        body, after = b"", b""
        while read.end and read.revision >= self._model.compact_revision:
            limit = self._random.choice((5, 1000))
            chunk = self._store.range_chunk(request, read.revision, after, limit)
            body, after = body + chunk.kvs, chunk.last_key
            if not after:
                _compare("a streamed range", read, answer(read, body)[0].kvs, expected.kvs)
                return
            yield

    def _list_keys(self) -> None:
        """Check the listings that the v2 API and the console use."""
        store, keys = self._store, sorted(self._model.kvs)
        start, limit = self._random.choice(self._requests.keys), self._random.choice((3, 100))
        following = [key for key in keys if key >= start]
        _compare("a listing", start, store.keys_from(start, b"", limit), following[:limit])
        prefix = start[: start.index(b"/", 1) + 1]
        firsts = {key.rpartition(b"/")[0]: key for key in reversed(following)}
        level = sorted(key for key in firsts.values() if key.startswith(prefix))
        _compare("a listing", start, store.first_level(prefix, start, limit), level[:limit])
        _compare("the key count", "", len(store), len(keys))

    def _watch(self) -> None:
        stream = self._random.choice(self._streams[:STREAMS])
        count = self._random.choice((1, 1, 1, self._watches_max))
        for _ in range(min(count, max(1, self._watches_max - len(stream.watches)))):
            stream.create(self._requests.watch())
        while len(stream.watches) > self._watches_max:
            stream.cancel_oldest()

    def _replay_last_key(self) -> None:
        """Watch all retained changes of the key that changed last, which may now be deleted."""
        if self._events and self._replays.random() < 0.5:
            stream, key = self._streams[STREAMS], self._events[-1].kv.key
            end = self._replays.choice((b"", key + b"\0"))
            stream.create(h.Watch(key, end, max(1, self._model.compact_revision)))
            if len(stream.watches) > REPLAYS_MAX:
                stream.cancel_oldest()

    # -- the state without pending work ------------------------------------------------------------

    def _settle(self) -> None:
        """Finish all reads, watches and compactions, and check what they have left."""
        store, model = self._store, self._model
        chances = [stream.stall_chance for stream in self._streams]
        for stream in self._streams:
            stream.stall_chance = 0.0
            stream.drain()
        while self._hub.catch_up_step() | store.compact_step() | self._usage.step() or self._reads:
            self._continue_reads()
        for stream, chance in zip(self._streams, chances, strict=True):
            stream.check_complete()
            stream.stall_chance = chance
        for found in store.compaction_hashes:
            _compare("a compaction's hash", found, found.hash, self._hashes[found.revision])
        rows = [(change.revision, change.key) for change in store.history(0, model.revision + 1)]
        _compare("the stored history", model.compact_revision, rows, self._retained_rows())
        for lease_id in LEASES:
            attached = self._lessor.keys(lease_id)
            _compare("a lease's keys", lease_id, list(attached), model.keys_of_lease(lease_id))
        for prefix, usage in self._usage.prefixes.items():
            kvs = [each for key, each in model.kvs.items() if key.startswith(prefix)]
            size = sum(len(each.key) + len(each.value) + METADATA_BYTES for each in kvs)
            _compare("a usage", prefix, (usage.stored[KEYS], usage.stored[BYTES]), (len(kvs), size))
        self.counts["index blocks"] += len(store._space.index.ordered._runs)

    def _retained_rows(self) -> list[tuple[int, bytes]]:
        """Return the revision and key of each change that a compaction must keep."""
        compacted = self._model.compact_revision
        kept = {(each.mod_revision, each.key) for each in self._model.at(b"", b"\0", compacted)}
        rows = ((event.kv.mod_revision, event.kv.key) for event in self._events)
        return [row for row in rows if row[0] >= compacted or row in kept]


def _response_steps(
    request: Any, expected: Any, reading: Generator[None, None, Any], release: Callable[[], None]
) -> Steps:
    """Check the response to a write, whose reads continue during later writes."""
    body = b"".join((yield from reading).with_header(b""))
    release()
    _compare("a write", request, answer(request, body)[0], expected)


def _header(revision: int) -> bytes:
    return ResponseHeader(revision=revision).encode()


def _compare(subject: str, request: object, found: object, expected: object) -> None:
    if found != expected:
        detail = f"{abridged(request)}: {abridged(found)} instead of {abridged(expected)}"
        raise InvariantViolation(f"{subject} differs from the model", detail)


def _needs(options: Options) -> str:
    """A store with few keys has many index blocks only if the blocks are tiny."""
    is_small = SHAPES[options.seed % len(SHAPES)][0] <= SMALL_KEYS_MAX
    return f"sorted_keys.RUN_KEYS={TINY}" if is_small else PRODUCTION


@with_bounds(_needs)
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Compare one store with the model."""
    run = StoreRun(options.seed)
    run.run()
    return Outcome(options, counts=run.counts)
