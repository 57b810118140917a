"""Determines a member's identity on its first start, from --initial-cluster.

* `--initial-cluster-state new`: the member IDs and the cluster ID are derived from
  --initial-cluster and its token.
* `--initial-cluster-state existing`: the member fetches the IDs from its peers and finds its own ID
  by peer URL.

In both cases, `identity` rejects an ID that has run before, because a member that lost its disk may
have forgotten a vote. (With `existing`, etcd admits such a member, which then panics or votes
again.) A member that adds itself with `--join` gets its identity in `join_steps` instead.

As in etcd, hostnames in peer URLs are resolved before the URLs are compared.
"""

from collections.abc import Sequence

from petcd.core.cluster import format_id
from petcd.core.cluster.identity import Data
from petcd.core.cluster.startup import RemoteCluster
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.password_sources import reject_placeholder
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.server.start.host_lookup import are_same_urls, look_up_urls
from petcd.server.start.identity import IdentityCheck
from petcd.server.start.initial_cluster import (
    bootstrap_members,
    check_advertised,
    identity_of,
    initial_members,
)
from petcd.server.start.local import from_flags
from petcd.server.start.opening import FirstStart
from petcd.server.start.required_auth import check_bootstrap
from petcd.server.start.survey import survey
from petcd.server.start.versions import check_versions
from petcd.transport.name_lookups import NameLookups
from petcd.wire.internal import Metadata

_NO_LIST = (  # etcd's text
    "cannot fetch cluster info from peer urls: "
    "could not retrieve cluster information from the given URLs"
)


async def first_start(config: ServerConfig, check: IdentityCheck) -> FirstStart:
    """Determine the identity of a member that has no WAL. Raises ConfigError and OSError."""
    if config.initial_cluster_state == "existing":
        return await _start_as_added_member(config, check)
    members = bootstrap_members(config)
    local = next(member for member in members if member.name == config.name)
    await _check_advertised(config, local.peer_urls, check.log)
    with_auth = bool(config.initial_root_password)
    identity = identity_of(config, members, with_auth=with_auth)
    urls = [url for member in members if member is not local for url in member.peer_urls]
    clusters = (await check.check_new_id(identity, urls)).lists.values()
    for running in clusters:
        if running.cluster_id == identity_of(config, members, with_auth=not with_auth).ClusterID:
            raise ConfigError(
                f"another initial member was bootstrapped {'without' if with_auth else 'with'} an "
                "initial root password, unlike this member; give --initial-root-password-file to "
                "all initial members or to none, or use --initial-cluster-state=existing to join "
                "the running cluster as it is",
                is_permanent=True,
            )
    if all(running.cluster_id != identity.ClusterID for running in clusters):
        reject_placeholder(config.errors)
        check_bootstrap(config)
    return FirstStart(identity, tuple(members), ())


async def _check_advertised(config: ServerConfig, local: Sequence[str], log: LogLines) -> None:
    advertised = config.initial_advertise_peer_urls
    if not are_same_urls(advertised, local, {}):
        found = await look_up_urls(set(advertised) ^ set(local), NameLookups(), log)
        if not are_same_urls(advertised, local, found):
            check_advertised(config, local)


# -- --initial-cluster-state existing ---------------------------------------------------------


async def _start_as_added_member(config: ServerConfig, check: IdentityCheck) -> FirstStart:
    cluster = initial_members(config)
    urls = [url for name, of in cluster.items() if name != config.name for url in of]
    found = await survey(config, check.peers, from_flags(config, Data.NEW), urls)
    if not found.lists:
        raise ConfigError("; ".join([_NO_LIST, *found.problems]))
    (existing,) = found.lists.values()
    ids = await match_members(cluster, existing, NameLookups(), check.log)
    local_id = ids[config.name]
    identity = Metadata(NodeID=local_id, ClusterID=existing.cluster_id)
    await check.check_new_id(identity, listed=existing)
    others = [member for member in existing.members if member.id != local_id]
    check_versions(await ClusterMembers(check.peers, existing.cluster_id).versions(others))
    return FirstStart(identity, (), existing.members)


async def match_members(
    cluster: dict[str, tuple[str, ...]],
    existing: RemoteCluster,
    lookups: NameLookups,
    log: LogLines,
) -> dict[str, int]:
    """Map each name in `cluster` to the ID of the existing member with the same peer URLs.

    Raises ConfigError unless --initial-cluster lists exactly the existing members.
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
