"""A member as a guest in somebody's program: see `petcd.server.surroundings`.

The program's signals, limits, garbage collector and interpreter stay as they are. What the member
has to tell goes to the logger `petcd`, which says nothing unless the program wants to hear it.
"""

import logging
from collections.abc import Callable
from typing import Any

from petcd.embedded.clock import WallClock
from petcd.embedded.disk import DelayedData, SameThread
from petcd.embedded.links import Link, Links
from petcd.server.log import Logger
from petcd.server.loop_and_clocks import EndingLoop, Loop, Worker
from petcd.server.network import Network, PeerCalls
from petcd.server.peer_port import PeerPort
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
    """Lines for the program's own logging."""

    def __init__(self, member: str) -> None:
        super().__init__(level="debug", style="json", outputs=())
        self._member = member

    def _write(self, level: str, message: str, fields: dict[str, object]) -> None:
        number = _LEVELS[level]
        if _LOG.isEnabledFor(number):
            tail = "".join(f" {name}={value}" for name, value in fields.items())
            _LOG.log(number, "%s: %s%s", self._member, message, tail, stacklevel=3)


class PausableLoop(EndingLoop):
    """The host's loop, as a member sees it that may be paused."""

    __slots__ = ("_held",)

    def __init__(self, loop: Loop) -> None:
        super().__init__(loop)
        self._held: list[tuple[Callable[..., object], tuple[Any, ...]]] | None = None

    def pause(self) -> None:
        """Nothing is called until `resume`."""
        if self._held is None:
            self._held = []

    def resume(self) -> None:
        """What was due meanwhile is called now, in its order."""
        held, self._held = self._held or [], None
        for callback, args in held:
            self.call_soon(callback, *args)

    def _call(self, callback: Callable[..., object], args: tuple[Any, ...]) -> None:
        if self._held is None:
            super()._call(callback, args)
        else:
            self._held.append((callback, args))


class Guest:
    """The surroundings of one run of a member. `died` is called when it cannot go on."""

    processors = 1.0  # the program needs the others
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
        """See `Surroundings`: the limit of open files is the program's."""
        return TransportLimits().max_connections

    def loop(self, loop: Loop) -> EndingLoop:
        """See `Surroundings`."""
        self.member_loop = PausableLoop(loop)
        return self.member_loop

    def backend_worker(self, threads: Worker) -> Worker:
        """See `Surroundings`."""
        return SameThread() if self._in_memory else threads

    def network(self, port: PeerPort) -> tuple[Network, PeerCalls]:
        """See `Surroundings`."""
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
        """See `Surroundings`: nothing is tuned."""

    def die(self, error: BaseException) -> None:
        """See `Surroundings`."""
        if self.member_loop is not None:
            self.member_loop.end()
        self._died(error)
