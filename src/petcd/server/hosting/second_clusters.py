"""Notices that members from before a recovery run as a second cluster, for `petcd doctor`.

Old members that still list this member call its peer port. After a restore onto other hosts, the
two clusters have no address in common. An installed member therefore also calls the peer URLs that
its description has retired, and tells the process there that it is retired. Both sides then log a
condition with the other's peer URL. The old members stop if `petcd recover` made the other cluster
from theirs, and it has served a write (`server.start.identity_review`).
"""

import asyncio
import os
import re
from collections.abc import Callable
from contextlib import suppress

from petcd.core.cluster import Membership, format_id
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.peers.rafthttp.errors import ClusterIdMismatch
from petcd.server.peers.rafthttp.identity import Headers, sender_of
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.storage.datadir import RETIRED_URLS
from petcd.transport.http1.response import ExchangeFailed

CALL_INTERVAL_S = 10.0
REPEAT_S = 5.0
"""The least time between two log lines about one caller, which retries many times per second."""
CALLERS_MAX = 16
_RETIRED = b"x-petcd-retired"
_URL = re.compile(r"https?://[\w.:\[\]-]{1,260}", re.ASCII)


class SecondClusters:
    """Logs the members of other clusters. Use it on the event loop."""

    def __init__(
        self,
        config: ServerConfig,
        membership: Membership,
        members: ClusterMembers,
        log: LogLines,
        now_s: Callable[[], float],
        on_retired: Callable[[str], None],
    ) -> None:
        """`on_retired` receives the peer URL of each caller that has retired this member."""
        self._on_retired = on_retired
        self._config = config
        self._membership = membership
        self._members = members
        self._log = log
        self._now_s = now_s
        self._quiet_until_s: dict[tuple[str, bool], float] = {}

    def note_call(self, request: Headers) -> None:
        """Log a peer request that names another cluster."""
        sender = sender_of(request)
        if sender is None or not _URL.fullmatch(url := sender.peer_urls[0]):
            return
        has_retired_us = request.header(_RETIRED) is not None
        if self._is_listed(url) and not has_retired_us:
            return  # Doctor examines a listed member itself.
        now_s = self._now_s()
        quiet = {key: until_s for key, until_s in self._quiet_until_s.items() if until_s > now_s}
        if (url, has_retired_us) in quiet or len(quiet) >= CALLERS_MAX:
            return
        self._quiet_until_s = quiet | {(url, has_retired_us): now_s + REPEAT_S}
        if has_retired_us:
            self._log.warn("another cluster has retired this member", source=url)
            self._on_retired(url)
        else:
            self._log.warn("a former member runs in another cluster", source=url)

    async def call_retired_members(self) -> None:
        """Call the retired peer URLs periodically. `petcd install` can change them at any time."""
        while True:
            urls = await asyncio.to_thread(self._retired_urls)
            await asyncio.gather(*(self._call(url) for url in urls if not self._is_listed(url)))
            await asyncio.sleep(CALL_INTERVAL_S)

    def _retired_urls(self) -> list[str]:
        path = os.path.join(os.path.dirname(self._config.config_file), RETIRED_URLS)
        with suppress(OSError, ValueError), open(path, encoding="utf-8") as file:
            return list(filter(_URL.fullmatch, file.read().split()))
        return []

    def _is_listed(self, url: str) -> bool:
        return any(url in member.peer_urls for member in self._membership.members())

    async def _call(self, url: str) -> None:
        headers = [
            (b"x-server-from", format_id(self._membership.local_id).encode()),
            (b"x-peerurls", ",".join(self._config.initial_advertise_peer_urls).encode()),
            (_RETIRED, b"true"),
        ]
        try:
            await self._members.fetch(url, "/version", headers=headers, timeout_s=CALL_INTERVAL_S)
        except ClusterIdMismatch:
            self._log.warn("a former member runs in another cluster", source=url)
        except ExchangeFailed, OSError:
            pass  # The host is lost, or has retired its member.
