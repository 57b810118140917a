"""Chooses a TCP server's listen address in the same way as Go's `net.Listen`.

| host | listens on |
| --- | --- |
| `0.0.0.0`, `::` or empty | all IPv4 and IPv6 addresses, with one dual-stack socket |
| a name such as `localhost` | the name's first IPv4 address, even if IPv6 is listed first |
| an IP address | that address |
"""

import socket
from typing import Any

WILDCARDS = ("", "0.0.0.0", "::")


def bind_tcp(
    host: str, port: int, *, reuse_port: bool = False, own_family: bool = False
) -> socket.socket:
    """Return a socket that is bound but not yet listening. Raises OSError.

    By default, a wildcard host accepts both IPv4 and IPv6 connections. If `own_family` is true,
    `0.0.0.0` binds only IPv4 and `::` binds only IPv6.
    """
    takes_both = host in WILDCARDS and not own_family
    family, address = _to_bind(host or "0.0.0.0", port, takes_both)
    bound = socket.socket(family, socket.SOCK_STREAM)
    try:
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if reuse_port:
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        if family == socket.AF_INET6:
            bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, int(not takes_both))
        bound.bind(address)
    except OSError:
        bound.close()
        raise
    return bound


def address_text(name: tuple[str, int] | tuple[str, int, int, int]) -> str:
    """Format a socket address as `host:port`. IPv4-mapped addresses, which a dual-stack socket
    reports for IPv4 clients, are shown as IPv4."""
    host, port = name[0].removeprefix("::ffff:"), name[1]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _to_bind(host: str, port: int, takes_both: bool) -> tuple[int, Any]:
    """Return the address family and the socket address to bind."""
    if takes_both:
        if socket.has_dualstack_ipv6():
            return socket.AF_INET6, ("::", port)
        return socket.AF_INET, ("0.0.0.0", port)
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    family, _, _, _, address = min(found, key=lambda entry: entry[0] != socket.AF_INET)
    return family, address
