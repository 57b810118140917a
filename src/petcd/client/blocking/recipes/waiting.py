# Generated from petcd/client/aio/recipes/waiting.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""One call that waits, such as `acquire` or `pull`: its timeout, and a way to end it early.

The timeout covers the call's requests as well as its watches, so it also holds during an outage.
A timeout of 0 means "try once": such a call does not wait, and its requests have the client's
timeout.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from math import inf
from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.calls import ATTEMPT_MIN_S
from petcd.client.blocking.io import Event as Signal
from petcd.client.blocking.lifecycle import Lifecycle
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.watches import Watch
from petcd.client.durations import Duration, to_seconds
from petcd.client.forks import Owner
from petcd.client.logger import LOGGER
from petcd.client.requests.call import Call
from petcd.client.results import Event
lazy from petcd.client.blocking.lifecycle import Status

Wanted = Callable[[Event[Any]], bool]

REQUESTS_MIN_S = 1.0
"""A call's requests may always take this long in total, so that a very short timeout does not fail
to acquire a free lock."""
GRACE_S = 0.5
"""How long a request that starts just before the timeout may take. Also how long a call that gives
up waits for its cleanup, which then continues in the background."""


class WaitOver(Exception):
    """The timeout has expired, or `Wait.end` was called. Recipes return False or None instead."""


class Wait(Lifecycle):
    """The state of one waiting call. Other tasks or threads may call `end` and `wake`."""

    def __init__(
        self, context: RecipeContext[Any], timeout: Duration | None = None, what: str = ""
    ) -> None:
        super().__init__(context.io, what)
        self.until = context.until(timeout)
        self._context = context
        self.is_one_try = timeout is not None and to_seconds(timeout) <= 0
        self._requests_until = (
            context.deadline(None)
            if self.is_one_try
            else max(self.until, context.until(REQUESTS_MIN_S))
        )
        self._is_woken = False
        self._blocked: e.ClientError | None = None
        self._watches: Sequence[Watch[Any]] = ()

    @property
    def cleanup_s(self) -> float | None:
        """How long the call waits for its cleanup. None means the client's timeout."""
        has_time = self.is_one_try and not self._context.is_late(self._requests_until)
        return None if has_time else GRACE_S

    def attempt_deadline(self) -> float:
        """Return the deadline for requests that start now."""
        until = max(self._requests_until, self._context.until(GRACE_S))
        return min(until, self._context.deadline(None))

    def end(self) -> None:
        """Make the call give up."""
        super().end()
        self.wake()

    def wake(self) -> None:
        """Make the current or the next `event` call return None."""
        self._is_woken = True
        for watch in self._watches:
            watch.cancel()

    def check(self) -> None:
        """Raise WaitOver if the call must not wait any longer."""
        if self.is_ended or self._context.io.now() >= self.until:
            raise WaitOver

    def persist[T](self, step: Callable[[], T]) -> T:
        """Call `step` until it succeeds, and recover from its errors.

        Raises WaitOver, an error at the start, or the error that lasted until the timeout.
        """
        while True:
            try:
                return step()
            except e.ClientError as error:
                self.recover(error, self.until)
                if self.io.now() >= self.until:
                    raise
            self.check()

    def blocked_by(self, key: str | None) -> None:
        """Report a key without a lease that the call waits for, or None if there is no such key.

        The call keeps waiting, as Go's recipes do, because an operator or a holder that has
        rewritten its key may still delete the key.
        """
        if key is None:
            self._blocked = None
            return
        text = (
            f"waiting for the key {key!r}, which has no lease and never expires; delete the key, "
            "and store no data under the name of a recipe"
        )
        if self._blocked is None or self._blocked.message != text:
            self._blocked = e.FailedPrecondition(text)
            # Errors are printed by default, and a caller with a timeout may be polling.
            (LOGGER.error if self.until == inf else LOGGER.warning)("%s", text)

    def status(self) -> Status:
        """Also show the key that was passed to `blocked_by`."""
        (state, error), blocked = super().status(), self._blocked
        return ("recovering", blocked) if blocked and state == "running" else (state, error)

    def send[T](self, call: Call[T]) -> T:
        """Send an idempotent request. Raises WaitOver or ClientError."""
        return self.retry(partial(self._context.once, call))

    def retry[T](self, attempt: Callable[[float], T]) -> T:
        """Call `attempt` with a deadline until it no longer raises a transient error.

        Raises WaitOver, or ClientError for a permanent error. If the timeout is 0, the last
        transient error is raised instead of WaitOver.
        """
        while not self.is_ended:
            try:
                return attempt(self.attempt_deadline())
            except e.TRANSIENT as error:
                if not e.is_transient(error):
                    raise
                if self._context.is_late(self._requests_until):
                    if self.is_one_try:
                        raise
                    self.pause(self.until - self._context.io.now())
                    break
                self.recover(error, self._requests_until - ATTEMPT_MIN_S)
        raise WaitOver

    def event(
        self, *watches: Watch[Event[Any]], wanted: Wanted = lambda event: True, until: float = inf
    ) -> Event[Any] | None:
        """Return the first event that `wanted` accepts or that reports a compaction.

        Return None if the timeout or `until` passes, `wake` or `end` is called, the stream breaks
        or the client is closed. The caller then reads the state again. The watches are cancelled
        on return. Raises WaitOver if the call had to give up before it waited, or ClientError.
        """
        self.check()
        found: list[Event[Any] | e.ClientError] = []
        follow = partial(self._follow, watches, wanted, min(until, self.until), found)
        with self.watching(*watches):
            for other in watches[1:]:
                self._context.io.spawn(partial(follow, other))
            follow(watches[0])
        first = found[0] if found else None
        if isinstance(first, e.ClientError):
            if not e.is_transient(first):
                raise first
            self.recover(first, self.until)
            return None
        return first

    @contextmanager
    def watching(self, *watches: Watch[Any]) -> Iterator[None]:
        """Cancel `watches` when `wake` or `end` is called, or when the block exits.

        The watches raise all errors, after which the caller must read the keys again.
        """
        try:
            for watch in watches:
                watch._serve(self)
            self._watches = watches
            if self._is_woken or self.is_ended:
                self.wake()
            yield
        finally:
            self._watches, self._is_woken = (), False
            for watch in watches:
                watch.cancel()

    def _follow(
        self,
        watches: Sequence[Watch[Event[Any]]],
        wanted: Wanted,
        until: float,
        found: list[Event[Any] | e.ClientError],
        watch: Watch[Event[Any]],
    ) -> None:
        """Append the first wanted event of `watch`, or its error, to `found`."""
        try:
            while not found and (left := until - self._context.io.now()) > 0:
                event = watch.next(timeout=None if left == inf else left)
                if event is None:
                    break
                if event.kind == "reset" or wanted(event):
                    found.append(event)
        except e.ClientError as error:
            found.append(error)
        watches[0].cancel()


