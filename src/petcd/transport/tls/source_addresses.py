"""Whether a client's certificate is for the address that the client connects from.

| the certificate names | it is |
| --- | --- |
| no address and no host | for every address |
| this address | for it |
| hosts | for it if one of them has this address, or this address one of their names |
| other addresses only | not |

A host may be `*.DOMAIN`, which only the names of the address can answer. Names are looked up in a
thread, once for all who ask the same. A yes counts for `KEPT_S`, a no for `NO_KEPT_S`: name servers
learn late where a member went. Source: etcd's check of its peers.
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
"""Answers that are kept; a cluster has some dozens."""

Hosts = tuple[str, ...]
Question = tuple[str, Hosts]
"""An address, and the hosts one of which it is to be."""


def hosts_to_resolve(identity: Identity, address: str) -> Hosts | None:
    """The host names of which one must resolve to the address, or None if no lookup is needed."""
    has_names = identity.ip_addresses or identity.dns_names
    return identity.dns_names if has_names and not identity.is_valid_for(address) else None


def is_one_of(address: str, hosts: Hosts) -> bool:
    """Ask the system's resolver. Blocks."""
    domains = tuple(host[1:] for host in hosts if host.startswith("*."))
    if any(name in hosts or name.endswith(domains) for name in _names_of(address)):
        return True
    return any(_plain(address) in _addresses_of(host) for host in hosts if host[:2] != "*.")


class SourceAddresses:
    """Belongs to one event loop."""

    def __init__(self, look_up: Callable[[str, Hosts], bool] = is_one_of) -> None:
        """`look_up` runs in a thread."""
        self._look_up = look_up
        self._asked: dict[Question, tuple[asyncio.Future[bool], float]] = {}

    def is_one_of(self, address: str, hosts: Hosts) -> asyncio.Future[bool]:
        """Whether one of the hosts has this address."""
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
    """An address as it compares: IPv4 ones also come in the form of IPv6, and with an interface."""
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
