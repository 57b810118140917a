"""The network connections and the record file of a real process that joins a cluster.

The steps of joining are in `join_steps`.
"""

import asyncio
import json
import os
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress

from petcd.client import methods
from petcd.client.aio.channel import Channel
from petcd.client.aio.credentials import Credentials
from petcd.client.aio.io import Io
from petcd.client.dialing import STAGGER_S
from petcd.client.endpoint import AddressError, parse_endpoint
from petcd.client.errors import ClientError, Unavailable
from petcd.client.tls import TlsError
from petcd.core.cluster import MemberInfo
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.password_sources import read_password_file
from petcd.server.config.settings import JoinConfig, ServerConfig
from petcd.server.peers.links import LINKS_PATH
from petcd.server.peers.rafthttp.errors import PeerError
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.server.process.certificates import grpc_tls
from petcd.server.start.first_start import BOOTSTRAP_TIMEOUT_S, check_versions
from petcd.server.start.join_steps import JoinRecord
from petcd.storage.datadir import DataDir
from petcd.storage.files import replace_file
from petcd.transport.http1.client import HttpClient
from petcd.transport.http1.response import ExchangeFailed
from petcd.wire.cluster import MemberListResponse
from petcd.wire.codec import DecodeError

# The time limit for listing the members, in addition to one election timeout. The limit is short,
# because a --join URL may belong to a process that accepts connections but does not serve yet.
LIST_TIMEOUT_S = 1.0


class JoinLink:
    """The `join_steps.Link` that uses gRPC for the --join URLs and `peers` for the peer ports."""

    def __init__(self, config: ServerConfig, peers: HttpClient) -> None:
        """Raises ConfigError if a URL, a certificate or the password file is unusable."""
        self._channel = open_channel(config.join)
        self._peers = peers
        self._timeout_s = config.request_timeout_s
        self._list_timeout_s = LIST_TIMEOUT_S + config.election_timeout_s
        self._list_timeout_s += STAGGER_S * len(config.join.urls)  # to dial past starting members
        self._checked_cluster_id = 0

    def now_s(self) -> float:
        """Return the event loop's time."""
        return asyncio.get_running_loop().time()

    async def pause(self, span_s: float) -> None:
        """Wait for `span_s` seconds."""
        await asyncio.sleep(span_s)

    async def call(self, path: bytes, request: bytes) -> bytes:
        """Send a request to a member that has a leader. Raises ClientError."""
        timeout_s = self._list_timeout_s if path == methods.MEMBER_LIST else self._timeout_s
        return await self._channel.unary(path, request, timeout_s, methods.REQUIRE_LEADER)

    async def check_peers(self, cluster_id: int, members: Sequence[MemberInfo]) -> None:
        """Check that this member can reach a peer port, and supports the cluster's version.

        A learner that failed this check could not catch up, and would block other learners.
        """
        if cluster_id == self._checked_cluster_id:
            return
        started = [member for member in members if member.is_started]
        peers = ClusterMembers(self._peers, cluster_id)
        found = await peers.versions(started, 2 * BOOTSTRAP_TIMEOUT_S)
        known = [versions for versions in found.values() if versions is not None]
        if not known:
            urls = ",".join(url for member in started for url in member.peer_urls)
            raise Unavailable(
                f"no member responds at its peer URL ({urls}); check the network and this "
                "member's --peer-cert-file and --peer-trusted-ca-file"
            )
        if all(versions.cluster == "not_decided" for versions in known):
            raise Unavailable("the cluster has not decided on its version yet")
        check_versions(found)
        self._checked_cluster_id = cluster_id

    async def has_reconciler(self, cluster_id: int, members: Sequence[MemberInfo]) -> bool:
        """Whether a voter among `members` serves `LINKS_PATH`, and none lacks that route."""
        peers, timeout_s = ClusterMembers(self._peers, cluster_id), self._list_timeout_s
        statuses: set[int] = set()

        async def probe(url: str) -> None:
            with suppress(ExchangeFailed, OSError, PeerError):
                response = await peers.fetch(url, LINKS_PATH, method="POST", timeout_s=timeout_s)
                statuses.add(response.status)

        await asyncio.gather(*(probe(u) for m in members if not m.is_learner for u in m.peer_urls))
        return 200 in statuses and 404 not in statuses

    async def close(self) -> None:
        """Close the connections to the --join URLs."""
        await self._channel.close()


def open_channel(join: JoinConfig) -> Channel:
    """Return a channel to the --join URLs. Raises ConfigError."""
    try:
        endpoints = [parse_endpoint(url) for url in join.urls]
        has_tls = any(endpoint.tls for endpoint in endpoints)
        tls = grpc_tls(join.tls, verify=join.verify) if has_tls else None
    except (AddressError, TlsError) as error:
        raise ConfigError(f"--join: {error}") from None
    io = Io(tls=tls)
    password = join.password
    if join.user and join.password_file:
        password = read_password_file("--join-password-file", join.password_file)
    login = Credentials(user=join.user, password=password, io=io) if join.user else None
    return Channel(endpoints=endpoints, io=io, credentials=login)


@asynccontextmanager
async def join_link(config: ServerConfig, peers: HttpClient) -> AsyncIterator[JoinLink]:
    """Open a link to the cluster at the --join URLs. Raises ConfigError."""
    link = JoinLink(config, peers)
    try:
        yield link
    finally:
        await link.close()


async def peer_urls_at_join(config: ServerConfig, peers: HttpClient) -> list[str]:
    """Return the peer URLs of the cluster at the --join URLs, or none if they are unavailable."""
    if config.join.urls:
        with suppress(ConfigError, ClientError, DecodeError):
            async with join_link(config, peers) as link:
                listed = MemberListResponse.decode(await link.call(methods.MEMBER_LIST, b""))
                return [url for member in listed.members for url in member.peerURLs]
    return []


def read_record(data_dir: DataDir) -> JoinRecord | None:
    """Return the join record in the data directory, or None if there is no readable record.

    Ignoring a record is safe: the member then takes a new ID, or remains a learner.
    """
    with suppress(OSError, ValueError, TypeError), open(_record_path(data_dir), "rb") as file:
        record = JoinRecord(**json.load(file))
        if all(isinstance(value, int) for value in record):
            return record
    return None


def write_record(data_dir: DataDir, record: JoinRecord) -> None:
    """Store the join record durably. Raises OSError."""
    replace_file(_record_path(data_dir), json.dumps(record._asdict()).encode() + b"\n")


def _record_path(data_dir: DataDir) -> str:
    return os.path.join(data_dir.member_path, "join")
