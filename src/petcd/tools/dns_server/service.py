"""Assembles the DNS server from its parts: a `Mirror` that watches each key prefix, the `Directory`
of records, and the UDP and TCP listeners."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from dns.name import Name

from petcd.client.blocking.client import Client
from petcd.client.srv import join_host_port
from petcd.tools.dns_server.answers import Answers
from petcd.tools.dns_server.directory import Directory
from petcd.tools.dns_server.limited_report import LimitedReport
from petcd.tools.dns_server.listeners import Listeners
from petcd.tools.dns_server.mirror import Mirror, OutageTracker, Source
from petcd.tools.dns_server.replies import Replies


class NameServer:
    """A DNS server for `zones`, whose records come from the etcd keys that `sources` select.

    `zones` maps each zone to its negative caching TTL in seconds. `domain` is the DNS domain that
    contains the names of registered services. Once the cluster has been unreachable for `stale_s`
    seconds, queries get SERVFAIL. If `stale_s` is 0, the last known records are served
    indefinitely. Clients may use `sockets_max` file descriptors. `report` receives warnings.
    """

    def __init__(
        self,
        client: Client[Any],
        *,
        sources: Sequence[Source],
        zones: Mapping[Name, int],
        domain: Name,
        address: tuple[str, int],
        stale_s: float,
        sockets_max: int,
        report: Callable[[str], None],
    ) -> None:
        self._client = client
        self._sources = sources
        self._report = report
        self._directory = Directory()
        self._outages = OutageTracker(stale_s, report)
        answers = Answers(self._directory, zones, domain)
        replies = Replies(answers, self._outages.is_stale, LimitedReport(report))
        self._listeners = Listeners(*address, replies.reply, LimitedReport(report), sockets_max)
        self._mirrors: list[Mirror] = []

    @property
    def address(self) -> str:
        """The listen address as HOST:PORT. After `start`, port 0 is replaced by the bound port."""
        return join_host_port(*self._listeners.address)

    async def start(self) -> None:
        """Load the keys, then start listening. Raises OSError, ClientError."""
        loop, directory = asyncio.get_running_loop(), self._directory
        for source in self._sources:
            mirror = Mirror(
                self._client,
                source,
                outages=self._outages,
                report=self._report,
                on_change=lambda *update: loop.call_soon_threadsafe(directory.change, *update),
            )
            self._mirrors.append(mirror)
            await asyncio.to_thread(mirror.start)
        await self._listeners.start()

    async def stop(self) -> None:
        await self._listeners.stop()
        self._client.close()
        for mirror in self._mirrors:
            await asyncio.to_thread(mirror.stop)
