"""DNS discovery: reads the initial members from SRV records, with no registration or waiting.

If a record's address matches one of the local member's advertised peer URLs, that record is given
the local member's --name. The other members are named 0, 1, 2 and so on. `_etcd-server-ssl._tcp`
records give https URLs and `_etcd-server._tcp` records give http URLs. Both SRV names are queried
and the results are combined.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import NamedTuple
from urllib.parse import urlsplit

from petcd.client.srv import SERVERS, Lookup, LookupFailed, Target, join_host_port, service_of
from petcd.server.observability.log import LogLines
from petcd.server.start.discovery.registry import DiscoveryFailed
from petcd.server.start.host_lookup import look_up_hosts
from petcd.transport.name_lookups import NameLookups

_Socket = tuple[str, int]


class _Records(NamedTuple):
    """The result of the SRV lookups.

    `targets` pairs each record's target with the URL scheme (http or https) to use for it. `faults`
    holds the error messages of the lookups that failed.
    """

    targets: list[tuple[str, Target]]
    faults: list[str]


async def srv_cluster(
    lookup: Lookup, domain: str, srv_name: str, name: str, advertised: Sequence[str], log: LogLines
) -> str:
    """Return the --initial-cluster value. Raises DiscoveryFailed if there are no usable records.

    `advertised` are the local member's peer URLs. The hostnames in the SRV records are resolved to
    IP addresses in order to find the record that matches these URLs. A proxy passes no URLs, and
    then the hostnames are not resolved.
    """
    records = await asyncio.to_thread(_query, lookup, domain, srv_name)
    hosts = {target.host for _, target in records.targets}
    addresses: Mapping[str, str] = {host: host for host in hosts}
    if advertised and hosts:
        hosts |= {urlsplit(url).hostname or "" for url in advertised}
        addresses = await look_up_hosts(hosts, NameLookups(), log)
    found = _named(records, addresses, name, advertised)
    faults = records.faults
    log.info(
        "got bootstrap from DNS for etcd-server",
        discovery_srv=domain,
        found_cluster=found,
        error="; ".join(faults),
    )
    if not found:
        raise DiscoveryFailed("; ".join(faults) or f"no SRV record of {domain} has a valid address")
    return ",".join(found)


def _query(lookup: Lookup, domain: str, srv_name: str) -> _Records:
    records = _Records([], [])
    for scheme in ("https", "http"):
        service = service_of(SERVERS, srv_name, scheme)
        try:
            records.targets.extend((scheme, target) for target in lookup(service, domain))
        except LookupFailed as error:
            records.faults.append(f"error querying DNS SRV records for _{service} {error}")
    return records


def _named(
    records: _Records, addresses: Mapping[str, str], name: str, advertised: Sequence[str]
) -> list[str]:
    """Return a `name=URL` item of --initial-cluster for each SRV record whose host resolves."""
    own = {_socket_of(url, addresses): urlsplit(url).scheme for url in advertised}
    found: list[str] = []
    peer_count = 0
    for scheme, target in records.targets:
        url = f"{scheme}://{join_host_port(target.host, target.port)}"
        where = (addresses.get(target.host, ""), target.port)
        if not where[0]:
            records.faults.append(f"cannot resolve {target.host}")
        elif where not in own:
            found.append(f"{peer_count}={url}")
            peer_count += 1
        elif own[where] == scheme:
            found.append(f"{name}={url}")
        else:
            records.faults.append(f"{url} refers to this member, which advertises {own[where]}")
    return found


def _socket_of(url: str, addresses: Mapping[str, str]) -> _Socket:
    parts = urlsplit(url)
    if addresses and parts.hostname not in addresses:
        raise DiscoveryFailed(f"cannot resolve {url}")
    return addresses.get(parts.hostname or "", ""), parts.port or 0
