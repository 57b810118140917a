"""Runs a production member once, in a child process. `petcd.cli.supervised` is the child's side.

    control socket, to the child     one JSON line with the flags; end of file requests a stop
    control socket, from the child   JSON lines: ["ready", ""], and the `Exit` if the child knows it
    the child's standard error       JSON log lines, which go to the application's `logging`

The child never waits for the application, so an application that holds the GIL delays only log
lines and restarts. The flags are not on the command line, where other users could read passwords.
The child has its own session, so that Ctrl-C reaches only the application, which then stops the
member when it is ready to.

This module uses a thread instead of asyncio's subprocess support, which would install a SIGCHLD
handler in the application.
"""

import asyncio
import json
import os
import selectors
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import suppress

from petcd.embedded.errors import ServerError
from petcd.embedded.exits import STOP_S, STOPPED, Exit, Kind
from petcd.embedded.host_process import HostLog
from petcd.embedded.production_options import ProductionOptions

READY = "ready"
# How often the reader checks whether the child has exited. End of file does not show that, because
# a process that the child started can keep the pipe open.
POLL_INTERVAL_S = 0.2
READ_BYTES = 1 << 16
# systemd must receive notifications only from the application. The child reads no ETCD_* variable.
_OMITTED_VARIABLES = ("NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID", "ETCD_ROOT_PASSWORD")

# `Popen` waits for the end of a pipe, which a fork by another thread would keep open.
_SPAWNING = threading.RLock()
os.register_at_fork(
    before=_SPAWNING.acquire,
    after_in_parent=_SPAWNING.release,
    after_in_child=_SPAWNING._at_fork_reinit,  # type: ignore[attr-defined]
)


class ChildProcess:
    """A started child process. Call `run` once. The constructor raises OSError or ServerError."""

    def __init__(self, options: ProductionOptions, log: HostLog) -> None:
        if not sys.executable or getattr(sys, "frozen", False):
            raise ServerError("this application has no Python executable: use process=False")
        self._arguments = options.arguments
        self._log = log
        self._reported: Exit | None = None
        self._last_output = ""
        is_forwarded = options.config.log_outputs == ("default",)
        with _SPAWNING:
            self._control, theirs = socket.socketpair()
            with theirs:
                try:
                    self._process = _spawn(theirs.fileno(), options.directory, is_forwarded)
                except BaseException:
                    self._control.close()
                    raise
        self.pid = self._process.pid

    async def run(self, ready: Callable[[], None], stop: asyncio.Event) -> Exit:
        """Wait until the child exits, and stop the child if `stop` is set.

        `ready` is called when the member serves clients.
        """
        loop = asyncio.get_running_loop()
        exited = loop.create_future()

        def on_loop(callback: Callable[..., object], *args: object) -> None:
            with suppress(RuntimeError):  # The application has closed its event loop.
                loop.call_soon_threadsafe(callback, *args)

        def follow() -> None:
            try:
                self._read(lambda: on_loop(ready))
            finally:
                on_loop(exited.set_result, None)

        stopping = asyncio.ensure_future(stop.wait())
        try:
            threading.Thread(target=follow, name="petcd.Server log", daemon=True).start()
            await asyncio.wait([exited, stopping], return_when=asyncio.FIRST_COMPLETED)
        finally:
            stopping.cancel()
            with suppress(OSError):  # Unlike `close`, this also works if a fork holds a copy.
                self._control.shutdown(socket.SHUT_WR)
        await asyncio.wait([exited], timeout=STOP_S)
        if not exited.done():
            self._log.alert("error", "killing the member, which did not stop in time")
        self._process.kill()
        await asyncio.wait([exited])
        self._control.close()
        return self._reported or self._exit_of(self._process.wait())

    def _read(self, ready: Callable[[], None]) -> None:
        """Send the flags, and handle the child's lines until the child has exited."""
        with suppress(OSError):  # The child has already exited.
            self._control.sendall(json.dumps(self._arguments).encode() + b"\n")
        errors = self._process.stderr
        with selectors.DefaultSelector() as selector:
            selector.register(self._control, selectors.EVENT_READ, bytearray())
            if errors is not None:
                selector.register(errors, selectors.EVENT_READ, bytearray())
            while selector.get_map():
                has_exited = self._process.poll() is not None
                events = selector.select(0 if has_exited else POLL_INTERVAL_S)
                if has_exited and not events:
                    break
                for key, _ in events:
                    for line in _read_lines(selector, key):
                        if key.fileobj is not errors:
                            self._on_report(line, ready)
                        elif not self._log.forward(line):
                            self._last_output = line
        if errors is not None:
            errors.close()
        self._process.wait()

    def _on_report(self, line: str, ready: Callable[[], None]) -> None:
        kind, why = json.loads(line)
        if kind == READY:
            ready()
        else:
            self._reported = Exit(Kind(kind), why)

    def _exit_of(self, code: int) -> Exit:
        if code == 0:
            return STOPPED
        if code < 0:
            why = f"its process was killed by signal {-code} ({signal.strsignal(-code)})"
            return Exit(Kind.TEMPORARY, why)
        output = f": {self._last_output}" if self._last_output else ""
        return Exit(Kind.TEMPORARY, f"its process exited with code {code}{output}")


def _spawn(control_fd: int, directory: str, is_forwarded: bool) -> subprocess.Popen[bytes]:
    environment = {k: v for k, v in os.environ.items() if k not in _OMITTED_VARIABLES}
    # The application may have found petcd through a directory that it added to `sys.path`.
    environment["PYTHONPATH"] = os.pathsep.join(os.path.abspath(path) for path in sys.path)
    return subprocess.Popen(
        [sys.executable, "-P", "-m", "petcd.cli.supervised", str(control_fd), str(os.getpid())],
        stdin=subprocess.DEVNULL,
        stderr=subprocess.PIPE if is_forwarded else None,
        pass_fds=[control_fd],
        cwd=directory,
        env=environment,
        start_new_session=True,
    )


def _read_lines(selector: selectors.BaseSelector, key: selectors.SelectorKey) -> list[str]:
    """Read from a ready file, and return its complete lines. Unregister the file at its end."""
    pending: bytearray = key.data
    try:
        data = os.read(key.fd, READ_BYTES)
    except ConnectionResetError:  # The child exited before it had read the flags.
        data = b""
    if not data:
        selector.unregister(key.fileobj)
    *lines, rest = (pending + (data or b"\n")).split(b"\n")
    pending[:] = rest
    return [line.decode(errors="replace") for line in lines if line]
