"""Resolves hostnames to check whether two URLs refer to the same address.

When all members of a cluster start at once, their DNS records may not exist yet. Each lookup is
therefore retried until it succeeds or times out. Source: etcd's netutil.
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from urllib.parse import urlsplit

from petcd.server.observability.log import LogLines
from petcd.transport.name_lookups import NameLookups

# The time allowed for resolving all hostnames together. Same as etcd.
RESOLVE_TIMEOUT_S = 30.0
# Interval between lookups of one name. Same as etcd.
RETRY_S = 1.0


async def look_up_hosts(
    hosts: Iterable[str], lookups: NameLookups, log: LogLines
) -> dict[str, str]:
    """Resolve each hostname, and return a map from hostname to IP address.

    If a name has several addresses, the one that sorts first is used. Names that do not resolve in
    time are omitted.
    """
    found: dict[str, str] = {}

    async def look_up(host: str) -> None:
        while host not in found:
            try:
                found[host] = min(address.ip for address in await lookups.addresses(host))
            except OSError as error:
                reason = error.strerror or str(error)
                log.warn(
                    "failed to resolve URL Host", host=host, error=reason, retry_interval=RETRY_S
                )
                await asyncio.sleep(RETRY_S)

    tasks = [asyncio.ensure_future(look_up(host)) for host in set(hosts)]
    if tasks:
        _, late = await asyncio.wait(tasks, timeout=RESOLVE_TIMEOUT_S)
        for each in late:
            each.cancel()
    return found


async def look_up_urls(
    urls: Collection[str], lookups: NameLookups, log: LogLines
) -> dict[str, str]:
    """Map each URL to a copy whose host is an IP address. Unresolved URLs are omitted."""
    hosts = {url: host for url in urls if (host := _host_to_resolve(url)) is not None}
    addresses = await look_up_hosts(hosts.values(), lookups, log)
    found = {}
    for url, host in hosts.items():
        if host in addresses:
            parts = urlsplit(url)
            found[url] = f"{parts.scheme}://{addresses[host]}:{parts.port}"
    return found


def _host_to_resolve(url: str) -> str | None:
    """Return the hostname of `url`, or None if the URL must be compared without resolving it.

    Unix socket URLs and URLs without a port are not resolved. Neither is `localhost`, which refers
    to a different machine on each member.
    """
    parts = urlsplit(url)
    if parts.scheme.startswith("unix") or parts.port is None or parts.hostname == "localhost":
        return None
    return parts.hostname


def are_same_urls(ours: Sequence[str], theirs: Sequence[str], found: Mapping[str, str]) -> bool:
    """Return whether two URL lists are equal once resolved. `found` is from `look_up_urls`."""
    return sorted(found.get(url, url) for url in ours) == sorted(
        found.get(url, url) for url in theirs
    )
