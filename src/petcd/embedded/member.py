"""The lifecycle of one embedded member, whose identity, ports and data survive restarts.

start --> running --stop--> stopped: all data is durable
            |  ^
          kill  start       connections break; written data and the port are kept
"""

import asyncio

from petcd.embedded.clock import WallClock
from petcd.embedded.disk import DataInMemory, DelayedData, MemoryDisk, SyncDelay
from petcd.embedded.host_process import EmbeddedHost, log_of
from petcd.embedded.links import Links
from petcd.server.config.settings import ServerConfig
from petcd.server.engine import Engine
from petcd.server.observability.log import Logger, reason
from petcd.server.offline.take_over import take_over_at_start
from petcd.server.server import Server
from petcd.server.start.data_on_disk import DataOnDisk
from petcd.server.start.initial_cluster import bootstrap_members, identity_of

# How long a member keeps running after its removal from the cluster, so that it can send its last
# messages. This is a few heartbeat intervals.
LAST_MESSAGES_S = 0.2


class EmbeddedMember:
    """Starts, stops, pauses and kills one member."""

    def __init__(
        self, *, config: ServerConfig, links: Links, clock: WallClock, in_memory: bool
    ) -> None:
        self.config = config
        self.id = identity_of(config, bootstrap_members(config)).NodeID
        self.failure = ""  # Why the member exited on its own, if it did.
        self.paused = False
        self._links = links
        self._clock = clock
        self._disk = MemoryDisk() if in_memory else None
        self._delay = SyncDelay()
        self._start: asyncio.Task[None] | None = None
        self._has_started = False
        self._server: Server | None = None
        self._guest: EmbeddedHost | None = None
        self._log: Logger | None = None
        # The task that cleans up after the member has exited on its own.
        self._shutdown: asyncio.Task[None] | None = None

    @property
    def name(self) -> str:
        """The member's name, as shown in the member list."""
        return self.config.name

    @property
    def is_alive(self) -> bool:
        """Whether the member is running or starting, and is not paused."""
        start = self._start
        is_lost = start is not None and start.done() and not self._has_started
        return start is not None and not is_lost and not self.paused and not self.failure

    @property
    def engine(self) -> Engine | None:
        """The member's engine, or None if the member is not running."""
        return None if self._server is None or self.failure else self._server.engine

    def begin(self) -> None:
        """Start the member in the background, unless it has already been started. Await `started`
        to wait until the member serves clients."""
        if self._start is None:
            self._has_started = False
            self._start = asyncio.get_running_loop().create_task(self._run())

    async def started(self) -> None:
        """Wait until the member serves clients. Raises the error if the start failed."""
        assert self._start is not None, self.name
        await asyncio.shield(self._start)

    async def _run(self) -> None:
        config = self.config
        log = self._log = log_of(config)
        self._delay = SyncDelay(self._delay.sync_s)
        disk = self._disk
        data = (
            DataOnDisk(config, log, take_over_at_start)
            if disk is None
            else DataInMemory(config, disk)
        )
        guest = self._guest = EmbeddedHost(
            data=DelayedData(data, self._delay),
            links=self._links,
            clock=self._clock,
            in_memory=disk is not None,
            died=self._died,
        )
        server = self._server = Server(config, log, guest)
        await server.start()
        self._has_started = True
        server.removed.add_done_callback(self._removed)
        self.slow_disk(self._delay.sync_s)

    async def stop(self) -> None:
        """Shut down gracefully: finish the running requests and sync all data.

        The member does not transfer leadership, because this method is used only when the whole
        cluster stops.
        """
        await self._end(abruptly=False)

    async def kill(self) -> None:
        """Stop immediately, breaking all connections."""
        await self._end(abruptly=True)

    async def _end(self, *, abruptly: bool) -> None:
        start, self._start = self._start, None
        if start is None:
            return
        if abruptly and self._guest is not None and self._guest.member_loop is not None:
            self._guest.member_loop.end()
        self.resume()
        start.cancel()
        await asyncio.wait([start])
        if not start.cancelled():
            # Retrieve the start task's exception, so that asyncio does not log it as never
            # retrieved. The `started` method has already reported the error.
            start.exception()
        server, self._server = self._server, None
        if server is None:  # The start was cancelled before the server was created.
            return
        self._links.ports.pop(self.id, None)
        self._delay.end()
        if self._shutdown is not None:
            await self._shutdown
        elif abruptly or not self._has_started:
            await server.kill()
        else:
            await server.stop(transfer_leadership=False)
        if self._log is not None:
            self._log.close()
        self.failure, self._shutdown = "", None

    def pause(self) -> None:
        """Stop all processing and responses, like a process that received SIGSTOP."""
        guest, server = self._guest, self._server
        if self.is_alive and guest is not None and guest.member_loop and server is not None:
            self.paused = True
            self._links.silence(self.id, True)
            guest.member_loop.pause()
            server.hold()

    def resume(self) -> None:
        """Continue after `pause`."""
        guest, server = self._guest, self._server
        if self.paused and guest is not None and guest.member_loop and server is not None:
            self.paused = False
            guest.member_loop.resume()
            self._links.silence(self.id, False)
            server.resume()

    def slow_disk(self, sync_s: float) -> None:
        """Add `sync_s` seconds to each WAL sync from now on."""
        self._delay.sync_s = sync_s

    def skip(self, span_s: float) -> None:
        """Advance the member's timers by `span_s` seconds. If the member is paused, its timers
        advance when it resumes."""
        guest, engine = self._guest, self.engine
        if engine is not None and guest is not None and guest.member_loop is not None:
            if self.paused:
                guest.member_loop.call_soon(engine.timers.skip, span_s)
            else:
                engine.timers.skip(span_s)

    def _died(self, error: BaseException) -> None:
        self._end_itself(f"failed: {reason(error)}", 0.0)

    def _removed(self, removed: asyncio.Future[None]) -> None:
        """Shut down after removal from the cluster, allowing time to send the last messages."""
        if self._start is not None:
            self._end_itself("was removed from the cluster", LAST_MESSAGES_S)

    def _end_itself(self, why: str, grace_s: float) -> None:
        """Stop the member after `grace_s` seconds, and record `why` in `failure`.

        This replaces the process exit of a standalone server after a fatal error or a removal from
        the cluster.
        """
        server, log = self._server, self._log
        if self._shutdown is None and server is not None and log is not None:
            self.failure = why
            log.error("a member has exited", error=why)
            self._shutdown = asyncio.get_running_loop().create_task(_kill_after(server, grace_s))


async def _kill_after(server: Server, grace_s: float) -> None:
    await asyncio.sleep(grace_s)
    await server.kill()
