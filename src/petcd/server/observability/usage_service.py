"""Assembles the Usage service of a member, and connects the service to the client port."""

from typing import Any, Final

from petcd.api.http import PrefixHandler
from petcd.api.usage.metering import MeteredHandler, meter_methods
from petcd.api.usage.storage import StorageUsage
from petcd.api.usage.top import TOP_PATH, Respond, Top
from petcd.core.mvcc.watch_stream import WatchStream
from petcd.server.config.settings import ServerConfig
from petcd.server.engine import Engine
from petcd.server.peers.network import PeerCalls
from petcd.server.process.loop_and_clocks import Loop
from petcd.transport.call_meter import Sampler
from petcd.transport.router import Router

# How long a member waits for the report of another member.
REPORT_TIMEOUT_S: Final = 2.0


class UsageService:
    """The methods Usage and Top. `streams` maps each open watch stream to its call."""

    def __init__(
        self,
        *,
        engine: Engine,
        config: ServerConfig,
        loop: Loop,
        calls: PeerCalls,
        streams: dict[WatchStream, Any],
    ) -> None:
        def ask(member_id: int, body: bytes, done: Respond) -> None:
            calls.ask(member_id, TOP_PATH, body, REPORT_TIMEOUT_S, done)

        host, slow_s = engine.runtime, config.warning_unary_request_s
        self._loop = loop
        self._sampler = Sampler(slow_s) if config.request_accounting else None
        self.storage = StorageUsage(host, engine.opened.backend)
        self.top = Top(host=host, sampler=self._sampler, hub=engine.hub, streams=streams, ask=ask)
        engine.peer_requests.report_traffic = self.top.serve_peer
        self._tick()

    def register(self, router: Router) -> None:
        """Add both methods to a router."""
        self.storage.register(router)
        self.top.register(router)

    def meter(self, router: Router, v2: PrefixHandler | None) -> PrefixHandler | None:
        """Sample the calls of the router that the client port uses, and the requests of `v2`.

        Returns the handler to use instead of `v2`.
        """
        if self._sampler is None:
            return v2
        meter_methods(router, self._sampler)
        return None if v2 is None else MeteredHandler(v2, self._sampler)

    def _tick(self) -> None:
        self.storage.tick()
        if self._sampler is not None:
            self._sampler.restart()
        self._loop.call_later(1.0, self._tick)
