"""Lease and signal handling for `etcdctl lock` and `etcdctl elect`.

    main thread     grant lease -> wait ---> print, or run a command -> wait -> revoke
    other threads       '--> renew, acquire --^          watch the key ---^

The main thread waits by reading from a pipe. The other threads write to this pipe to wake it, and
so does Python when a signal arrives. A signal therefore ends the wait without interrupting an
operation halfway, and the main thread then releases the lock. A second signal terminates the
process.
"""

import os
import signal
from _thread import start_new_thread
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from select import select
from types import FrameType

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.errors import ClientError
from petcd.client.log import silent
from petcd.tools.lock_queue import Waiter, WaiterKeyLost, keep_lease, watch_key
from petcd.wire.lease import LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest

SIGNALS = (signal.SIGINT, signal.SIGTERM)


class Wakeup:
    """Wakes the main thread from another thread or on a signal. A signal sets `is_interrupted`.

    The main thread waits on a pipe that is Python's signal wakeup descriptor, so a signal that
    arrives just before the wait is not missed.
    """

    def __init__(self) -> None:
        self.is_interrupted = False
        self._read_fd, self._write_fd = os.pipe()
        os.set_blocking(self._write_fd, False)
        signal.set_wakeup_fd(self._write_fd)
        for one in SIGNALS:
            signal.signal(one, self._interrupt)

    def _interrupt(self, number: int, frame: FrameType | None) -> None:
        self.is_interrupted = True
        self.restore_signals()

    def wake(self) -> None:
        """Wake the current or next call of `wait`."""
        os.write(self._write_fd, b"\0")

    def wait(self, timeout_s: float | None = None) -> bool:
        """Block until `wake`, a signal or the timeout. Return whether `wake` was the cause."""
        if timeout_s is not None and not select([self._read_fd], [], [], timeout_s)[0]:
            return False
        is_woken = os.read(self._read_fd, 1) == b"\0"
        if not is_woken:
            self.is_interrupted = True
        return is_woken

    @staticmethod
    def restore_signals() -> None:
        """Restore the default handlers, so that SIGINT and SIGTERM terminate the process."""
        for one in SIGNALS:
            signal.signal(one, signal.SIG_DFL)


class Ownership:
    """A held lock or election leadership, which lasts as long as the key of `waiter` exists."""

    def __init__(self, session: Session, waiter: Waiter, wakeup: Wakeup) -> None:
        self.waiter = waiter
        self._session = session
        self._wakeup = wakeup

    def hold(self) -> bool:
        """Keep the lock or leadership, blocking until a signal arrives or ownership is lost.

        Return True after SIGINT or SIGTERM, and False if the waiter's key or its lease was lost.
        """
        self._watch_key()
        self._wakeup.wait()
        return self._wakeup.is_interrupted

    def hold_during(self, work: Callable[[], object]) -> bool:
        """Run `work` in a thread, and block until it returns or ownership is lost.

        Return whether `work` returned first. Signals do not end the wait.
        """
        self._watch_key()
        outcome = _start(work, self._wakeup)
        while not self._wakeup.wait():
            pass
        return bool(outcome)

    def _watch_key(self) -> None:
        channel, key, wake = dedicated_channel(self._session), self.waiter.key, self._wakeup.wake
        channel.log = silent

        def watch() -> None:
            with suppress(ClientError):  # if this watch fails, renewals still detect lease expiry
                watch_key(channel, key)
                wake()

        start_new_thread(watch, ())


def ignore_signals() -> None:
    """Ignore SIGINT and SIGTERM by installing handlers that do nothing.

    SIG_IGN is not used, because child processes would inherit it.
    """
    for one in SIGNALS:
        signal.signal(one, lambda *_: None)


@contextmanager
def acquired(session: Session, value: bytes, ttl_s: int, lost: str) -> Iterator[Ownership]:
    """Acquire a lock or win an election, with a lease of `ttl_s` seconds.

    The command's first argument names the lock or election, and `value` is stored in the waiter's
    key. Leaving the `with` block always revokes the lease, which deletes that key. If the lease or
    key is lost while waiting, raises CommandError with `lost` as the message.
    """
    channel = session.channel
    request = LeaseGrantRequest(TTL=ttl_s)
    lease_id = LeaseGrantResponse.decode(channel.unary(methods.LEASE_GRANT, request.encode())).ID
    wakeup = Wakeup()
    try:
        renewing = dedicated_channel(session)
        _start(lambda: keep_lease(renewing, lease_id), wakeup)
        waiter = Waiter(channel, os.fsencode(session.args[0]), lease_id)
        outcome = _start(lambda: waiter.acquire(value), wakeup)
        wakeup.wait()
        if not outcome:
            reason = "context canceled" if wakeup.is_interrupted else lost
            raise CommandError(ERROR, reason)
        if outcome[0] is not None:
            raise CommandError(ERROR, str(outcome[0]) or lost)
        yield Ownership(session, waiter, wakeup)
    finally:
        wakeup.restore_signals()
        # The thread that waits for the lock may still be using this channel. Turn off the channel's
        # logging, so that the thread prints nothing during cleanup.
        channel.log = silent
        _revoke(session, lease_id, ttl_s)


def _start(work: Callable[[], object], wakeup: Wakeup) -> list[Exception | None]:
    """Run `work` in a thread, then wake the main thread.

    The returned list receives the exception that `work` raised, or None on success.
    """
    outcome: list[Exception | None] = []

    def run() -> None:
        try:
            work()
        except (WaiterKeyLost, ClientError) as error:
            outcome.append(error)
        else:
            outcome.append(None)
        wakeup.wake()

    start_new_thread(run, ())
    return outcome


def dedicated_channel(session: Session) -> Channel:
    """Open a channel for the exclusive use of one thread."""
    return session.open_channel(session.endpoint_texts)


def _revoke(session: Session, lease_id: int, ttl_s: int) -> None:
    """Revoke the lease. Failures are ignored, because the lease then expires after its TTL."""
    with suppress(ClientError):
        channel = dedicated_channel(session)
        channel.log = silent
        channel.unary(methods.LEASE_REVOKE, LeaseRevokeRequest(ID=lease_id).encode(), float(ttl_s))
