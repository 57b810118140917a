"""Continuous backup in the simulator: the production capture, with a sink that checks each stream.

The sink replays the batches onto the stream's base, and fails at random like a real directory.

* The replayed state equals the member's database at each periodic snapshot.
* All members and runs have the same state at the same index, so no batch contains half an entry.
* A mark never claims that a change happened over a second after a member first applied it.
* A confirmed stream contains every entry that any member had applied by the confirmed time.

The time checks are skipped once a wall clock has been set. Real files are tested in `tests/`.
"""

from bisect import bisect_left
from collections import deque
from random import Random

from petcd.core.cluster.membership import CLUSTER, CLUSTER_VERSION_KEY
from petcd.core.mvcc.authors import is_block
from petcd.core.mvcc.hashing import HashKV
from petcd.core.mvcc.loading import SCHEDULED_COMPACT
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET, parse_row_key
from petcd.server.backup.batches import Base, Batch
from petcd.server.backup.capture import Capture
from petcd.server.backup.timing import base_mark, next_mark
from petcd.server.engine import Engine
from petcd.server.process.loop_and_clocks import Environment
from petcd.storage.journal import STATE_BUCKETS
from sim.check.history import History
from sim.check.invariants import InvariantViolation

INVARIANT = "the backup differs from the cluster"
TIME_INVARIANT = "the backup has a wrong time"
TOLERANCE_MS = 1_000
# The chance per tick that the sink fails, and that it wants a snapshot.
FAILURE_CHANCE = 0.003
SNAPSHOT_CHANCE = 0.03
_HISTORY_BUCKETS = (KEY_BUCKET, b"v2")

State = dict[bytes, dict[bytes, bytes]]


class BackupRecord:
    """What the backups of all members have seen in one simulation run."""

    def __init__(self, history: History, first_index: int) -> None:
        self.first_index = first_index
        self._history = history
        self.states: dict[int, tuple[int, int]] = {}  # (revision, digest) by index
        self.applied_ms = [0]  # from `first_index` on: when a member first applied the entry
        self.snapshots = 0  # the number of snapshots that were compared

    def are_clocks_right(self) -> bool:
        """Return whether no member's wall clock has been set so far."""
        return not self._history.clocks

    def note_applied(self, index: int, now_ms: int) -> None:
        """Note that a member has applied all entries up to `index`."""
        self.applied_ms += [now_ms] * (index - self.first_index + 1 - len(self.applied_ms))


