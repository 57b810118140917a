"""The sockets of the peer port, from the start of the process until `PeerPort` serves them.

The sockets are bound but do not listen, so peers see a refused connection while the member loads.
Only a repair listens earlier, because its donor calls back (`integrity.state_download`).
"""

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager

from petcd.server.config.flag_values import is_secure
from petcd.server.config.settings import ServerConfig
from petcd.server.process.listen_sockets import Sockets
from petcd.transport.http import HttpHandler
from petcd.transport.listener import Listener
from petcd.transport.router import Router
from petcd.transport.tls.contexts import ServerTls

Listen = Callable[[HttpHandler], AbstractAsyncContextManager[None]]
"""Serves the peer port with a handler, until the context ends."""


def authenticates_peers(config: ServerConfig) -> bool:
    """Whether every peer listen URL requires a trusted client certificate (mutual TLS)."""
    has_tls = all(map(is_secure, config.listen_peer_urls))
    return has_tls and config.peer_tls.requires_client_certificate()


class PeerSockets:
    """One socket for each URL of --listen-peer-urls, in `bound`. Raises ConfigError."""

    def __init__(self, sockets: Sockets, config: ServerConfig) -> None:
        self._sockets = sockets
        self._urls = config.listen_peer_urls
        self.bound = sockets.bind(self._urls)

    @asynccontextmanager
    async def serving(self, tls: ServerTls | None, handler: HttpHandler) -> AsyncIterator[None]:
        """Serve the peer port with `handler` until the context ends. Raises OSError."""
        listener = Listener(Router(), handler)
        try:
            for bound, url in zip(self.bound, self._urls, strict=True):
                await listener.start_on(bound, tls if is_secure(url) else None)
            yield
        finally:
            await listener.close()  # closes the sockets
            self.bound = self._sockets.bind(self._urls)
