"""Runs a member's multi-step operations as coroutines, on asyncio's loop or on the simulator's.

A coroutine awaits a `Promise`, which a callback resolves:

    hashed = Promise[int]()
    scheduler.run(steps, Promise.resolve, hashed, name="hash")
    await hashed

Unlike an asyncio task, the coroutine starts inside `Tasks.start` and resumes inside
`Promise.resolve`. No other event runs in between, so what the callback reported is still true after
the `await`. Anything that was checked before the `await` may have changed: never await between a
safety check and the step that it permits.

An unexpected exception in one of the member's operations stops the member, because the operation
may have left the state half changed. An exception in a request handler (`Tasks.handle`) fails only
the request. A handler therefore runs each operation of the member with `Tasks.spawn`.

Every awaited promise must be resolved, even if the client has gone. `Tasks` keeps a suspended
coroutine until then.

`Tasks.close` runs the `finally` and `with` blocks of suspended coroutines. A member calls it after
its backend worker has stopped, and before it closes its files.
"""

import asyncio
from collections.abc import Callable, Coroutine, Generator
from functools import partial
from typing import Any, Protocol

from petcd.api.errors import INTERNAL, CallError, is_expected
from petcd.base.tracebacks import without_frames
from petcd.core.cluster import ChangeRejected
from petcd.core.member.errors import RequestError

type Operation[ResultT] = Coroutine[Any, Any, ResultT]


class Timer(Protocol):
    """A scheduled callback."""

    def cancel(self) -> None:
        """Cancel the callback."""


class Clock(Protocol):
    """The event loop's time and timers."""

    def time(self) -> float:
        """Return monotonic time in seconds."""

    def call_later(self, delay_s: float, callback: Callable[[], object], /) -> Timer:
        """Schedule `callback` to run after `delay_s` seconds."""


class Promise[ResultT]:
    """The future outcome of a callback API. One coroutine awaits it, once."""

    def __init__(self) -> None:
        self.is_resolved = False
        self.waiter = ""  # the name of the operation that awaits the promise
        self._outcome: ResultT | Exception | None = None
        self._wake: Callable[[], None] | None = None

    def resolve(self, outcome: ResultT | Exception | None = None) -> None:
        """Make the `await` return `outcome`, or raise it. Only the first call has an effect."""
        if not self.is_resolved:
            self.is_resolved, self._outcome = True, outcome
            wake, self._wake = self._wake, None
            if wake is not None:
                wake()

    async def succeeds(self) -> bool:
        """Await the outcome, and return only whether it is a result rather than an error."""
        try:
            await self
        except Exception as error:
            without_frames(error)
            return False
        return True

    def __await__(self) -> Generator[Any, Any, ResultT]:
        # An error is sent, and not thrown: mypyc forwards `throw` with a deprecated signature.
        outcome: ResultT | Exception = yield self
        if isinstance(outcome, Exception):
            raise outcome
        return outcome


class Tasks:
    """The running coroutines of one member. All methods run on the loop thread."""

    def __init__(self, loop: Clock, die: Callable[[BaseException], None]) -> None:
        self._loop = loop
        self._die = die
        self._suspended: dict[Operation[Any], Promise[Any]] = {}
        self._is_closed = False

    def start(self, operation: Operation[object]) -> None:
        """Run a background operation. Any exception that it raises is fatal."""
        self._advance(operation, None, False, None)

    def serve[ResultT, ContextT](
        self,
        operation: Operation[ResultT],
        finish: Callable[[ContextT, ResultT | Exception], None],
        context: ContextT,
    ) -> None:
        """Run a requested operation, and call `finish(context, outcome)` when it ends.

        The outcome is the result, a RequestError, a ChangeRejected, or the error that the last
        `await` raised. Any other exception is a programming error, and fatal.
        """
        self._advance(operation, partial(finish, context), False, None)

    def spawn[ResultT](self, operation: Operation[ResultT]) -> Promise[ResultT]:
        """Start `operation` as `serve` does, and return a promise of its outcome."""
        outcome: Promise[ResultT] = Promise()
        self.serve(operation, Promise.resolve, outcome)
        return outcome

    def handle[ResultT, ContextT](
        self,
        handler: Operation[ResultT],
        finish: Callable[[ContextT, ResultT | Exception], None],
        context: ContextT,
    ) -> None:
        """Run the handler of a client's request, and call `finish(context, outcome)` when it ends.

        No exception is fatal. The outcome is the result, an expected error, or the error that the
        last `await` raised. Any other exception is a programming error: the event loop logs it, and
        the outcome is a CallError with the code INTERNAL.
        """
        self._advance(handler, partial(finish, context), True, None)

    def now_s(self) -> float:
        """Return the loop's monotonic time, in which `sleep` and `wait` are measured."""
        return self._loop.time()

    def sleep(self, delay_s: float) -> Promise[None]:
        """Return a promise that is resolved after `delay_s` seconds."""
        elapsed = Promise[None]()
        self._loop.call_later(delay_s, elapsed.resolve)
        return elapsed

    async def wait(self, promise: Promise[Any], timeout_s: float) -> bool:
        """Return whether `promise` is resolved within `timeout_s`. Await it for the outcome."""
        if not promise.is_resolved:
            either = Promise[None]()
            timer = self._loop.call_later(timeout_s, either.resolve)
            promise._wake = either.resolve
            await either
            promise._wake = None
            timer.cancel()
        return promise.is_resolved

    def close(self) -> None:
        """Abandon all operations without an outcome, and run no new ones."""
        self._is_closed = True
        suspended, self._suspended = self._suspended, {}
        for promise in suspended.values():
            promise._wake = None
        for operation in suspended:
            operation.close()

    def _advance(
        self,
        operation: Operation[Any],
        end: Callable[[Any], None] | None,
        is_handler: bool,
        awaited: Promise[Any] | None,
    ) -> None:
        """Resume `operation` until it awaits an unresolved promise, or `end` gets its outcome."""
        self._suspended.pop(operation, None)
        value = None
        while not self._is_closed:
            if awaited is not None:
                if not awaited.is_resolved:
                    assert awaited._wake is None, "two coroutines await one promise"
                    awaited._wake = partial(self._advance, operation, end, is_handler, awaited)
                    awaited.waiter = getattr(operation, "__qualname__", "")
                    self._suspended[operation] = awaited
                    return
                value, awaited._outcome = awaited._outcome, None
            try:
                awaited = operation.send(value)
                continue
            except StopIteration as stop:
                outcome = stop.value
            except Exception as error:
                is_outcome = error is value or isinstance(error, (RequestError, ChangeRejected))
                if end is not None and (is_outcome or (is_handler and is_expected(error))):
                    outcome = without_frames(error)
                elif is_handler:
                    self._loop.call_later(0, partial(_raise, error))
                    outcome = CallError(INTERNAL, "internal error")
                else:
                    value = None  # The fatal error keeps its traceback.
                    self._die(error)
                    return
            finally:
                if isinstance(value, Exception):  # Its traceback refers to this frame.
                    without_frames(value)
                value = None
            if end is not None:
                end(outcome)
            return
        operation.close()


def _raise(error: Exception) -> None:
    raise error


async def callback_arguments(start: Callable[[Callable[..., None]], object]) -> tuple[Any, ...]:
    """In an asyncio task, call `start(callback)`, and return what the callback later receives."""
    future: asyncio.Future[tuple[Any, ...]] = asyncio.get_running_loop().create_future()

    def settle(*arguments: Any) -> None:
        if not future.done():  # A stopping member cancels the task.
            future.set_result(arguments)

    start(settle)
    return await future
