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

from __future__ import annotations

import asyncio
import ipaddress
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from petcd.transport.name_lookups import ask_in_thread
from petcd.transport.tls.identity import Identity

KEPT_S = 60.0
NO_KEPT_S = 1.0
KEPT_MAX = 1024
"""The most cached results. A cluster needs a few dozen."""

Hosts = tuple[str, ...]
Question = tuple[str, Hosts]
"""A source address and the host names of a certificate."""


def hosts_to_resolve(identity: Identity, address: str) -> Hosts | None:
    """The host names of which one must resolve to the address, or None if no lookup is needed."""
    has_names = identity.ip_addresses or identity.dns_names
    return identity.dns_names if has_names and not identity.is_valid_for(address) else None


def is_one_of(address: str, hosts: Hosts) -> bool:
    """Whether the system's resolver links the address to one of the host names. Blocks."""
    domains = tuple(host[1:] for host in hosts if host.startswith("*."))
    if any(name in hosts or name.endswith(domains) for name in _names_of(address)):
        return True
    return any(_plain(address) in _addresses_of(host) for host in hosts if host[:2] != "*.")


class SourceAddresses:
    """Runs and caches the DNS lookups for one event loop."""

    def __init__(self, look_up: Callable[[str, Hosts], bool] = is_one_of) -> None:
        """`look_up` may block: it runs in a thread."""
        self._look_up = look_up
        self._asked: dict[Question, tuple[asyncio.Future[bool], float]] = {}

    def is_one_of(self, address: str, hosts: Hosts) -> asyncio.Future[bool]:
        """A future that tells whether the address belongs to one of the host names."""
        question, now = (address, hosts), asyncio.get_running_loop().time()
        answer, asked_at = self._asked.get(question, (None, 0.0))
        if answer is None or (answer.done() and now - asked_at >= _kept_s(answer)):
            self._asked.pop(question, None)
            answer = ask_in_thread(f"look up {address}", partial(self._look_up, address, hosts))
            self._asked[question] = answer, now
            if len(self._asked) > KEPT_MAX:
                del self._asked[next(iter(self._asked))]
        return answer


def _kept_s(answer: asyncio.Future[bool]) -> float:
    return KEPT_S if not answer.cancelled() and answer.result() else NO_KEPT_S


def _plain(address: str) -> str:
    """Normalize an address for comparison: drop its zone, and unmap an IPv4-mapped address."""
    with suppress(ValueError):
        read = ipaddress.ip_address(address.strip().partition("%")[0])
        mapped = read.ipv4_mapped if isinstance(read, ipaddress.IPv6Address) else None
        return str(mapped or read)
    return address


def _names_of(address: str) -> list[str]:
    try:
        name, aliases, _ = socket.gethostbyaddr(_plain(address))
    except (OSError, UnicodeError):
        return []
    return [each.rstrip(".") for each in (name, *aliases)]


def _addresses_of(host: str) -> set[str]:
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError):
        return set()
    return {_plain(str(where[0])) for _, _, _, _, where in found}
