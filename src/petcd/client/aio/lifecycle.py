"""The state machine of everything that keeps working after the call that created it.

    starting ---> running <---> recovering
        |            |              |
        +------------+--------------+---> draining ---> closed

An error while `starting` is raised, unless it is transient. Every later error is retried with
backoff and jitter until the object or its client is closed, because any cause can be repaired: a
role is granted again, a quota is raised, a cluster is restored.

`petcd.client.blocking.lifecycle` is generated from this file.
"""

lazy from typing import Literal

from petcd.client import errors as e
from petcd.client.aio.io import Io
from petcd.client.backoff import Backoff

type State = Literal["starting", "running", "recovering", "draining", "closed"]
type Status = tuple[State, e.ClientError | None]

NEVER = float("inf")


class Lifecycle:
    """The state and the retry schedule of one object. `what` names the object in log messages, and
    without a name nothing is logged. Any task, thread or signal handler may call `end`."""

    def __init__(self, io: Io, what: str = "") -> None:
        self.io = io
        self.what = what
        self.error: e.ClientError | None = None
        self.has_run = self.is_ended = False
        self.started = io.event()
        """Set when the start has succeeded or failed for the first time."""
        self.closed = io.event()
        self._ended = io.event()
        self._backoff = Backoff(io)
        self.retry_at = -NEVER

    def status(self) -> Status:
        """Return the state and the current error."""
        error = self.error
        if self.is_ended:
            return "closed" if self.closed.is_set() else "draining", error
        if not self.has_run:
            return "starting", error
        return "running" if error is None else "recovering", error

    def running(self) -> None:
        """Record that the object works."""
        self.has_run, self.error = True, None
        self.started.set()

    def report(self, error: e.ClientError) -> None:
        """Record an error from which the object is recovering."""
        before, self.error = self.error, error
        self.started.set()
        # The client's monitor already logs the outages of the cluster.
        if self.what and type(before) is not type(error) and not e.is_transient(error):
            from petcd.client.logger import LOGGER  # etcdctl does not import `logging`.

            LOGGER.warning("%s failed, retrying: %s", self.what, error)

    def failed(self, error: e.ClientError, until: float = NEVER) -> None:
        """Schedule a retry, or raise `error` if it ends the object."""
        if isinstance(error, e.ClientClosed) or not (self.has_run or e.is_transient(error)):
            raise error
        # A brief success does not reset the backoff, so a failure that follows it cannot spin.
        self.retry_at = self.io.now() + self._backoff.pause_s(until)
        self.report(error)

    async def back_off(self, until: float = NEVER) -> bool:
        """Wait until the retry is due. Return False if `until` or `end` comes first."""
        if self.retry_at <= self.io.now():
            return True
        return not await self._ended.wait(min(self.retry_at, until)) and self.retry_at <= until

    async def recover(self, error: e.ClientError, until: float = NEVER) -> None:
        """Call `failed`, and then `back_off`."""
        self.failed(error, until)
        await self.back_off(until)

    async def pause(self, seconds: float) -> None:
        """Sleep for `seconds`, or until `end` is called."""
        await self._ended.wait(None if seconds == NEVER else self.io.now() + seconds)

    def end(self) -> None:
        """Start draining: the object finishes its current work, and begins no more."""
        self.is_ended = True
        self._ended.set()

    def close(self, error: e.ClientError | None = None) -> None:
        """Record that all work has ended, because of `error` or on request."""
        self.error = error
        self.end()
        self.closed.set()
        self.started.set()


class Stateful:
    """The public view of a `Lifecycle`."""

    def _status(self) -> Status:
        raise NotImplementedError

    @property
    def state(self) -> State:
        """`"starting"`, `"running"`, `"recovering"` (retrying after `error`), `"draining"`
        (finishing its work after a stop) or `"closed"`. This makes no request."""
        return self._status()[0]

    @property
    def error(self) -> e.ClientError | None:
        """The error that keeps this object from working or that closed it, or `None`."""
        return self._status()[1]