class Waits:
    """The calls that are waiting on one recipe object, so that closing the object can end them."""

    def __init__(self, context: RecipeContext[Any]) -> None:
        self._context = context
        self._active: dict[Wait, tuple[Owner, object, Signal]] = {}

    def add(self, wait: Wait, *, has_cleanup: bool = True) -> None:
        """Register the caller's wait. With `has_cleanup`, `end` waits for the `remove` call."""
        finished = self._context.io.event()
        if not has_cleanup:
            finished.set()
        self._active[wait] = Owner(), self._context.io.caller(), finished

    def remove(self, wait: Wait) -> None:
        """Unregister a wait whose call has cleaned up. Idempotent."""
        if entry := self._active.pop(wait, None):
            entry[2].set()

    def own(self) -> list[Wait]:
        """Return the waits of this process."""
        return [wait for wait, each in self._active.copy().items() if not each[0].is_inherited]

    def end(self) -> None:
        """End the waits of this process, and give their calls `GRACE_S` to clean up."""
        own = {wait: each for wait, each in self._active.copy().items() if not each[0].is_inherited}
        for wait in own:
            wait.end()
        until = self._context.until(GRACE_S)
        for _, caller, finished in own.values():
            if caller != self._context.io.caller():  # A signal handler cannot wait for its thread.
                self._context.wait(finished, until)
