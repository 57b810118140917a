"""Keeps a gRPC proxy's endpoints in sync with the cluster (`--endpoints-auto-sync-interval`)."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from petcd.client.aio.client import AsyncClient
from petcd.client.errors import ClientError
from petcd.proxy.log import Log
from petcd.proxy.member_connections import MemberConnections
from petcd.proxy.member_list import MEMBER_LIST
from petcd.proxy.route import read_from_any
from petcd.proxy.upstreams import Upstreams
from petcd.wire.cluster import MemberListRequest, MemberListResponse
from petcd.wire.codec import DecodeError


class EndpointSync:
    """Every `interval_s` seconds, refreshes the endpoints that the proxy forwards to, and the
    endpoints of the proxy's internal `clients`."""

    def __init__(
        self,
        *,
        upstreams: Upstreams,
        connections: MemberConnections,
        clients: Sequence[AsyncClient[bytes]],
        interval_s: float,
        log: Log,
    ) -> None:
        self._upstreams = upstreams
        self._connections = connections
        self._clients = clients
        self._interval_s = interval_s
        self._log = log

    async def run(self) -> None:
        """Synchronize periodically until cancelled."""
        while True:
            await asyncio.sleep(self._interval_s)
            urls = await self._ask()
            if urls and set(urls) != set(self._upstreams.urls):
                self._log.info("endpoints found", endpoints=urls)
                self._upstreams.replace(urls)
                self._connections.keep_only(urls)
            for client in self._clients:
                # Ignore the error here: `_ask` already logs when the member list cannot be fetched.
                with suppress(ClientError):
                    await client.members.sync()

    async def _ask(self) -> list[str]:
        """Return the members' client URLs, or an empty list if no member responds."""
        request = MemberListRequest().encode()
        try:
            response = await read_from_any(self._upstreams, self._connections, MEMBER_LIST, request)
            return urls_of(MemberListResponse.decode(response))
        except (ClientError, DecodeError) as error:
            self._log.warn("failed to fetch the member list", error=str(error))
            return []


def urls_of(response: MemberListResponse) -> list[str]:
    """Return the client URLs of all started members except learners, which do not serve clients."""
    members = [member for member in response.members if member.name and not member.isLearner]
    return [url for member in members for url in member.clientURLs]
