"""The host environment of a member that runs inside another application.

The member leaves the application's signal handlers, resource limits, garbage collector and
interpreter settings unchanged. It logs to the `petcd` logger, which is silent unless the
application configures logging.
"""

import json
import logging
from collections.abc import Callable
from typing import Any

from petcd.base.go_text.redaction import redact_urls
from petcd.embedded.clock import WallClock
from petcd.embedded.disk import DelayedData, InlineUnlessDelayed, SameThread
from petcd.embedded.links import Link, Links
from petcd.server.config.settings import ServerConfig
from petcd.server.hosting.peer_port import PeerPort
from petcd.server.observability.log import Logger
from petcd.server.peers.network import Network, PeerCalls
from petcd.server.process.loop_and_clocks import EndingLoop, Loop, WalWorker, Worker
from petcd.storage.anchors import real_paths
from petcd.transport.options import TransportLimits

_LEVELS = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warn": logging.WARNING,
    "error": logging.ERROR,
    "panic": logging.CRITICAL,
    "fatal": logging.CRITICAL,
}
_LOG = logging.getLogger("petcd")
_LOG.addHandler(logging.NullHandler())


class HostLog(Logger):
    """Forwards a member's log lines to the standard `logging` module."""

    def __init__(self, member: str) -> None:
        super().__init__(level="debug", style="json", outputs=())
        self._member = member

    def _write(self, level: str, message: str, fields: dict[str, object]) -> None:
        number = _LEVELS.get(level, logging.ERROR)
        fields.pop("caller", None)
        if _LOG.isEnabledFor(number):
            tail = "".join(f" {name}={value}" for name, value in fields.items())
            text = redact_urls(real_paths(message + tail))
            _LOG.log(number, "%s: %s", self._member, text, stacklevel=3)

    def forward(self, line: str) -> bool:
        """Log a line from the standard error of the member's child process.

        Returns False if the line is not a JSON log record, such as a line of a traceback.
        """
        try:
            fields = json.loads(line)
            level, message = fields.pop("level"), fields.pop("msg")
            del fields["ts"], fields["caller"]
        except ValueError, LookupError, AttributeError, TypeError:
            self._write("error", line, {})
            return False
        self._write(level, message, {name.replace("-", "_"): v for name, v in fields.items()})
        return True

    def alert(self, level: str, message: str, **fields: object) -> None:
        """Log a line, or print it to standard error if the application has no log handler."""
        loggers = (_LOG, logging.root) if _LOG.propagate else (_LOG,)
        handlers = [handler for logger in loggers for handler in logger.handlers]
        if logging.lastResort and all(isinstance(h, logging.NullHandler) for h in handlers):
            tail = "".join(f" {name}={value}" for name, value in fields.items())
            text = f"petcd: {self._member}: {message}{tail}"
            logging.lastResort.handle(logging.makeLogRecord({"msg": text}))
        else:
            self._write(level, message, fields)


def log_of(config: ServerConfig) -> Logger:
    """Return a logger that forwards to `logging`, unless `log_outputs` is configured."""
    if config.log_outputs == ("default",):
        return HostLog(config.name)
    return Logger(
        level=config.log_level,
        style=config.log_format,
        outputs=config.log_outputs,
        rotation=config.log_rotation,
    )


class PausableLoop(EndingLoop):
    """Wraps the application's event loop, so that one member's callbacks can be paused while the
    rest of the application keeps running."""

    __slots__ = ("_held",)

    def __init__(self, loop: Loop) -> None:
        super().__init__(loop)
        self._held: list[tuple[Callable[..., object], tuple[Any, ...]]] | None = None

    def pause(self) -> None:
        """Hold back all callbacks until `resume`."""
        if self._held is None:
            self._held = []

    def resume(self) -> None:
        """Schedule the held callbacks in their original order."""
        held, self._held = self._held or [], None
        for callback, args in held:
            self.call_soon(callback, *args)

    def _call(self, callback: Callable[..., object], args: tuple[Any, ...]) -> None:
        if self._held is None:
            super()._call(callback, args)
        else:
            self._held.append((callback, args))


class EmbeddedHost:
    """The host environment of an embedded member. Each start of the member gets a new instance.

    If the member hits a fatal error, this class calls `died` with the error instead of exiting the
    process.
    """

    # The member assumes that it has one CPU, and leaves the other CPUs to the application.
    processors = 1.0
    outlive = True

    def __init__(
        self,
        *,
        data: DelayedData,
        links: Links,
        clock: WallClock,
        in_memory: bool,
        died: Callable[[BaseException], None],
    ) -> None:
        self.data = data
        self.member_loop: PausableLoop | None = None
        self.wall_ns = clock.now_ns
        self._links = links
        self._in_memory = in_memory
        self._died = died

    def connections_max(self) -> int:
        """Return the default connection limit, without reading or raising the process's open-file
        limit, which the application controls."""
        return TransportLimits().max_connections

    def loop(self, loop: Loop) -> EndingLoop:
        """Wrap the host's event loop so that the member can be paused."""
        self.member_loop = PausableLoop(loop)
        return self.member_loop

    def wal_worker(self, thread: WalWorker) -> WalWorker:
        """Return the worker for WAL operations. An in-memory WAL needs `thread` only for delays."""
        return InlineUnlessDelayed(self.data.delay, thread) if self._in_memory else thread

    def backend_worker(self, threads: Worker) -> Worker:
        """Return the worker for backend jobs: `threads` for a backend on disk, or a worker that
        runs jobs inline for the in-memory backend, which is not thread-safe."""
        return SameThread() if self._in_memory else threads

    def network(self, port: PeerPort) -> tuple[Network, PeerCalls]:
        """Route the member's peer traffic through a `Link`, so that tests can partition it."""
        member_id = port.network.context.identity.member_id
        self._links.ports[member_id] = port
        link = Link(
            links=self._links,
            port=port,
            member_id=member_id,
            loop=port.network.client.loop,
            in_memory=self._in_memory,
        )
        return link, link

    def loaded(self) -> None:
        """Do nothing. The server calls this hook after loading the member's data.

        A standalone member tunes the interpreter and the garbage collector here, but an embedded
        member must leave those settings to the application.
        """

    def die(self, error: BaseException) -> None:
        """Stop the member's callbacks and report the error, instead of exiting the process."""
        if self.member_loop is not None:
            self.member_loop.end()
        self._died(error)
