"""Simulated watchers, which record every message that they receive.

    Watching       a watch that resumes on another member when its connection closes
    SlowWatching   a `WatchClient` that occasionally stops reading for a while

A slow watcher also uses rare options: past and future start revisions, fragmented responses and
progress requests. HELD_BYTES_MAX limits how much a member may buffer for it.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from sim import user_workload
from sim.calls import Connection, ServerCall
from sim.check import history as h
from sim.check.invariants import broken
from sim.requests import WATCH_PROGRESS, watch_create, watch_message
from sim.state import SimulationState
from sim.workload import ALL_KEYS, EVERY_KEY, RECONNECT_S

# A watcher that has been connected for this long must have received all events.
CATCH_UP_S = 2.0
# The multiplier for bytes that a slow client has not read. It lowers a member's buffer limit per
# stream, which is sized for busier clusters, to 4 KiB.
MAGNIFIED = 256
# A member may exceed that limit by one batch of history, or by the events of one Raft cycle.
HELD_BYTES_MAX = 96 * 1024
# How long a slow watcher reads, and how long it then pauses.
READS_S = (1.0, 10.0)
RESTS_S = (0.5, 3.0, 15.0, 60.0)
ASKS_PROGRESS_S = (0.1, 5.0)

Step = Callable[[Connection, ServerCall], None]


class WatchClient:
    """A watch across restarts and reconnections. Each connection is recorded as one watcher."""

    def __init__(self, sim: SimulationState, number: int, random: Random) -> None:
        self._sim = sim
        self._number = number
        self._random = random
        self._watch_request = self._draw_watch()
        self._watcher: h.Watcher | None = None
        self._connection: Connection | None = None
        self._call: ServerCall | None = None
        self._stopped = False
        self._began_s = 0.0
        self._begin()

    def _draw_watch(self) -> h.Watch:
        if self._sim.users is not None:
            return user_workload.any_watch(self._random)
        return any_watch(self._random)

    def begin_liveness_phase(self) -> None:
        """Read without pauses from now on."""

    @property
    def watcher_id(self) -> int:
        """The ID of the current watcher if it has been reading for CATCH_UP_S, otherwise 0."""
        connection = self._connection
        rested = self._sim.schedule.now_s - self._began_s > CATCH_UP_S
        if connection is None or connection.broken or self._watcher is None or not rested:
            return 0
        return self._watcher.id

    def stop(self) -> None:
        """Stop watching."""
        self._stopped = True
        if self._connection is not None:
            self._connection.close()

    def _begin(self) -> None:
        if self._stopped:
            return
        sim = self._sim
        connection = self._connection = sim.connect(self._random)
        if connection is None:
            sim.clients_process.call_later(RECONNECT_S, self._begin)
            return
        connection.on_broken = self._ended
        self._began_s = sim.schedule.now_s
        before = self._watcher
        if before is not None:
            self._watch_request = self._watch_request._replace(start_revision=next_revision(before))
        self._watcher = sim.history.watch(
            self._number,
            connection.number,
            connection.member,
            self._watch_request,
            before.id if before is not None and self._watch_request.start_revision else 0,
        )
        watcher = self._watcher
        if sim.users is not None:
            connection.token = sim.users.token_of(self._number)
        call = self._call = connection.call(
            b"/etcdserverpb.Watch/Watch",
            watch_create(self._watch_request),
            lambda body: self._heard(watcher, call.sent_s.popleft(), body),
            lambda code, text: self._ended(),
        )
        self._created(connection, self._call)
        # A watcher occasionally switches members voluntarily.
        sim.clients_process.call_later(20 + 40 * self._random.random(), self._move, connection)

    def _created(self, connection: Connection, call: ServerCall) -> None:
        """A hook that runs after the watch request is sent."""

    def _heard(self, watcher: h.Watcher, sent_s: float, body: bytes) -> None:
        message = watch_message(body, self._sim.schedule.now_s)._replace(sent_s=sent_s)
        watcher.messages.append(message)
        if message.kind == "cancelled" and self._sim.users is not None:
            self._watch_request, self._watcher = self._draw_watch(), None  # permission denied
        if message.kind in ("compacted", "cancelled"):
            self._ended()

    def _move(self, connection: Connection) -> None:
        if connection is self._connection:
            self._ended()

    def _ended(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None
            self._sim.clients_process.call_later(RECONNECT_S, self._begin)


class SlowWatchClient(WatchClient):
    """A watcher that pauses reading. Its additional choices use a separate RNG."""

    def __init__(self, sim: SimulationState, number: int, random: Random) -> None:
        self._slowness = Random(f"slow {number} {sim.options.seed}")
        self._is_slow = True
        self._is_held = False
        super().__init__(sim, number, random)

    def _draw_watch(self) -> h.Watch:
        watch_request, random = super()._draw_watch(), self._slowness
        return watch_request._replace(fragment=random.random() < 0.5)

    def begin_liveness_phase(self) -> None:
        self._is_slow = False
        if self._connection is not None and self._call is not None:
            self._read_on(self._connection, self._call)

    def _begin(self) -> None:
        """Resume the watch, or sometimes start a new watch at a past or future revision."""
        random = self._slowness
        if self._is_slow and random.random() < 0.3:
            known = max([1, *(client.known_revision for client in self._sim.client_states)])
            revision = max(1, known + random.choice((-200, -50, -5, 5, 50)))
            self._watch_request, self._watcher = (
                self._watch_request._replace(start_revision=revision),
                None,
            )
        super()._begin()

    def _created(self, connection: Connection, call: ServerCall) -> None:
        self._is_held = False
        call.magnified = MAGNIFIED
        self._later(READS_S, self._stop_reading, connection, call)
        self._later(ASKS_PROGRESS_S, self._ask_progress, connection, call)

    def _later(self, within_s: tuple[float, float], work: Step, *of: Any) -> None:
        self._sim.clients_process.call_later(self._slowness.uniform(*within_s), work, *of)

    def _stop_reading(self, connection: Connection, call: ServerCall) -> None:
        if call is self._call and not connection.broken and self._is_slow:
            self._is_held = True
            connection.hold(call)
            rest_s = self._slowness.choice(RESTS_S)
            self._later((rest_s / 2, rest_s), self._read_on, connection, call)

    def _read_on(self, connection: Connection, call: ServerCall) -> None:
        if call.held_bytes_max > HELD_BYTES_MAX:
            detail = f"{call.held_bytes_max} bytes for {self._watcher}"
            broken("too much is buffered for a slow client", detail)
        if call is self._call and not connection.broken and self._is_held:
            self._is_held = False
            self._began_s = self._sim.schedule.now_s
            connection.release(call)
            self._later(READS_S, self._stop_reading, connection, call)

    def _ask_progress(self, connection: Connection, call: ServerCall) -> None:
        if call is self._call and not connection.broken:
            connection.send(call, WATCH_PROGRESS)
            self._later(ASKS_PROGRESS_S, self._ask_progress, connection, call)


def any_watch(random: Random) -> h.Watch:
    """Return a random watch request, usually for all keys."""
    key, end = ALL_KEYS
    if random.random() < 0.4:
        key, end = random.choice(EVERY_KEY), b""
        if random.random() < 0.5:
            key, end = sorted(random.sample(EVERY_KEY, 2))
    return h.Watch(
        key,
        end,
        start_revision=random.choice((0, 0, 1)),
        prev_kv=random.random() < 0.5,
        no_put=random.random() < 0.1,
        no_delete=random.random() < 0.1,
        progress_notify=random.random() < 0.5,
    )


def next_revision(watcher: h.Watcher) -> int:
    """Return the revision at which to resume a watch; 0 means the next change."""
    position = watcher.request.start_revision
    for message in watcher.messages:
        if message.kind == "events":
            # The last revision in a fragment may be incomplete.
            last = message.events[-1].kv.mod_revision
            position = max(position, last if message.fragment else last + 1)
        elif message.kind == "compacted":
            position = max(position, message.compact_revision)
        elif message.kind == "progress" or (message.kind == "created" and position == 0):
            position = max(position, message.revision + 1)
    return position