class CheckingSink:
    """The `Sink` of one run of one member. Its methods raise `InvariantViolation`."""

    def __init__(self, record: BackupRecord, random: Random) -> None:
        self._record = record
        self._random = random
        self._is_open = False
        self._items: deque[Batch | Base | int] = deque()
        self._state: State | None = None

    def is_ready(self) -> bool:
        """Let a new stream begin after a short random delay."""
        return self._random.random() < 0.5

    def is_open(self) -> bool:
        """Return whether the stream has not failed."""
        return self._is_open

    def wants_snapshot(self) -> bool:
        """Request a snapshot, or fail, at random."""
        self._is_open = self._is_open and self._random.random() > FAILURE_CHANCE
        return self._random.random() < SNAPSHOT_CHANCE

    def begin(self, base: Base) -> None:
        """Start over from `base`."""
        self._is_open, self._state, self._items = True, None, deque([base])

    def add(self, item: Batch | Base | HashKV) -> None:
        """Check the queued items, as far as their views are available."""
        if not isinstance(item, HashKV):
            self._items.append(item)
        items = self._items
        while items and not (isinstance(items[0], Base) and not items[0].view.is_settled):
            self._check(items.popleft())

    def confirm(self, current_ms: int) -> None:
        """Queue a confirmation."""
        self._items.append(current_ms)

    def end(self) -> None:
        """End the stream."""
        self._is_open = False

    def _check(self, item: Batch | Base | int) -> None:
        record = self._record
        if isinstance(item, Base):
            self._check_base(item)
        elif isinstance(item, Batch):
            self._replay(item)
        elif record.are_clocks_right():
            index = record.first_index + bisect_left(record.applied_ms, item) - 1
            if self._mark.index < index:
                raise InvariantViolation(
                    TIME_INVARIANT, f"confirmed at {item} with {self._mark}, not {index}"
                )

    def _check_base(self, base: Base) -> None:
        if base.view.is_closed:  # The member was paused for a long time.
            self._is_open = False
            self._items.clear()
            return
        stored: State = {
            name: {k: v for rows in base.view.scan_chunks(name, b"", None) for k, v in rows}
            for name in (*STATE_BUCKETS, *_HISTORY_BUCKETS, META_BUCKET, CLUSTER)
        }
        base.view.close()
        if self._state is None:
            self._mark = base_mark(base)
        else:
            self._record.snapshots += 1
            _compare(self._state, stored, base)
        self._state = stored
        self._share(base.moment.index, base.moment.revision)

    def _replay(self, batch: Batch) -> None:
        state, previous = self._state, self._mark
        assert state is not None
        revisions: set[int] = set()
        for flat in batch.flat_rows():
            state[KEY_BUCKET].update(zip(flat[::2], flat[1::2], strict=True))
            revisions.update(parse_row_key(row_key)[0] for row_key in flat[::2])
        if revisions != set(range(previous.revision + 1, batch.moment.revision + 1)):
            raise InvariantViolation(
                INVARIANT, f"rows of {sorted(revisions)} from {previous} to {batch.moment}"
            )
        for change in batch.changes():
            if not previous.revision <= change.revision <= batch.moment.revision:
                raise InvariantViolation(INVARIANT, f"{change} from {previous} to {batch.moment}")
            if change.value is None:
                state[change.bucket].pop(change.key, None)
            else:
                state[change.bucket][change.key] = change.value
        if batch.moment.index > previous.index or not batch.is_empty:
            self._mark = next_mark(previous, batch.moment)
            self._share(batch.moment.index, batch.moment.revision)
            self._check_time(batch)

    def _check_time(self, batch: Batch) -> None:
        applied_ms, mark = self._record.applied_ms, self._mark
        position = mark.index - self._record.first_index
        if batch.is_empty or position >= len(applied_ms) or not self._record.are_clocks_right():
            return
        if mark.earliest_ms > applied_ms[position] + TOLERANCE_MS:
            raise InvariantViolation(
                TIME_INVARIANT, f"{mark} was applied at {applied_ms[position]}"
            )

    def _share(self, index: int, revision: int) -> None:
        assert self._state is not None
        digest = hash(tuple(frozenset(self._state[name].items()) for name in STATE_BUCKETS))
        if self._record.states.setdefault(index, (revision, digest)) != (revision, digest):
            raise InvariantViolation(
                INVARIANT, f"two backups have different states at index {index}"
            )


def _compare(replayed: State, stored: State, base: Base) -> None:
    """Fail unless the states are equal, apart from rows that a compaction has removed."""
    for name in (*STATE_BUCKETS, *_HISTORY_BUCKETS):
        for key, _ in replayed[name].items() ^ stored[name].items():
            is_old = name in _HISTORY_BUCKETS and int.from_bytes(key[:8]) <= base.compact_revision
            if key in stored[name] or not is_old:
                raise InvariantViolation(INVARIANT, f"row {key!r} of {name!r} at {base.moment}")
    if replayed[META_BUCKET].get(SCHEDULED_COMPACT) != stored[META_BUCKET].get(SCHEDULED_COMPACT):
        raise InvariantViolation(INVARIANT, f"the compact revision at {base.moment}")
    for key, runs in stored[META_BUCKET].items():
        if is_block(META_BUCKET, key) and replayed[META_BUCKET].get(key) != runs:
            raise InvariantViolation(INVARIANT, f"the authors {key!r} at {base.moment}")
    if replayed[CLUSTER].get(CLUSTER_VERSION_KEY) != stored[CLUSTER].get(CLUSTER_VERSION_KEY):
        raise InvariantViolation(INVARIANT, f"the cluster version at {base.moment}")


def start_backup(
    engine: Engine, environment: Environment, record: BackupRecord, random: Random
) -> None:
    """Start the capture for one run of a member, before the engine starts."""
    member = engine.member
    engine.cycles.hooks.append(
        lambda: record.note_applied(member.applied_index, environment.wall_ns() // 1_000_000)
    )
    Capture(engine, environment, CheckingSink(record, random)).start()
