"""The first start of a member: a founder of a new cluster, or one that a running cluster added.

    new       ids follow from --initial-cluster and its token; the others are asked whether this
              member ran before, since one that lost its disk may have forgotten a vote
    existing  the others are asked who they are; the ids are theirs, found by the peer URLs. One
              that they know to have run is refused, too. (etcd lets it in: then it panics, or
              votes again with what it forgot.)

    restored  by `snapshot restore` and not run since: as a founder, for it begins a new cluster.
              Ids follow from URLs and token, so they may be those of a cluster that runs: then
              the log of that one would be applied on top of the backup

Names in peer URLs are looked up before they are compared, as in etcd.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from petcd.cluster import MemberInfo, format_id
from petcd.member.meta import load_conf_state, load_wal_start
from petcd.peer.remote_requests import (
    ClusterMembers,
    ClusterUnknown,
    RemoteCluster,
    Versions,
    get_cluster_from_remote_peers,
)
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.log import LogLines
from petcd.server.start.host_places import are_same_urls, look_up_urls
from petcd.server.start.initial_cluster import (
    check_advertised,
    founding_members,
    identity_of,
    initial_members,
)
from petcd.server.start.opening import Opened
from petcd.server.start.versions import (
    CLUSTER_VERSION_MIN,
    MEMBER_VERSION_MIN,
    is_joinable,
    major_minor,
)
from petcd.transport.http1.client import HttpClient
from petcd.transport.name_lookups import NameLookups
from petcd.wire.internal import Metadata

# How long each peer may take to say whether a founder ran before; etcd's.
BOOTSTRAP_TIMEOUT_S = 1.0


@dataclass(frozen=True, slots=True)
class FirstStart:
    """Who this member is, and with whom it starts.

    founders: all first members of a new cluster; empty when this member joins one.
    hosts: the members of the cluster that it joins.
    """

    identity: Metadata
    founders: tuple[MemberInfo, ...]
    hosts: tuple[MemberInfo, ...]


async def first_start(config: ServerConfig, client: HttpClient, log: LogLines) -> FirstStart:
    """What a member without a write-ahead log starts as. Raises ConfigError."""
    if config.initial_cluster_state == "existing":
        return await _join(config, client, log)
    members = founding_members(config)
    local = next(member for member in members if member.name == config.name)
    await _check_advertised(config, local.peer_urls, log)
    identity = identity_of(config, members)
    urls = remote_urls(members, config.name)
    for running in await clusters_at(client, urls, identity.ClusterID):
        check_never_ran(running, local.id)
    return FirstStart(identity, tuple(members), ())


async def clusters_at(
    client: HttpClient, urls: Sequence[str], wanted_id: int
) -> list[RemoteCluster]:
    """The clusters that answer at some peer URLs, up to the wanted one. Others may be among them:
    old ones that still run, or new ones on the same hosts."""
    found: list[RemoteCluster] = []
    for url in urls:
        with suppress(ClusterUnknown):
            found.append(await get_cluster_from_remote_peers(client, [url], BOOTSTRAP_TIMEOUT_S))
            if found[-1].cluster_id == wanted_id:
                break
    return found


def remote_urls(members: Sequence[MemberInfo], local_name: str) -> list[str]:
    """The peer URLs of all others, sorted."""
    return sorted(url for m in members if m.name != local_name for url in m.peer_urls)


async def check_restored(opened: Opened, client: HttpClient) -> None:
    """Raise ConfigError when a member stands where a restore put it, and the others, asked for a
    moment, say that it ran in their cluster."""
    backend, membership = opened.backend, opened.member.membership
    voters = load_conf_state(backend).voters
    last_index = opened.member.node.raft.log.last_index()
    if load_wal_start(backend) != (len(voters), 1) or last_index != len(voters):
        return
    others = [member for member in membership.members() if member.id != membership.local_id]
    urls = sorted(url for member in others for url in member.peer_urls)
    for running in await clusters_at(client, urls, membership.cluster_id):
        if running.cluster_id == membership.cluster_id:
            check_never_ran(running, membership.local_id)


def check_never_ran(cluster: RemoteCluster, member_id: int) -> None:
    """Raise ConfigError when a running cluster knows a member of this id that has started."""
    if any(member.id == member_id and member.client_urls for member in cluster.members):
        raise ConfigError(f"member {format_id(member_id)} has already been bootstrapped")


async def _check_advertised(config: ServerConfig, local: Sequence[str], log: LogLines) -> None:
    advertised = config.initial_advertise_peer_urls
    if not are_same_urls(advertised, local, {}):
        found = await look_up_urls(set(advertised) ^ set(local), NameLookups(), log)
        if not are_same_urls(advertised, local, found):
            check_advertised(config, local)


# -- joining ----------------------------------------------------------------------------------


async def _join(config: ServerConfig, client: HttpClient, log: LogLines) -> FirstStart:
    cluster = initial_members(config)
    urls = sorted(url for name, of in cluster.items() if name != config.name for url in of)
    try:
        existing = await get_cluster_from_remote_peers(client, urls)
    except ClusterUnknown as error:
        raise ConfigError(f"cannot fetch cluster info from peer urls: {error}") from None
    ids = await match_members(cluster, existing, NameLookups(), log)
    local_id = ids[config.name]
    check_never_ran(existing, local_id)
    others = [member for member in existing.members if member.id != local_id]
    check_versions(await ClusterMembers(client, existing.cluster_id).versions(others))
    identity = Metadata(NodeID=local_id, ClusterID=existing.cluster_id)
    return FirstStart(identity, (), existing.members)


async def match_members(
    cluster: dict[str, tuple[str, ...]],
    existing: RemoteCluster,
    lookups: NameLookups,
    log: LogLines,
) -> dict[str, int]:
    """Member ids by name: that of the existing member with the same peer URLs.

    Raises ConfigError unless the flags name exactly the members there are.
    """
    where = ",".join(url for member in existing.members for url in member.peer_urls)
    if len(cluster) != len(existing.members):
        raise ConfigError(f"error validating peerURLs {where}: member count is unequal")
    theirs = {url for member in existing.members for url in member.peer_urls}
    ours = {url for urls in cluster.values() for url in urls}
    found = await look_up_urls(ours ^ theirs, lookups, log)
    ids: dict[str, int] = {}
    for member in existing.members:
        for name, urls in cluster.items():
            if name not in ids and are_same_urls(member.peer_urls, urls, found):
                ids[name] = member.id
                break
        else:
            raise ConfigError(
                f"error validating peerURLs {where}: PeerURLs: no match found for existing "
                f"member ({format_id(member.id)}, {list(member.peer_urls)})"
            )
    return ids


def check_versions(found: dict[int, Versions | None]) -> None:
    """Raise ConfigError when a member says that its cluster is of a version that we cannot join,
    or none of them says anything."""
    clusters = [versions.cluster for versions in found.values() if versions is not None]
    decided = [version for version in clusters if version != "not_decided"]
    if not decided or not all(is_joinable(version) for version in decided):
        raise ConfigError(
            "incompatible with current running cluster "
            f"(the cluster version is {', '.join(sorted(set(clusters))) or 'unknown'}; "
            f"this member supports {CLUSTER_VERSION_MIN} up to its own version)"
        )
    servers = [versions.server for versions in found.values() if versions is not None]
    if any((major_minor(server) or MEMBER_VERSION_MIN) < MEMBER_VERSION_MIN for server in servers):
        raise ConfigError(
            f"cannot join the cluster: it has etcd {min(servers)} members, which would crash when "
            "a petcd member joins; upgrade them to 3.5 first"
        )
