"""The sockets of the peer port, from the start of the process until `PeerPort` serves them.

The sockets are bound but do not listen, so peers see a refused connection while the member loads.
Only a repair listens earlier, because its donor calls back (`callbacks`).
"""

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager

from petcd.server.config.flag_values import is_secure
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.process.listen_sockets import Sockets
from petcd.transport.http import HttpHandler
from petcd.transport.listener import Listener
from petcd.transport.router import Router
from petcd.transport.tls.contexts import ServerTls

Listen = Callable[[HttpHandler], AbstractAsyncContextManager[None]]
"""Serves the peer port with a handler, until the context ends."""


def authenticates_peers(config: ServerConfig) -> bool:
    """Whether every peer listen URL requires a client certificate of the peer CA (mutual TLS).

    --peer-client-cert-auth without a CA file does not count, because it trusts all public CAs.
    """
    return all(map(is_secure, config.listen_peer_urls)) and bool(config.peer_tls.trusted_ca_file)


def bypasses_client_auth(config: ServerConfig, *, has_auth: bool) -> bool:
    """Whether clients must authenticate, by login (`has_auth`) or certificate, but peers not."""
    is_protected = has_auth or config.client_tls.requires_client_certificate()
    return is_protected and not authenticates_peers(config)


def warn_of_open_peer_port(config: ServerConfig, log: LogLines, *, has_auth: bool) -> None:
    """Log a warning if `bypasses_client_auth`."""
    if bypasses_client_auth(config, has_auth=has_auth):
        log.warn(
            "the peer port does not authenticate its callers, who can bypass client authentication",
            listen_peer_urls=list(config.listen_peer_urls),
            advice="use only https:// peer URLs, with --peer-cert-file, --peer-key-file and "
            "--peer-trusted-ca-file; until then, restrict the peer port with a firewall",
        )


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
