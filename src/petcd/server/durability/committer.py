"""Commits the backend in the background, off the request path.

Writes collect in the backend's buffer, where reads can see them. Every 100 ms, 10,000 writes or 4
MiB, a worker thread writes and syncs the buffer as one LMDB transaction. A crash before the commit
loses nothing, because the entries are durable in the WAL and are applied again.

Invariants: no commit starts while an entry is half applied. `synced_index` is the applied index
that is known to be on disk, and WAL segments may be released only up to that index.

One commit runs at a time. Writes made during a commit go into the next commit, even if the applied
index has not changed. Two commits can therefore have the same applied index. To wait for the commit
that contains the caller's writes, `when_synced` uses a commit counter instead of the index.
"""

from collections import deque
from collections.abc import Callable
from concurrent.futures import Future

from petcd.server.process.loop_and_clocks import Environment
from petcd.storage.backend import Backend, Batch
from petcd.storage.errors import BackendCorrupt

# A commit starts when the buffer reaches this size. The limit bounds memory use, because during a
# commit each row is held twice: in the buffer and in LMDB's pages.
COMMIT_BYTES = 4 << 20


class Committer:
    """Schedules and runs backend commits. All methods run on the loop thread."""

    def __init__(
        self,
        *,
        environment: Environment,
        backend: Backend,
        applied_index: Callable[[], int],
        is_entry_unfinished: Callable[[], bool],
        on_failure: Callable[[BaseException], None],
        interval_s: float,
        operations_max: int,
    ) -> None:
        self.synced_index = applied_index()
        self.observers: list[Callable[[float], None]] = []  # receive each commit's duration
        self._loop = loop = environment.loop
        self._stopwatch_s = environment.stopwatch_s
        self._worker = environment.backend_worker
        self._backend = backend
        self._applied_index = applied_index
        self._is_entry_unfinished = is_entry_unfinished
        self._on_failure = on_failure
        self._interval_s = interval_s
        self._operations_max = operations_max
        self._running = False
        self._held = False
        self._holding: deque[Callable[[], None]] = deque()
        self._last_s = loop.time()
        self._begun = 0  # number of commits started
        # Callbacks, each with the number of the commit that it waits for.
        self._waiting: list[tuple[int, Callable[[], None]]] = []
        self._at_start: list[tuple[Callable[[], None], Callable[[], None]]] = []

    def maybe_commit(self) -> None:
        """Start a commit if the buffer has reached its operation, size or age limit.

        Call this after each apply step. A commit that had to wait for an entry then starts too.
        """
        pending = self._backend.pending
        if not pending or self._running or self._held:
            return
        if (
            self._waiting
            or self._at_start
            or pending >= self._operations_max
            or self._loop.time() - self._last_s >= self._interval_s
            or self._backend.pending_bytes() >= COMMIT_BYTES
        ):
            self._start()

    def when_synced(self, done: Callable[[], None]) -> None:
        """Call `done` once everything written so far is on disk."""
        if self._backend.pending:
            self._waiting.append((self._begun + 1, done))
        elif self._running:
            self._waiting.append((self._begun, done))
        else:
            done()
            return
        if not self._running and not self._held:
            self._start()

    def around_next_commit(self, begun: Callable[[], None], done: Callable[[], None]) -> None:
        """Start a commit as soon as possible, even if no writes are pending.

        `begun` is called when the commit takes the pending writes, and `done` when the database
        contains exactly the writes up to that moment.
        """
        self._at_start.append((begun, done))
        if not self._running and not self._held:
            self._start()

    def hold(self, idle: Callable[[], None]) -> None:
        """Suspend commits until `resume`, and call `idle` once no commit is running.

        Only one caller can suspend commits at a time. Other callers are queued until that caller
        calls `resume`.
        """
        if self._held:
            self._holding.append(idle)
            return
        self._held = True
        if self._running:
            self._waiting.append((self._begun, idle))
        else:
            idle()

    def resume(self) -> None:
        """End the suspension of commits that `hold` started.

        If another caller of `hold` is waiting, commits stay suspended for that caller.
        """
        self._held = False
        if self._holding:
            self.hold(self._holding.popleft())
            return
        if (self._waiting or self._at_start) and not self._running:
            self._start()

    def installed(self, index: int) -> None:
        """Record that a snapshot, durable up to `index`, has replaced the backend.

        The caller must have suspended commits with `hold`, and no commit may be running.
        """
        assert self._held and not self._running, (self._held, self._running)
        # Count the snapshot installation as a commit, so that the `when_synced` callbacks that wait
        # for the next commit are called.
        self._begun += 1
        self._finish(index)

    def commit_now(self) -> None:
        """Commit synchronously, for a clean shutdown. No commit may be running."""
        assert not self._running and not self._is_entry_unfinished()
        batch = self._backend.begin_commit()
        if batch is not None:
            self._backend.write_commit(batch)
            self._backend.end_commit(batch)
        self.synced_index = self._applied_index()

    @property
    def is_running(self) -> bool:
        """Whether a commit is under way."""
        return self._running

    def _start(self) -> None:
        if self._is_entry_unfinished():
            return
        index = self._applied_index()
        self._begun += 1
        while self._at_start:
            begun, done = self._at_start.pop()
            begun()
            self._waiting.insert(0, (self._begun, done))  # before others can start a commit
        batch = self._backend.begin_commit()
        if batch is None:
            self._finish(index)
            return
        self._running = True
        started_s = self._stopwatch_s()
        future = self._worker.submit(self._backend.write_commit, batch)

        def written(done: "Future[None]") -> None:
            self._loop.call_soon_threadsafe(self._written, done, batch, index, started_s)

        future.add_done_callback(written)

    def _written(self, future: "Future[None]", batch: Batch, index: int, started_s: float) -> None:
        self._running = False
        error = future.exception()
        if error is not None:
            self._on_failure(error)
            return
        try:
            self._backend.end_commit(batch)
        except BackendCorrupt as corruption:
            self._on_failure(corruption)
            return
        for observer in self.observers:
            observer(self._stopwatch_s() - started_s)
        self._finish(index)

    def _finish(self, index: int) -> None:
        self.synced_index = index
        self._last_s = self._loop.time()
        due = [done for wanted, done in self._waiting if wanted <= self._begun]
        self._waiting = [item for item in self._waiting if item[0] > self._begun]
        for done in due:
            done()
        if (self._waiting or self._at_start) and not self._held and not self._running:
            self._start()
