"""Commands that wait for their turn under a lease: `lock` and `elect`.

    main thread      lease -> bell -------------> print, or run a command -> bell -> revoke
    others             '----> renew, queue up ------^      watch the key -----^

The main thread only waits for the bell, which a signal rings, too. So a signal ends any waiting,
and interrupts nothing half-way: what is held is given back. A second one ends the program.
"""

from __future__ import annotations

import os
import signal
from _thread import start_new_thread
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.lock_queue import Waiter, WaiterKeyLost, keep_lease, watch_key
from petcd.cli.ctl.session import Session
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.errors import ClientError
from petcd.client.log import silent
from petcd.wire.lease import LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest

SIGNALS = (signal.SIGINT, signal.SIGTERM)


class Bell:
    """Wakes the main thread. `is_interrupted`: by a signal.

    It is a pipe, into which Python itself writes the numbers of signals: one that comes right
    before the main thread waits is not missed.
    """

    def __init__(self) -> None:
        self.is_interrupted = False
        self._rung, self._rope = os.pipe()
        os.set_blocking(self._rope, False)
        signal.set_wakeup_fd(self._rope)
        for one in SIGNALS:
            signal.signal(one, self._interrupt)

    def _interrupt(self, number: int, frame: FrameType | None) -> None:
        self.is_interrupted = True
        self.stop_listening()

    def ring(self) -> None:
        """Whoever waits, or will, goes on."""
        os.write(self._rope, b"\0")

    def wait(self) -> None:
        """Until it has rung."""
        if os.read(self._rung, 1) != b"\0":
            self.is_interrupted = True

    @staticmethod
    def stop_listening() -> None:
        """Signals end the program again."""
        for one in SIGNALS:
            signal.signal(one, signal.SIG_DFL)


class Ownership:
    """Our turn for a name; `waiter` tells which key it hangs on."""

    def __init__(self, session: Session, waiter: Waiter, bell: Bell) -> None:
        self.waiter = waiter
        self._session = session
        self._bell = bell

    def hold(self) -> bool:
        """Until a signal comes; False when the key is gone before, with its lease or without."""
        channel, key, ring = dedicated_channel(self._session), self.waiter.key, self._bell.ring

        def watch() -> None:
            with suppress(ClientError):  # then the lease is left to tell
                watch_key(channel, key)
                ring()

        start_new_thread(watch, ())
        self._bell.wait()
        return self._bell.is_interrupted


def ignore_signals() -> None:
    """No signal ends the program, nor waits.  Programs that it starts do not inherit this."""
    for one in SIGNALS:
        signal.signal(one, lambda *_: None)


@contextmanager
def acquired(session: Session, value: bytes, ttl_s: int, lost: str) -> Iterator[Ownership]:
    """Queue up for the first argument, with a lease of `ttl_s`; the block runs when it is our turn.
    Afterwards, whatever happened, the lease is revoked and the key with it.  `lost` is the
    complaint when that goes while we queue."""
    channel = session.channel
    request = LeaseGrantRequest(TTL=ttl_s)
    lease_id = LeaseGrantResponse.decode(channel.unary(methods.LEASE_GRANT, request.encode())).ID
    bell = Bell()
    try:
        renewing = dedicated_channel(session)
        _start(lambda: keep_lease(renewing, lease_id), bell)
        waiter = Waiter(channel, os.fsencode(session.args[0]), lease_id)
        outcome = _start(lambda: waiter.acquire(value), bell)
        bell.wait()
        if not outcome:
            reason = "context canceled" if bell.is_interrupted else lost
            raise CommandError(ERROR, reason)
        if outcome[0] is not None:
            raise CommandError(ERROR, str(outcome[0]) or lost)
        yield Ownership(session, waiter, bell)
    finally:
        bell.stop_listening()
        channel.log = silent  # whoever still waits on it is left behind
        _revoke(session, lease_id, ttl_s)


def _start(work: Callable[[], None], bell: Bell) -> list[Exception | None]:
    """Do it in a thread and ring. The list gets what it has raised, or None."""
    outcome: list[Exception | None] = []

    def run() -> None:
        try:
            work()
        except (WaiterKeyLost, ClientError) as error:
            outcome.append(error)
        else:
            outcome.append(None)
        bell.ring()

    start_new_thread(run, ())
    return outcome


def dedicated_channel(session: Session) -> Channel:
    """One that nobody else uses."""
    return session.open_channel(session.endpoint_texts)


def _revoke(session: Session, lease_id: int, ttl_s: int) -> None:
    """Also when the server is gone: then it ends by itself."""
    with suppress(ClientError):
        channel = dedicated_channel(session)
        channel.log = silent
        channel.unary(methods.LEASE_REVOKE, LeaseRevokeRequest(ID=lease_id).encode(), float(ttl_s))
