"""Runs a service in this process until SIGINT or SIGTERM, and reports its state to systemd.

    start -> READY to systemd, `on_ready` -> SIGINT or SIGTERM -> STOPPING -> stop

A signal during startup cancels the startup. `stop` is always called.
"""

import asyncio
import os
import signal
import traceback
from collections.abc import Callable
from typing import Any, Protocol

from petcd.cli.systemd import ALIVE, READY, STOPPING, Notifier
from petcd.transport.event_loop import new_event_loop

STATUS_INTERVAL_S = 1.0


class Service(Protocol):
    """A service that is started once and stopped once."""

    async def start(self) -> None: ...

    async def stop(self) -> None: ...


class Log(Protocol):
    """The logger to which this module reports out-of-memory warnings and failures to notify
    systemd."""

    def info(self, message: str, **fields: object) -> None: ...

    def warn(self, message: str, **fields: object) -> None: ...


def serve(
    service: Service,
    log: Log,
    on_ready: Callable[[], None] = lambda: None,
    status: Callable[[], str] | None = None,
) -> None:
    """Run `service` until SIGINT or SIGTERM. Exceptions from its `start` propagate.

    Under systemd, `status` is polled for the text that `systemctl status` shows.
    """
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        runner.run(_serve(service, log, on_ready, status))


async def _serve(
    service: Service, log: Log, on_ready: Callable[[], None], status: Callable[[], str] | None
) -> None:
    notifier = Notifier(os.environ)

    def report_status() -> None:
        if status is not None and notifier.address:
            notifier.set_status(status())

    def poll_status() -> None:
        report_status()
        loop.call_later(STATUS_INTERVAL_S, poll_status)

    stopped = asyncio.Event()
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(_exception_handler(log))
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, stopped.set)
    starting = asyncio.ensure_future(service.start())
    waiting = asyncio.ensure_future(stopped.wait())
    if status is not None and notifier.address:
        poll_status()
    await asyncio.wait((starting, waiting), return_when=asyncio.FIRST_COMPLETED)
    try:
        if starting.done():
            starting.result()
            report_status()
            _notify(notifier, READY, log)
            _ping_watchdog(loop, notifier, log)
            on_ready()
            await waiting
        else:
            starting.cancel()
            await asyncio.wait((starting,))
    finally:
        waiting.cancel()
        _notify(notifier, STOPPING, log)
        await service.stop()
        report_status()


def _exception_handler(log: Log) -> Callable[[asyncio.AbstractEventLoop, dict[str, Any]], None]:
    """Return the event loop's handler for unhandled exceptions."""

    def handle(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        if isinstance(context.get("exception"), MemoryError):
            log.warn(
                "out of memory; a task was aborted",
                what=context.get("message", ""),
            )
        elif not _is_lost_tls_connection(context):
            loop.default_exception_handler(context)

    return handle


def _is_lost_tls_connection(context: dict[str, Any]) -> bool:
    """Return whether uvloop reports an ordinary lost connection, which needs no traceback.

    uvloop does so if it flushes TLS records to a closed socket, and if a handshake fails just as
    the attempt to connect is cancelled.
    """
    error = context.get("exception")
    if context.get("message") == "Future exception was never retrieved":
        if not isinstance(error, OSError):
            return False
        files = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)]
        return not files or "sslproto" in files[0]  # A TCP reset has no traceback.
    return (
        context.get("message") == "Fatal error on SSL protocol"
        and isinstance(error, RuntimeError)
        and str(error).endswith("the handler is closed")
    )


def _notify(notifier: Notifier, state: str, log: Log) -> None:
    try:
        notifier.send(state)
    except OSError as error:
        log.warn("failed to notify systemd", state=state, error=str(error))


def _ping_watchdog(loop: asyncio.AbstractEventLoop, notifier: Notifier, log: Log) -> None:
    """Send a systemd watchdog ping, and schedule the next ping. The pings run on the service's own
    event loop, so systemd stops receiving them if that loop hangs."""
    if notifier.watchdog_s:
        _notify(notifier, ALIVE, log)
        loop.call_later(notifier.watchdog_s, _ping_watchdog, loop, notifier, log)
