"""Resolves host names, with at most one lookup in flight per name.

```
  addresses("m2") --.                           .--> the lookup's result
  addresses("m2") ---+--> one lookup of "m2" --+
  addresses("m3") -------> one lookup of "m3"   '--> or the last known addresses
```

The system resolver blocks for ten seconds or more when no name server responds. An event loop has
few resolver threads, so retries for one unresolvable name could occupy all of them. Each lookup
therefore runs in its own daemon thread, and concurrent callers share its result.

If a lookup fails or takes longer than `STALE_FALLBACK_S`, the name's last known addresses are used.
Results are not cached otherwise, because a name can point to a new address at any time.
"""

import asyncio
import socket
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import chain, zip_longest
from typing import NamedTuple

STALE_FALLBACK_S = 0.3
"""How long to wait for a lookup before using the last known addresses."""
KNOWN_MAX = 1024
"""The maximum number of host names whose last known addresses are kept as a fallback for failed or
slow lookups. A cluster typically uses a few dozen names."""


class HostAddress(NamedTuple):
    """One address of a host. `scope` is the interface index of a link-local IPv6 address."""

    family: int
    ip: str
    scope: int = 0

    def at(self, port: int) -> tuple[str, int] | tuple[str, int, int, int]:
        """Return the socket address for this port."""
        if self.family == socket.AF_INET6:
            return self.ip, port, 0, self.scope
        return self.ip, port


LookUp = Callable[[str], "asyncio.Future[Sequence[HostAddress]]"]
"""A function that starts a DNS lookup of a host name and returns a future of its addresses. If the
lookup fails, the future raises OSError."""


class NameLookups:
    """Resolves host names. Concurrent callers that ask for the same name share one lookup. Use an
    instance from only one event loop."""

    def __init__(self, look_up: LookUp | None = None) -> None:
        self._look_up = look_up or look_up_in_thread
        self._running: dict[str, asyncio.Future[Sequence[HostAddress]]] = {}
        self._known: dict[str, Sequence[HostAddress]] = {}

    async def addresses(self, host: str) -> Sequence[HostAddress]:
        """Return all addresses of a host, in order of preference. Raises OSError."""
        written = _literal_address(host)
        if written:
            return written
        running = self._running.get(host) or self._begin(host)
        known = self._known.get(host)
        if known is None:
            return await asyncio.shield(running)
        await asyncio.wait([running], timeout=STALE_FALLBACK_S)
        return self._known.get(host, known)

    def _begin(self, host: str) -> asyncio.Future[Sequence[HostAddress]]:
        running = self._running[host] = self._look_up(host)
        running.add_done_callback(lambda done: self._ended(host, done))
        return running

    def _ended(self, host: str, done: asyncio.Future[Sequence[HostAddress]]) -> None:
        del self._running[host]
        if done.cancelled() or done.exception() is not None:
            return
        self._known.pop(host, None)
        self._known[host] = done.result()
        if len(self._known) > KNOWN_MAX:
            del self._known[next(iter(self._known))]


def look_up_in_thread(host: str) -> asyncio.Future[Sequence[HostAddress]]:
    """Resolve a name with the system resolver, in a new thread."""

    def function() -> Sequence[HostAddress]:
        try:
            return _getaddrinfo(host)
        except UnicodeError as error:
            raise OSError(str(error)) from None

    return run_in_thread(f"look up {host}", function)


def run_in_thread[Found](name: str, function: Callable[[], Found]) -> asyncio.Future[Found]:
    """Run a function in a daemon thread, and return a future of its result or its OSError."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[Found] = loop.create_future()

    def succeed(found: Found) -> None:
        if not future.cancelled():
            future.set_result(found)

    def fail(error: OSError) -> None:
        if not future.cancelled():
            future.set_exception(error)

    def run() -> None:
        with suppress(RuntimeError):  # the loop is closed
            try:
                found = function()
            except OSError as error:
                loop.call_soon_threadsafe(fail, error)
            else:
                loop.call_soon_threadsafe(succeed, found)

    threading.Thread(target=run, name=name, daemon=True).start()
    return future


def _literal_address(host: str) -> Sequence[HostAddress]:
    """Parse a host that is an IP address literal. Return an empty sequence for a name."""
    try:
        return _getaddrinfo(host, socket.AI_NUMERICHOST)
    except OSError, UnicodeError:
        return ()


def _getaddrinfo(host: str, flags: int = 0) -> Sequence[HostAddress]:
    found = [
        HostAddress(family, str(where[0]), int(where[3]) if len(where) > 3 else 0)
        for family, _, _, _, where in socket.getaddrinfo(
            host, None, type=socket.SOCK_STREAM, flags=flags
        )
    ]
    return _alternating(found)


def _alternating(found: Sequence[HostAddress]) -> Sequence[HostAddress]:
    """Interleave IPv6 and IPv4 addresses, starting with the family that the system prefers. Often
    only one family works, and interleaving lets a caller that tries the addresses in order reach
    that family early."""
    first = [each for each in found if each.family == found[0].family]
    second = [each for each in found if each.family != found[0].family]
    return [each for each in chain(*zip_longest(first, second)) if each is not None]
