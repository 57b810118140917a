"""Runs a production member once, on the current event loop of the application's process."""

import asyncio
from collections.abc import Callable
from typing import Any

from petcd.embedded.exits import REMOVED, STOPPED, Exit, Kind
from petcd.embedded.host_process import log_of
from petcd.embedded.member import LAST_MESSAGES_S
from petcd.server.config.settings import ServerConfig
from petcd.server.hosting.host_process import OwnProcess
from petcd.server.observability.log import Logger, reason
from petcd.server.process.loop_and_clocks import EndingLoop, Loop
from petcd.server.server import Server
from petcd.server.start.config_problems import report_problems
from petcd.transport.options import TransportLimits


class SharedProcess(OwnProcess):
    """Hosts a member without changing the settings of the process, or exiting the process.

    Attributes:
        died: Resolves to the reason of the member's fatal error.
    """

    outlive = True

    def __init__(self, config: ServerConfig, log: Logger) -> None:
        super().__init__(config, log)
        self.died: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._member_loop: EndingLoop | None = None

    def connections_max(self) -> int:
        """Return the default connection limit. The application controls the open-file limit."""
        return TransportLimits().max_connections

    def loop(self, loop: Loop) -> EndingLoop:
        """Wrap `loop` so that the member's callbacks are dropped after a fatal error."""
        self._member_loop = EndingLoop(loop)
        return self._member_loop

    def loaded(self) -> None:
        """Leave the interpreter and the garbage collector unchanged."""

    def die(self, error: BaseException) -> None:
        """Stop the member's callbacks, and resolve `died`."""
        if self._member_loop is not None:
            self._member_loop.end()
        if not self.died.done():
            self.died.set_result(reason(error))


async def run(config: ServerConfig, ready: Callable[[], None], stop: asyncio.Event) -> Exit:
    """Run the member until it fails, is removed, or `stop` is set. Raises the errors of the start.

    `ready` is called when the member serves clients.
    """
    log = log_of(config)
    config = report_problems(config, log)
    host = SharedProcess(config, log)
    server = Server(config, log, host)
    stopping, starting = asyncio.ensure_future(stop.wait()), asyncio.ensure_future(server.start())
    try:
        await _first_of(starting, stopping, host.died)
        if starting.done():
            starting.result()
            ready()
            await _first_of(server.removed, stopping, host.died)
            if server.removed.done():
                await asyncio.sleep(LAST_MESSAGES_S if server.has_last_messages else 0)
                return REMOVED
        return Exit(Kind.TEMPORARY, host.died.result()) if host.died.done() else STOPPED
    finally:
        stopping.cancel()
        starting.cancel()
        await asyncio.wait([starting])
        await _shut_down(server, host)
        log.close()


async def _shut_down(server: Server, host: SharedProcess) -> None:
    """Stop gracefully, or abruptly after a fatal error, which may also occur during the stop."""
    if not host.died.done():
        stopping = asyncio.ensure_future(server.stop())
        await _first_of(stopping, host.died)
        if stopping.done() and stopping.exception() is None:
            return
        stopping.cancel()
    await server.kill()


async def _first_of(*futures: asyncio.Future[Any]) -> None:
    await asyncio.wait(futures, return_when=asyncio.FIRST_COMPLETED)
