"""Cluster discovery: finds the initial members when --initial-cluster does not list them.

| flag | members are found | module |
| --- | --- | --- |
| `--discovery` | under a v2 API URL of any etcd or petcd | `v2` |
| `--discovery-endpoints`, `--discovery-token` | under keys of the v3 API | `v3` |
| `--discovery-srv` | in SRV records of a DNS domain | `srv` |

Each method produces a value for --initial-cluster. The discovery URL or token also replaces
--initial-cluster-token, so that two clusters with the same peer URLs get different IDs.
"""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

from petcd.client.srv import Lookup, resolver
from petcd.core.cluster import format_id, member_id
from petcd.server.config.settings import DiscoveryConfig, ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.start.discovery.registry import DiscoveryFailed, DiscoverySession, Registry
from petcd.server.start.discovery.srv import srv_cluster
from petcd.server.start.discovery.v2 import V2Registry
from petcd.server.start.discovery.v3 import V3Registry
from petcd.storage.wal.log import Wal


async def discovered(config: ServerConfig, log: LogLines) -> ServerConfig:
    """Return the configuration with the discovered initial cluster, which includes this member.

    Waits without a timeout. Returns the configuration unchanged if discovery is not configured or
    the member has run before. Raises DiscoveryFailed.
    """
    discovery = config.discovery
    if not discovery.is_enabled:
        return config
    wal_dir = config.wal_dir or os.path.join(config.data_dir, "member", "wal")
    if Wal.exists(wal_dir):
        log.warn(
            "discovery token is ignored since cluster already initialized; valid logs are found",
            wal_dir=wal_dir,
        )
        return config
    if discovery.srv_domain:
        return replace(config, initial_cluster=await _from_dns(config, log, as_member=True))
    if config.initial_cluster_state == "existing":
        raise DiscoveryFailed(
            "discovery URL should not be set when joining existing initial cluster"
        )
    token = discovery.url or discovery.token
    urls = sorted(config.initial_advertise_peer_urls)
    peers = ",".join(f"{config.name}={url}" for url in urls)
    async with _registry(discovery) as registry:
        session = DiscoverySession(registry, token, log, asyncio.sleep)
        found = await session.join(format_id(member_id(urls, token)), peers)
    return replace(config, initial_cluster=found, initial_cluster_token=token)


async def discovered_by_proxy(config: ServerConfig, log: LogLines) -> ServerConfig:
    """Return a proxy's configuration, with `initial_cluster` set to the discovered members.

    Unlike a member, a proxy does not register itself with the discovery service.
    """
    discovery = config.discovery
    if not discovery.is_enabled:
        return config
    if discovery.srv_domain:
        return replace(config, initial_cluster=await _from_dns(config, log, as_member=False))
    async with _registry(discovery) as registry:
        found = await DiscoverySession(registry, discovery.url, log, asyncio.sleep).find()
    return replace(config, initial_cluster=found)


@asynccontextmanager
async def _registry(discovery: DiscoveryConfig) -> AsyncIterator[Registry]:
    registry: V2Registry | V3Registry
    if discovery.url:
        registry = V2Registry(url=discovery.url, http_proxy=discovery.http_proxy)
    else:
        registry = V3Registry(discovery)
    try:
        yield registry
    finally:
        await registry.close()


async def _from_dns(
    config: ServerConfig, log: LogLines, as_member: bool, lookup: Lookup | None = None
) -> str:
    discovery = config.discovery
    found = await srv_cluster(
        lookup or resolver(),
        discovery.srv_domain,
        discovery.srv_name,
        config.name,
        config.initial_advertise_peer_urls if as_member else (),
        log,
    )
    if as_member and not any(part.startswith(f"{config.name}=") for part in found.split(",")):
        raise DiscoveryFailed(f'cannot find local etcd member "{config.name}" in SRV records')
    return found
