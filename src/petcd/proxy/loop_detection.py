"""Detects endpoints that point back to the proxy or gateway itself.

A proxy that forwards to itself would open connections endlessly for a single request. A target
address counts as this process if the process listens on the target's port, and the target's host
resolves to the listen address. If the process listens on a wildcard address such as 0.0.0.0, every
IP address of this machine counts as the listen address.
"""

import socket
from collections.abc import Iterable

Address = tuple[str, int]
"""A host name or IP address, and a port."""

_EVERYWHERE = frozenset(("0.0.0.0", "::"))


def addresses_of(host: str) -> set[str]:
    """Resolve a host to its IP addresses. Raises OSError."""
    try:
        found = socket.getaddrinfo(host or "localhost", None, type=socket.SOCK_STREAM)
    except UnicodeError as error:  # The host is not a valid DNS name.
        raise OSError(str(error)) from None
    return {str(address[4][0]) for address in found}


def own_address(target: Address, listening: Iterable[Address]) -> str | None:
    """Return the IP address of `target` if connecting to `target` would reach one of this process's
    `listening` addresses, and otherwise None.

    Blocks during name resolution. Raises OSError if the target cannot be resolved.
    """
    host, port = target
    candidates = [own_host for own_host, own_port in listening if own_port == port]
    if not candidates:
        return None
    for ip in sorted(addresses_of(host)):
        for own_host in candidates:
            if own_host in _EVERYWHERE or not own_host or ip in _EVERYWHERE:
                if _is_of_this_machine(ip):
                    return ip
            elif ip in addresses_of(own_host):
                return ip
    return None


def _is_of_this_machine(ip: str) -> bool:
    """Return whether an IP address is local, by testing whether a socket can bind to it."""
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((ip, 0))
        except OSError:
            return False
    return True
