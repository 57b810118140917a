"""Finds out whether a member with --force-new-cluster has a cluster that needs no recovery.

The check runs before the flag rewrites the WAL, and uses only requests that etcd also serves. A
member that does not respond counts as lost, because the flag exists for lost members. If that is
wrong, `force_flag` says which side stops.
"""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress

from petcd.core.cluster import MemberInfo
from petcd.core.cluster.join_rules import Applicant
from petcd.core.cluster.startup import Standing, force_obstacle, standing_as
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.peers.member_reports import join_client
from petcd.server.peers.rafthttp.remote_requests import (
    ClusterUnknown,
    get_cluster_from_remote_peers,
)
from petcd.server.start.initial_cluster import parse_initial_cluster
from petcd.transport.http1.client import HttpClient
from petcd.transport.http1.response import ExchangeFailed
from petcd.wire.internal import Metadata

# Succeeds only after a linearizable read, and needs no credentials.
_HEALTH = "/health?exclude=NOSPACE&exclude=CORRUPT"


async def why_not_forced(
    config: ServerConfig, own: Metadata, known: Sequence[MemberInfo], peers: HttpClient
) -> str:
    """Return why the member `own`, whose data lists `known`, must not be forced, or ""."""
    applicant = Applicant(config.name, config.initial_advertise_peer_urls)
    standings = {standing_as(each, applicant) for each in known if each.id == own.NodeID}
    if standings == {Standing.OTHER} and not config.join.urls:
        return ""  # No member connects to a copy that has its own name and peer URLs.
    at_peers, at_join_urls = await asyncio.gather(
        _obstacle_at_peers(config, own, known, peers), _obstacle_at_join_urls(config)
    )
    return at_peers or at_join_urls


def initial_peer_urls(config: ServerConfig) -> set[str]:
    """Return the other members' URLs in --initial-cluster, which outlast a forced removal."""
    urls: set[str] = set()
    with suppress(ConfigError):
        urls.update(*parse_initial_cluster(config.initial_cluster).values())
    return urls - {*config.initial_advertise_peer_urls, *config.listen_peer_urls}


async def _obstacle_at_peers(
    config: ServerConfig, own: Metadata, known: Iterable[MemberInfo], peers: HttpClient
) -> str:
    lists: dict[str, Sequence[MemberInfo]] = {}
    asked = {*config.initial_advertise_peer_urls, *config.listen_peer_urls}

    async def ask(url: str) -> None:
        with suppress(ClusterUnknown):
            found = await get_cluster_from_remote_peers(peers, [url], config.request_timeout_s)
            if found.cluster_id == own.ClusterID:
                lists[url] = found.members

    def urls_of(members: Iterable[MemberInfo]) -> set[str]:
        return {url for each in members if each.id != own.NodeID for url in each.peer_urls}

    urls = urls_of(known)
    # A member that has been forced before has no peers, and no longer adds to their quorum.
    own_id = own.NodeID if urls else 0
    urls |= initial_peer_urls(config)
    for _ in range(2):  # The second round reaches the members that were added later.
        await asyncio.gather(*map(ask, sorted(urls - asked)))
        asked |= urls
        urls = urls_of(member for members in lists.values() for member in members)
    return force_obstacle(own_id, lists)


async def _obstacle_at_join_urls(config: ServerConfig) -> str:
    async def is_healthy(url: str) -> bool:
        with suppress(ExchangeFailed, OSError):
            response = await client.fetch(url, "GET", _HEALTH, timeout_s=config.request_timeout_s)
            return response.status == 200
        return False

    async with join_client(config.join) as client:
        found = await asyncio.gather(*map(is_healthy, config.join.urls))
    healthy = [url for url, passed in zip(config.join.urls, found, strict=True) if passed]
    return f"a quorum serves the --join URL {healthy[0]}" if healthy else ""
