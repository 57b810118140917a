# Generated from petcd/client/aio/recipes/singleton.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Runs a task in exactly one of many processes, and stops the task when leadership is lost.

The processes compete in an election, with the key layout of the `lock_queue` module. The leader
resigns only after its task has ended. If the leader cannot renew its lease, it stops the task
shortly before the lease can expire.
"""

from collections.abc import Callable
from functools import partial
from types import TracebackType
from typing import Any, Self

from petcd.client import errors as e
from petcd.client.blocking.items import check_callback, guard_block, guarded_exit, run_task
from petcd.client.blocking.lifecycle import Stateful
from petcd.client.blocking.recipes.background import Background
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.lock_queue import LockQueue, Waiter
from petcd.client.blocking.recipes.ownership import Ownership
from petcd.client.blocking.recipes.waiting import GRACE_S
from petcd.client.durations import Duration
from petcd.client.lease_clock import WAKE_CHECK_S
from petcd.client.logger import LOGGER
from petcd.client.requests.leases import whole_seconds
from petcd.client.transactions import Comparison
from petcd.client.unused import Unused
lazy from petcd.client.blocking.lifecycle import Status

STOP_SHARE = 0.2
"""The task is stopped when only this fraction of the lease's TTL remains, so that the task can end
before another process is elected."""
START_S = 5.0
"""The longest time that a `with` statement waits to raise an error at the start."""
RESTART_S = 1.0
"""The pause before a process campaigns again after its task raised an exception. The failure is
reported until the task has run for this long again, or another process leads."""


class Leadership:
    """One term as the leader. A `Singleton` passes it to its task."""

    def __init__(self, context: RecipeContext[Any], ownership: Ownership) -> None:
        self._context = context
        self._ownership = ownership

    @property
    def token(self) -> int:
        """A fencing token that increases with each term.

        Raises:
            FailedPrecondition: The token is not above one that this client had earlier, as after a
                restore without a revision bump.
        """
        return self._ownership.fencing_token()

    @property
    def guard(self) -> Comparison:
        """A transaction condition that holds only while this process is the leader."""
        return self._ownership.guard

    @property
    def is_over(self) -> bool:
        """Whether the task must stop: leadership is lost or about to expire, or the `Singleton` was
        stopped. This makes no request."""
        return self._ownership.over.is_set() or self._left_s() <= 0

    def wait(self, timeout: Duration | None = None) -> bool:
        """Wait until the task must stop. Use it instead of sleeping between two runs of a job.

        Args:
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if the task must stop, `False` if the timeout expired first.
        """
        context, over = self._context, self._ownership.over
        until = context.until(timeout)
        while not self.is_over:
            if context.io.now() >= until:
                return False
            context.wait(over, min(until, context.until(min(self._left_s(), WAKE_CHECK_S))))
        if not self._ownership.lease.is_inherited:
            over.set()  # A renewal that arrives late must not restart the term.
        return True

    def _left_s(self) -> float:
        lease = self._ownership.lease
        return lease.remaining() - lease.ttl * STOP_SHARE


Task = Callable[[Leadership], object]


class _Candidacy(Background):
    """The background job of a `Singleton` in one process, from `start` to `stop`."""

    def __init__(
        self, context: RecipeContext[Any], queue: LockQueue, ttl: float, task: Task
    ) -> None:
        super().__init__(context, f"singleton {queue.name.decode(errors='replace')!r}")
        self.leadership: Leadership | None = None
        self.runner: object = None
        """The thread or asyncio task that is running the singleton's task."""
        self._queue = queue
        self._ttl = ttl
        self._task = task
        self._has_failed = False
        self._failure: e.ClientError | None = None
        self._waiter: Waiter | None = None

    def status(self) -> Status:
        """Also report a task that fails, or that keeps running after its term."""
        (state, error), leadership, waiter = super().status(), self.leadership, self._waiter
        if self.is_ended:
            return state, error
        if leadership is None:
            is_standby = waiter is not None and waiter.was_blocked and waiter.ownership is None
            error = error or (None if is_standby else self._failure)
        elif leadership.is_over:
            late = e.Unavailable("the leadership is lost; waiting for the task to return")
            error = self._failure or late.during(self.what)
        else:
            error = leadership._ownership.status()[1] or self._failure
        return "recovering" if error and state == "running" else state, error

    def end(self) -> None:
        """Tell the job to stop the task and resign."""
        super().end()
        if leadership := self.leadership:
            leadership._ownership.over.set()

    def step(self) -> None:
        """Campaign, and lead for one term."""
        waiter = self._waiter = Waiter(self._context, self._queue, self, value=self.io.identity())
        self._has_failed = False
        try:
            ownership = waiter.take(self._ttl)
            ownership.watch(0)
            self.leadership = Leadership(self._context, ownership)
            self.check()
            self._lead(self.leadership)
        except e.ResourceExhausted:
            self.has_run = True  # A full quota does not mean that the singleton is misconfigured.
            raise
        finally:
            self.leadership = None
            waiter.leave(GRACE_S)
        if self._has_failed:
            self.pause(RESTART_S)

    def _lead(self, leadership: Leadership) -> None:
        if leadership.is_over:
            return
        LOGGER.info("%s: this process is the leader", self.what)
        job = self._context.io.spawn(partial(self._run_task, leadership))
        try:
            if self._failure is not None and not leadership.wait(RESTART_S):
                self._failure = None
            leadership.wait()
        finally:
            leadership._ownership.over.set()
            if cancel := getattr(job, "cancel", None):  # A thread cannot be cancelled.
                cancel()
            job.join()
        LOGGER.info("%s: the task has stopped", self.what)

    def _run_task(self, leadership: Leadership) -> None:
        try:
            self.runner = self._context.io.caller()
            run_task(self._task, leadership)
        except BaseException as error:
            self._has_failed = isinstance(error, Exception) or not leadership.is_over
            if self._has_failed:
                self._failure = e.callback_failed(f"the task of {self.what}", error)
            leadership._ownership.over.set()
            if not isinstance(error, Exception):
                raise
            LOGGER.exception("%s: the task failed; resigning", self.what)
        finally:
            self.runner = None


