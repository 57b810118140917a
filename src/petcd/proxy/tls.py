"""What a proxy shows, and whom it trusts, on each of its sides."""

from __future__ import annotations

from typing import NamedTuple

from petcd.client.tls import ClientTls
from petcd.transport.tls import contexts as tls_contexts
from petcd.transport.tls.contexts import ServerTls


class ProxyTls(NamedTuple):
    """None where TLS is not spoken."""

    calls: ClientTls | None = None
    """gRPC to members."""
    http: tls_contexts.ClientTls | None = None
    """HTTP/1.1 to their client URLs."""
    peers: tls_contexts.ClientTls | None = None
    """HTTP/1.1 to their peer URLs, where they tell who is in the cluster."""
    clients: ServerTls | None = None


PLAIN = ProxyTls()
