"""Finds out whether a member with --force-new-cluster has a cluster that needs no recovery.

The check runs before the flag rewrites the WAL, and needs only requests that etcd also serves. A
member that does not respond counts as lost, because the flag exists for lost members. If that is
wrong, `recovery` says which side stops.
"""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from typing import NamedTuple

from petcd.core.cluster import MemberInfo, Membership, format_id
from petcd.core.cluster.join_rules import Applicant
from petcd.core.cluster.quorum_check import voters_of
from petcd.core.cluster.startup import Report, Standing, force_obstacle, standing_as
from petcd.core.member.meta import load_applied
from petcd.core.raft.types import Entry
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import Logger
from petcd.server.peers.member_reports import fetch_reports, join_client
from petcd.server.peers.rafthttp.remote_requests import (
    ClusterUnknown,
    get_cluster_from_remote_peers,
)
from petcd.server.start.bootstrap import UNREADABLE, open_database, settle_snapshot
from petcd.server.start.force_new_cluster import removed_by
from petcd.server.start.identity import voters_added_by
from petcd.server.start.initial_cluster import parse_initial_cluster
from petcd.server.start.opening import wal_start
from petcd.server.start.repair import members_in
from petcd.storage.datadir import DataDir
from petcd.storage.errors import BackendCorrupt
from petcd.storage.wal.reader import read_wal
from petcd.transport.http1.client import HttpClient
from petcd.transport.http1.response import ExchangeFailed
from petcd.wire.internal import Metadata

# Succeeds only after a linearizable read, and needs no credentials.
_HEALTH = "/health?exclude=NOSPACE&exclude=CORRUPT"


class StoredMembers(NamedTuple):
    """A member's stored member list, and the WAL entries that the list does not reflect yet."""

    membership: Membership
    unapplied: Sequence[Entry] = ()

    @property
    def known(self) -> list[MemberInfo]:
        """The members in the list and in the entries."""
        return [*self.membership.members(), *members_in(self.unapplied)]

    @property
    def is_alone(self) -> bool:
        """Whether the data names no other member."""
        return all(each.id == self.membership.local_id for each in self.known)

    @property
    def is_in_every_quorum(self) -> bool:
        """Whether the member is one of at most two voters, whichever of the entries take effect.

        A change that ends this state needs this member's acknowledgement, so it is in the WAL.
        """
        own_id = self.membership.local_id
        voters = {voter.id for voter in voters_of(self.membership.members())}
        stays = own_id in voters and own_id not in map(removed_by, self.unapplied)
        return stays and len(voters | voters_added_by(self.unapplied)) <= 2


def read_members(data_dir: DataDir, log: Logger) -> StoredMembers:
    """Read the members, without loading keys or changing the WAL. Raises StorageError."""
    settle_snapshot(data_dir)
    with closing(open_database(data_dir, log)) as backend:
        replay = read_wal(data_dir.wal_path, wal_start(backend, data_dir.wal_path))
        own, (applied, _) = Metadata.decode(replay.metadata), load_applied(backend)
        membership = Membership(backend=backend, cluster_id=own.ClusterID, local_id=own.NodeID)
        try:
            membership.load()
        except UNREADABLE as error:
            raise BackendCorrupt(data_dir.db_path, f"{type(error).__name__}: {error}") from error
    return StoredMembers(membership, [entry for entry in replay.entries if entry.index > applied])


async def why_not_forced(config: ServerConfig, stored: StoredMembers, peers: HttpClient) -> str:
    """Return why the member with the data `stored` must not be forced, or ""."""
    own_id = stored.membership.local_id
    applicant = Applicant(config.name, config.initial_advertise_peer_urls)
    standings = {standing_as(each, applicant) for each in stored.known if each.id == own_id}
    if standings == {Standing.OTHER} and not config.join.urls:
        return ""  # No member connects to a copy that has its own name and peer URLs.
    at_peers, at_join_urls = await asyncio.gather(
        _obstacle_at_peers(config, stored, peers), _obstacle_at_join_urls(config)
    )
    return at_peers or at_join_urls


def initial_peer_urls(config: ServerConfig) -> set[str]:
    """Return the other members' URLs in --initial-cluster, which outlast a forced removal."""
    urls: set[str] = set()
    with suppress(ConfigError):
        urls.update(*parse_initial_cluster(config.initial_cluster).values())
    return urls - {*config.initial_advertise_peer_urls, *config.listen_peer_urls}


async def _obstacle_at_peers(config: ServerConfig, stored: StoredMembers, peers: HttpClient) -> str:
    lists: dict[str, Sequence[MemberInfo]] = {}
    asked = {*config.initial_advertise_peer_urls, *config.listen_peer_urls}
    own, timeout_s = stored.membership, config.request_timeout_s

    async def is_evidence(url: str, members: Sequence[MemberInfo]) -> bool:
        if not stored.is_alone and any(own.is_removed(m.id) for m in members if url in m.peer_urls):
            return False  # Any start of this member stops that peer, with or without the flag.
        if any(each.id == own.local_id and each.client_urls for each in members):
            return True
        # The peer has never seen this member run, and may have bootstrapped on an empty disk.
        found = await fetch_reports(peers, [url], timeout_s, f"member={format_id(own.local_id)}")
        return not isinstance(report := found[url], Report) or report.has_writes

    async def ask(url: str) -> None:
        with suppress(ClusterUnknown):
            found = await get_cluster_from_remote_peers(peers, [url], timeout_s)
            if found.cluster_id == own.cluster_id and await is_evidence(url, found.members):
                lists[url] = found.members

    def urls_of(members: Iterable[MemberInfo]) -> set[str]:
        return {url for each in members if each.id != own.local_id for url in each.peer_urls}

    urls = urls_of(stored.known) | initial_peer_urls(config)
    for _ in range(2):  # The second round reaches the members that were added later.
        await asyncio.gather(*map(ask, sorted(urls - asked)))
        asked |= urls
        urls = urls_of(member for members in lists.values() for member in members)
    # A member that has been forced before has no peers, and no longer adds to their quorum.
    return force_obstacle(0 if stored.is_alone else own.local_id, lists)


async def _obstacle_at_join_urls(config: ServerConfig) -> str:
    async with join_client(config.join) as client:
        healthy = await passing_urls(client, config.join.urls, _HEALTH, config.request_timeout_s)
    return f"a quorum serves the --join URL {healthy[0]}" if healthy else ""


async def passing_urls(
    client: HttpClient, urls: Sequence[str], check: str, timeout_s: float
) -> list[str]:
    """Return the `urls` at which the health check with the path `check` succeeds."""

    async def passes(url: str) -> bool:
        with suppress(ExchangeFailed, OSError):
            return (await client.fetch(url, "GET", check, timeout_s=timeout_s)).status == 200
        return False

    found = await asyncio.gather(*map(passes, urls))
    return [url for url, passed in zip(urls, found, strict=True) if passed]
