"""Determines a member's identity on its first start, from --initial-cluster.

* `--initial-cluster-state new`: the member IDs and the cluster ID are derived from
  --initial-cluster and its token. The member asks its peers whether it has run before, and refuses
  to start if so, because a member that lost its disk may have forgotten a vote. It also refuses
  if they have removed its ID (`removed_id`).
* `--initial-cluster-state existing`: the member fetches the IDs from its peers and finds its own ID
  by peer URL. Here too, the member refuses to start if the peers report that it has run before.
  (etcd admits such a member, which then panics or votes again without its lost state.)
* Restored by `snapshot restore` and not run since: the member starts a new cluster, so it also asks
  its peers whether it has run before. Its IDs are derived from the peer URLs and the token, so they
  may equal the IDs of a cluster that is still running. Without the check, the member would apply
  that cluster's Raft log on top of the restored data.

A member that adds itself with `--join` gets its identity in `join_steps` instead.

As in etcd, hostnames in peer URLs are resolved before the URLs are compared.
"""

from collections.abc import Sequence
from contextlib import suppress

from petcd.base.frozen import Frozen
from petcd.core.cluster import MemberInfo, format_id
from petcd.core.cluster.versions import NEWEST, major_minor
from petcd.core.member.meta import load_conf_state, load_wal_start
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.password_sources import reject_placeholder
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.peers.rafthttp.remote_requests import (
    ClusterMembers,
    ClusterUnknown,
    RemoteCluster,
    Versions,
    get_cluster_from_remote_peers,
)
from petcd.server.start.host_lookup import are_same_urls, look_up_urls
from petcd.server.start.initial_cluster import (
    bootstrap_members,
    check_advertised,
    identity_of,
    initial_members,
)
from petcd.server.start.opening import Opened
from petcd.server.start.removed_id import IdRemoved, check_not_removed
from petcd.server.start.required_auth import check_bootstrap
from petcd.server.start.versions import (
    CLUSTER_VERSION_MIN,
    MEMBER_VERSION_MIN,
    NEWEST_TEXT,
    downgrade_advice,
    is_joinable,
)
from petcd.storage.datadir import DataDir
from petcd.transport.http1.client import HttpClient
from petcd.transport.name_lookups import NameLookups
from petcd.version import FULL_STOP_ADVICE, is_too_old
from petcd.wire.internal import Metadata

# Per-peer timeout for checking whether an initial member has run before. etcd's value.
BOOTSTRAP_TIMEOUT_S = 1.0


class FirstStart(Frozen):
    """The identity of a new member and the cluster that it starts in.

    Attributes:
        initial_members: All initial members of a new cluster. Empty when joining an existing
            cluster.
        existing_members: The members of the existing cluster that this member joins.
    """

    identity: Metadata
    initial_members: tuple[MemberInfo, ...]
    existing_members: tuple[MemberInfo, ...]


async def first_start_in(
    data_dir: DataDir, config: ServerConfig, client: HttpClient, log: LogLines
) -> FirstStart:
    """Run `first_start`, and keep a removal on record in `data_dir`. Also raises OSError."""
    try:
        first = await first_start(config, client, log)
    except IdRemoved as removal:
        removal.record(data_dir)
        raise
    await check_not_removed(first.identity.NodeID, data_dir, client)
    return first


async def first_start(config: ServerConfig, client: HttpClient, log: LogLines) -> FirstStart:
    """Determine the identity of a member that has no WAL. Raises ConfigError."""
    if config.initial_cluster_state == "existing":
        return await _start_as_added_member(config, client, log)
    members = bootstrap_members(config)
    local = next(member for member in members if member.name == config.name)
    await _check_advertised(config, local.peer_urls, log)
    with_auth = bool(config.initial_root_password)
    identity = identity_of(config, members, with_auth=with_auth)
    urls = remote_urls(members, config.name)
    clusters = await clusters_at(client, urls, identity.ClusterID)
    for running in clusters:
        check_never_ran(running, local.id)
        if running.cluster_id == identity.ClusterID and not config.join.urls:
            _check_still_listed(running, local.id)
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