class Singleton(Stateful):
    """A task that runs in one process at a time, returned by `client.singleton`.

    Used as a context manager, it calls `start` on entry and `stop` on exit. Used as a decorator, it
    takes the decorated function as its task. A forked child neither runs nor stops its parent's
    task. The child becomes a candidate by calling `start` itself.
    """

    def __init__(
        self, context: RecipeContext[Any], queue: LockQueue, ttl: float, task: Task | None
    ) -> None:
        whole_seconds(ttl)
        check_callback("task", task)
        self._context = context
        self._queue = queue
        self._ttl = ttl
        self._task = task
        self._candidacy: _Candidacy | None = None
        advice = "use it in a `with` statement, or call start()"
        self._unused = Unused(repr(self), advice, is_background=True)

    def __call__(self, task: Task) -> Self:
        """Use the decorated function as the task."""
        check_callback("task", task)
        self._task = task
        return self

    def _own(self) -> _Candidacy | None:
        candidacy = self._candidacy
        return None if candidacy is None or candidacy.owner.is_inherited else candidacy

    def _status(self) -> Status:
        candidacy = self._own()
        return ("starting", self._unused.error) if candidacy is None else candidacy.status()

    @property
    def is_leader(self) -> bool:
        """Whether this process is the one that runs the task. This makes no request."""
        candidacy = self._own()
        leadership = None if candidacy is None else candidacy.leadership
        return leadership is not None and not leadership.is_over

    def start(self) -> None:
        """Become a candidate, and return immediately. The task runs whenever this process leads.

        Raises:
            RuntimeError: This process has already started the singleton and not stopped it.
            TypeError: The singleton has no task.
        """
        self._unused.dismiss()
        if self._task is None:
            raise TypeError(f"{self!r} has no task; pass a function, or use it as a decorator")
        if (running := self._own()) and not running.closed.is_set():
            raise RuntimeError(f"{self!r} is already running; call stop() first")
        candidacy = _Candidacy(self._context, self._queue, self._ttl, self._task)
        try:
            self._candidacy = candidacy
            candidacy.start()
        except BaseException:
            candidacy.end()
            self._candidacy = None
            raise

    def stop(self, timeout: Duration | None = None) -> bool:
        """Stop the task, wait for it to end, and resign.

        Args:
            timeout: Seconds to wait for the task. `None` waits forever. A call from the task itself
                does not wait.

        Returns:
            `True` if the task has ended, `False` if the timeout expired first. The process then
            resigns when the task ends.

        Raises:
            ClientError: The process could not become a candidate.
        """
        if candidacy := self._own():
            io, until = self._context.io, self._context.until(timeout)
            try:
                candidacy.end()
                if candidacy.runner is not None and candidacy.runner == io.caller():
                    return False
                self._context.wait(candidacy.closed, until)
            except BaseException:  # The client waits for this cleanup before it closes.
                io.finish_later(partial(candidacy.stop, until))
                raise
        return self.join(0)

    def join(self, timeout: Duration | None = None) -> bool:
        """Wait until the singleton is stopped or the client is closed.

        Args:
            timeout: Seconds to wait. `None` waits forever.

        Returns:
            `True` if this process is no longer a candidate, `False` if the timeout expired first.

        Raises:
            ClientError: The process could not become a candidate.
        """
        candidacy = self._own()
        if candidacy is None:
            return True
        is_finished = self._context.wait(candidacy.closed, self._context.until(timeout))
        error = candidacy.error
        if is_finished and error is not None and not isinstance(error, e.ClientClosed):
            raise error
        return is_finished

    def _abandon(self, before: _Candidacy | None) -> None:
        if (candidacy := self._own()) and candidacy is not before:
            candidacy.stop(self._context.deadline(None))

    def __enter__(self) -> Self:
        guard_block(self, self._context.io, partial(self._abandon, self._candidacy))
        self.start()
        candidacy, until = self._candidacy, self._context.deadline(None)
        assert candidacy is not None
        try:
            self._context.wait(candidacy.started, min(until, self._context.until(START_S)))
            if candidacy.closed.is_set():
                self.join(0)
        except BaseException:
            candidacy.end()
            self._context.io.finish_later(partial(candidacy.stop, until))
            raise
        return self

    @guarded_exit
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.stop()

    def __repr__(self) -> str:
        return f"Singleton({self._queue.name.decode(errors='replace')!r})"
