"""Tracks which members' client URLs are available, and orders them for each client.

Each client connection tries the members in its own fixed order. The client therefore uses one
member, and reads its own writes, for as long as that member is healthy. When a member fails, only
the clients that used it switch members, and they are spread across the remaining members
(rendezvous hashing).

A failed member is skipped for `failure_wait_s`, even if the member list is refreshed in the
meantime.
"""

from collections.abc import Callable, Sequence
from hashlib import blake2b

from petcd.proxy.log import Log


class Upstreams:
    """The members' client URLs and their availability. `clock` returns monotonic seconds."""

    def __init__(self, failure_wait_s: float, clock: Callable[[], float], log: Log) -> None:
        self.urls: list[str] = []
        self._failure_wait_s = failure_wait_s
        self._clock = clock
        self._log = log
        self._out_until: dict[str, float] = {}

    def replace(self, urls: Sequence[str]) -> None:
        """Replace the list of members."""
        self.urls = list(dict.fromkeys(urls))
        self._out_until = {url: at for url, at in self._out_until.items() if url in self.urls}

    def available(self) -> list[str]:
        """Return the URLs that have not failed recently."""
        if not self._out_until:
            return list(self.urls)
        now = self._clock()
        return [url for url in self.urls if self._out_until.get(url, now) <= now]

    def order_for(self, client: str) -> list[str]:
        """Return the available URLs in the order of preference for a client address."""
        return sorted(self.available(), key=lambda url: _rank(client, url))

    def failed(self, url: str, why: str = "") -> None:
        """Mark a member as unavailable for `failure_wait_s`."""
        now = self._clock()
        if url in self.urls and self._out_until.get(url, now) <= now:
            self._out_until[url] = now + self._failure_wait_s
            self._log.info("marked endpoint unavailable", endpoint=url, error=why)


def _rank(client: str, url: str) -> bytes:
    return blake2b(f"{client} {url}".encode(), digest_size=8).digest()
