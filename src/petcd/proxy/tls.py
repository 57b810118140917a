"""A proxy's TLS configuration, toward members and toward clients."""

from typing import NamedTuple

from petcd.client.tls import ClientTls
from petcd.transport.tls import contexts as tls_contexts
from petcd.transport.tls.contexts import ServerTls


class ProxyTls(NamedTuple):
    """The TLS configuration for each kind of connection. None means plaintext."""

    calls: ClientTls | None = None
    """For gRPC calls to members."""
    http: tls_contexts.ClientTls | None = None
    """For HTTP/1.1 requests to members' client URLs."""
    peers: tls_contexts.ClientTls | None = None
    """For HTTP/1.1 requests to members' peer URLs, which serve the member list."""
    clients: ServerTls | None = None


PLAIN = ProxyTls()