def _check_still_listed(cluster: RemoteCluster, member_id: int) -> None:
    """Raise IdRemoved if the cluster has removed its initial member `member_id`.

    The log adds all initial members before any member starts, so a list that has a started member
    cannot lack an initial member through lag.
    """
    # The URL of an unstarted member can lead to another rebuilt host, which would end the record.
    started = [each for each in cluster.members if each.client_urls]
    if started and all(each.id != member_id for each in cluster.members):
        raise IdRemoved(member_id, (url for each in started for url in each.peer_urls))


async def clusters_at(
    client: HttpClient, urls: Sequence[str], wanted_id: int
) -> list[RemoteCluster]:
    """Return the clusters that respond at `urls`, stopping at the cluster with ID `wanted_id`.

    The result can include unrelated clusters that use these URLs, such as an old cluster that still
    runs or a newer one.
    """
    found: list[RemoteCluster] = []
    for url in urls:
        with suppress(ClusterUnknown):
            found.append(await get_cluster_from_remote_peers(client, [url], BOOTSTRAP_TIMEOUT_S))
            if found[-1].cluster_id == wanted_id:
                break
    return found


def remote_urls(members: Sequence[MemberInfo], local_name: str) -> list[str]:
    """Return the sorted peer URLs of all other members."""
    return sorted(url for m in members if m.name != local_name for url in m.peer_urls)


async def check_restored(opened: Opened, client: HttpClient) -> None:
    """Raise ConfigError if a running cluster already uses the ID of this newly restored member.

    Does nothing unless the Raft log is exactly as `snapshot restore` wrote it. Each peer is queried
    with the timeout BOOTSTRAP_TIMEOUT_S, and peers that do not respond are skipped.
    """
    backend, membership = opened.backend, opened.member.membership
    voters = load_conf_state(backend).voters
    last_index = opened.member.log.last
    if load_wal_start(backend) != (len(voters), 1) or last_index != len(voters):
        return
    others = [member for member in membership.members() if member.id != membership.local_id]
    urls = sorted(url for member in others for url in member.peer_urls)
    for running in await clusters_at(client, urls, membership.cluster_id):
        if running.cluster_id == membership.cluster_id:
            check_never_ran(running, membership.local_id)


def check_never_ran(cluster: RemoteCluster, member_id: int) -> None:
    """Raise ConfigError if the running cluster has a started member with this ID."""
    if any(member.id == member_id and member.client_urls for member in cluster.members):
        # Not permanent: the data may be on a volume that a script has yet to mount.
        raise ConfigError(f"member {format_id(member_id)} has already been bootstrapped")


async def _check_advertised(config: ServerConfig, local: Sequence[str], log: LogLines) -> None:
    advertised = config.initial_advertise_peer_urls
    if not are_same_urls(advertised, local, {}):
        found = await look_up_urls(set(advertised) ^ set(local), NameLookups(), log)
        if not are_same_urls(advertised, local, found):
            check_advertised(config, local)


# -- --initial-cluster-state existing ---------------------------------------------------------


async def _start_as_added_member(
    config: ServerConfig, client: HttpClient, log: LogLines
) -> FirstStart:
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


def check_versions(found: dict[int, Versions | None]) -> None:
    """Raise ConfigError if the peers report an incompatible version, or none reports a version."""
    known = [versions for versions in found.values() if versions is not None]
    if older := [versions.petcd for versions in known if is_too_old(versions.petcd)]:
        raise ConfigError(f"cannot join a cluster that runs petcd {older[0]}; {FULL_STOP_ADVICE}")
    decided = [versions.cluster for versions in known if versions.cluster != "not_decided"]
    if not decided:
        raise ConfigError(
            "incompatible with current running cluster (no member reported a cluster version); "
            "check that the other members are running and have a leader, then retry"
        )
    for version in decided:
        if not is_joinable(version):
            is_newer = (major_minor(version) or NEWEST) > NEWEST
            advice = downgrade_advice(version) if is_newer else "upgrade the cluster to etcd 3.5"
            raise ConfigError(
                f"incompatible with current running cluster (the cluster version is {version}; "
                f"this member supports {CLUSTER_VERSION_MIN} to {NEWEST_TEXT}); {advice}, "
                "then retry"
            )
    minor, oldest = min((major_minor(v.server) or MEMBER_VERSION_MIN, v.server) for v in known)
    if minor < MEMBER_VERSION_MIN:
        raise ConfigError(
            f"cannot join the cluster: it has etcd {oldest} members, which would crash when "
            "a petcd member joins; upgrade them to 3.5 first"
        )
