"""A member's host and ports, and the URLs that it advertises and listens on."""

import ipaddress
from dataclasses import dataclass

EVERYWHERE = "0.0.0.0"


@dataclass(frozen=True, slots=True)
class MemberAddress:
    """A member's name, host, ports and URL scheme."""

    name: str
    host: str
    client_port: int = 2379
    peer_port: int = 2380
    scheme: str = "http"

    @property
    def peer_url(self) -> str:
        """The URL that the member advertises to its peers."""
        return self._url(self.host, self.peer_port)

    @property
    def client_url(self) -> str:
        """The URL that the member advertises to clients."""
        return self._url(self.host, self.client_port)

    def listen_url(self, port: int) -> str:
        """Return the URL on which the member listens for `port`.

        The URL contains the member's `host` if that is an IP address or localhost. For any other
        DNS name, the URL contains 0.0.0.0 (all interfaces).
        """
        try:
            ipaddress.ip_address(self.host)
        except ValueError:
            named = self.host != "localhost"
            return self._url(EVERYWHERE if named else self.host, port)
        return self._url(self.host, port)

    @property
    def listen_client_urls(self) -> str:
        """The value of `--listen-client-urls`.

        With this value the member always listens on a loopback address too, so that etcdctl on the
        member's host needs no `--endpoints`.
        """
        own = self.listen_url(self.client_port)
        local = self._url("127.0.0.1", self.client_port)
        reached = ("127.", "[::]", "localhost", EVERYWHERE)
        return own if own.partition("://")[2].startswith(reached) else f"{local},{own}"

    def _url(self, host: str, port: int) -> str:
        return f"{self.scheme}://" + (f"[{host}]:{port}" if ":" in host else f"{host}:{port}")
