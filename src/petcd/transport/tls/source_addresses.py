"""Checks that a client's certificate is valid for the client's source address, as etcd does for
peers.

| the certificate lists | result |
| --- | --- |
| no IP address and no host name | valid for every address |
| the source address | valid |
| host names | valid if a name resolves to the address, or the address resolves to a name |
| only other IP addresses | invalid |

A wildcard name such as `*.example.com` can match only by reverse lookup. Lookups run in a thread,
and identical concurrent lookups are shared. A match is cached for `MATCH_TTL_S`. A mismatch is
cached only for `MISMATCH_TTL_S`, because DNS may lag after a member has moved.
"""

import asyncio
import ipaddress
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from petcd.transport.name_lookups import run_in_thread
from petcd.transport.tls.identity import Identity

MATCH_TTL_S = 60.0
MISMATCH_TTL_S = 1.0
CACHED_MAX = 1024
"""The most DNS check results that are cached. A typical cluster needs only a few dozen."""

Hosts = tuple[str, ...]
Query = tuple[str, Hosts]
"""The input of one DNS check: the client's source IP address, and the host names listed in the
client's certificate."""


def hosts_to_resolve(identity: Identity, address: str) -> Hosts | None:
    """Return the certificate's host names, one of which must resolve to `address`. Return None if
    the certificate is valid for the address without a lookup."""
    has_names = identity.ip_addresses or identity.dns_names
    return identity.dns_names if has_names and not identity.is_valid_for(address) else None


def is_one_of(address: str, hosts: Hosts) -> bool:
    """Whether one of the host names resolves to the address, or a reverse lookup of the address
    gives a matching name. Blocks while the system's resolver runs."""
    domains = tuple(host[1:] for host in hosts if host.startswith("*."))
    if any(name in hosts or name.endswith(domains) for name in _names_of(address)):
        return True
    return any(_normalized(address) in _addresses_of(host) for host in hosts if host[:2] != "*.")


class SourceAddresses:
    """Checks through DNS whether a client's source address matches a host name in its certificate,
    and caches the results. Use an instance from only one event loop."""

    def __init__(self, look_up: Callable[[str, Hosts], bool] = is_one_of) -> None:
        """`look_up` may block: it runs in a thread."""
        self._look_up = look_up
        self._cache: dict[Query, tuple[asyncio.Future[bool], float]] = {}

    def is_one_of(self, address: str, hosts: Hosts) -> asyncio.Future[bool]:
        """Return a future whose result is whether DNS links the address to one of the hosts."""
        query, now = (address, hosts), asyncio.get_running_loop().time()
        result, started_at = self._cache.get(query, (None, 0.0))
        if result is None or (result.done() and now - started_at >= _ttl_s(result)):
            self._cache.pop(query, None)
            result = run_in_thread(f"look up {address}", partial(self._look_up, address, hosts))
            self._cache[query] = result, now
            if len(self._cache) > CACHED_MAX:
                del self._cache[next(iter(self._cache))]
        return result


def _ttl_s(result: asyncio.Future[bool]) -> float:
    return MATCH_TTL_S if not result.cancelled() and result.result() else MISMATCH_TTL_S


def _normalized(address: str) -> str:
    """Normalize an address for comparison: drop its zone, and unmap an IPv4-mapped address."""
    with suppress(ValueError):
        read = ipaddress.ip_address(address.strip().partition("%")[0])
        mapped = read.ipv4_mapped if isinstance(read, ipaddress.IPv6Address) else None
        return str(mapped or read)
    return address


def _names_of(address: str) -> list[str]:
    try:
        name, aliases, _ = socket.gethostbyaddr(_normalized(address))
    except OSError, UnicodeError:
        return []
    return [each.rstrip(".") for each in (name, *aliases)]


def _addresses_of(host: str) -> set[str]:
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return set()
    return {_normalized(str(where[0])) for _, _, _, _, where in found}
