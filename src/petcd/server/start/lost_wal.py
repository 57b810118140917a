"""Decides whether a member with --join, whose WAL is corrupt, may rejoin with a new ID.

The member may have lost a vote or an entry, so it never runs Raft with its stored ID again. It sets
its data aside only after a linearizable read that it has requested itself. The quorum that confirms
the read excludes this member and has every committed entry, so the cluster does not need the data.
Without that quorum the member exits, and its files stay in place for `petcd recover`.
"""

from contextlib import suppress
from dataclasses import replace
from urllib.parse import urlencode

from petcd.client.errors import ClientError
from petcd.core.cluster import format_id
from petcd.core.cluster.startup import Report, Standing
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.peers.member_reports import fetch_reports, join_client
from petcd.server.start.intact_rows import read_hints
from petcd.server.start.join_steps import join_link, list_members
from petcd.storage.datadir import DataDir
from petcd.storage.errors import WalError
from petcd.storage.wal.reader import read_metadata
from petcd.transport.http1.client import HttpClient
from petcd.wire.codec import DecodeError
from petcd.wire.internal import Metadata


async def may_rejoin(config: ServerConfig, data_dir: DataDir, peers: HttpClient) -> bool:
    """Whether the cluster of the stored data has a quorum now, at one of the --join URLs.

    The result is False if the files no longer show the member's cluster and timeline, or if an
    operator has removed the member.
    """
    if not config.join.urls or config.force_new_cluster:
        return False
    with suppress(WalError, DecodeError, ConfigError, ClientError):
        own = Metadata.decode(read_metadata(data_dir.wal_path))
        hints = read_hints(data_dir.db_path, cluster_id=own.ClusterID, member_id=own.NodeID)
        if hints.timeline and (urls := await _urls_of_cluster(config, own, hints.timeline.claim())):
            at_urls = replace(config, join=replace(config.join, urls=urls))
            async with join_link(at_urls, peers) as link:
                cluster_id, _ = await list_members(link)
            return cluster_id == own.ClusterID
    return False


async def _urls_of_cluster(config: ServerConfig, own: Metadata, claim: str) -> tuple[str, ...]:
    """Return the --join URLs of the members that share the history of the stored ID."""
    fields = {"member": format_id(own.NodeID), "name": config.name, "timeline": claim}
    query = urlencode(
        {**fields, "peer": config.initial_advertise_peer_urls}, doseq=True, errors="replace"
    )
    async with join_client(config.join) as client:
        reports = await fetch_reports(client, config.join.urls, config.request_timeout_s, query)
    return tuple(
        url
        for url, report in reports.items()
        if isinstance(report, Report) and report.is_ready and report.cluster_id == own.ClusterID
        if report.standing in (Standing.MEMBER, Standing.REMOVED_AUTOMATICALLY)
    )
