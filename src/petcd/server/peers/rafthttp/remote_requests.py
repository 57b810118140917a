"""Non-Raft requests to other members: the member list, versions and hashes.

These requests do not need a running `PeerNetwork`. A joining member uses them, and so does the
leader when it decides the cluster version. A member's URLs are tried in order until one responds.
Source: etcd's cluster_util.go.

A different cluster may be listening at a member's URL: an old cluster that still runs, or a new
cluster on the same hosts. `ClusterMembers` therefore sends this cluster's ID with each request, and
discards a response that has another cluster's ID. etcd members ignore the cluster ID in
these requests, and include their own cluster ID only in some responses:

| request | do those members send the cluster ID? | a response without the ID is |
| --- | --- | --- |
| hash | yes | discarded |
| lease, promotion | only etcd, and only for a promotion | handled in `server.hosting.peer_port` |
| version, time | no | accepted, because it cannot corrupt data |
"""

import asyncio
import json
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

from petcd.base.frozen import Frozen
from petcd.core.cluster import format_id
from petcd.core.cluster.membership import MemberInfo
from petcd.core.cluster.startup import RemoteCluster
from petcd.core.member.timeline import Timeline
from petcd.server.peers.rafthttp.errors import ClusterIdMismatch
from petcd.server.peers.rafthttp.identity import (
    CLUSTER_ID,
    names_other_cluster,
    parse_member_id,
    timeline_headers,
)
from petcd.transport.http import Header
from petcd.transport.http1.client import HttpClient, Response
from petcd.transport.http1.response import ExchangeFailed

MEMBERS_TIMEOUT_S = 10.0
"""The timeout for fetching the member list from one URL. etcd uses the same value."""
VERSION_TIMEOUT_S = 5.0
"""The timeout for fetching a member's version from one URL. etcd has no separate timeout for this
request."""


class Versions(Frozen):
    """A member's server version and cluster version. The cluster version is `not_decided` until the
    leader has set it. `petcd` is petcd's own version, or "" for etcd."""

    server: str
    cluster: str
    petcd: str = ""


class PeerHash(Frozen):
    """Another member's response to a HashKV request.

    `hash` was computed at the requested revision, whereas `revision` is that member's current
    revision.
    """

    revision: int
    hash: int
    compact_revision: int


class ClusterMembers:
    """Sends requests to the members of this cluster, and checks the cluster ID of responses."""

    def __init__(
        self, client: HttpClient, cluster_id: int, timeline: Timeline | None = None
    ) -> None:
        """With `timeline`, a member that has another history responds with status 412."""
        self._timeline = timeline
        self._client = client
        self._cluster_id = cluster_id
        self._named: Header = (CLUSTER_ID, format_id(cluster_id).encode())

    async def fetch(
        self,
        url: str,
        target: str,
        *,
        method: str = "GET",
        headers: Sequence[Header] = (),
        body: bytes = b"",
        timeout_s: float,
    ) -> Response:
        """Send a request to one URL and return the response.

        Raises `ClusterIdMismatch` if the response identifies another cluster, and the errors of
        `HttpClient.fetch`. A response without a cluster ID is returned, although it may come from
        another cluster.
        """
        named = [self._named, *timeline_headers(self._timeline), *headers]
        response = await self._client.fetch(url, method, target, named, body, timeout_s)
        mismatch = ClusterIdMismatch()
        is_rejected = response.status == 412 and response.body.strip() == str(mismatch).encode()
        if is_rejected or names_other_cluster(response, self._cluster_id):
            raise mismatch
        return response

    async def versions(
        self, members: Iterable[MemberInfo], timeout_s: float = VERSION_TIMEOUT_S
    ) -> dict[int, Versions | None]:
        """Query all members' versions concurrently. A member that does not respond maps to None."""
        return await self._fetch_all(members, "/version", b"", timeout_s, parse_versions)

    async def hashes(
        self, members: Iterable[MemberInfo], revision: int, timeout_s: float
    ) -> dict[int, PeerHash | None]:
        """Query all members' HashKV at a revision. A member that returns no hash maps to None."""
        body = json.dumps({"revision": revision}).encode()
        return await self._fetch_all(members, "/members/hashkv", body, timeout_s, parse_hash)

    async def comparable_hashes(
        self, members: Iterable[MemberInfo], own: PeerHash, timeout_s: float
    ) -> dict[int, PeerHash | None]:
        """Query all members' HashKV at the revision of this member's hash `own`. Two hashes are
        comparable only if they have the same compact revision.

        A member that compacted at exactly `own.revision` returns the hash that it stored during
        that compaction. The stored hash covers the history since the previous compaction, so it is
        not comparable with `own`. Each member that reports a different compact revision is
        therefore queried again, for the hash at its current revision. The second result replaces
        the first if that member's current revision is still `own.revision`.
        """
        by_id = {member.id: member for member in members}
        results = await self.hashes(by_id.values(), own.revision, timeout_s)
        others = [
            by_id[member_id]
            for member_id, response in results.items()
            if response is not None and response.compact_revision != own.compact_revision
        ]
        if others:
            newest = await self.hashes(others, 0, timeout_s)
            for member_id, response in newest.items():
                if response is not None and response.revision == own.revision:
                    results[member_id] = response
        return results

    async def _fetch_all[Result](
        self,
        members: Iterable[MemberInfo],
        target: str,
        body: bytes,
        timeout_s: float,
        parse: Callable[[Response], Result | None],
    ) -> dict[int, Result | None]:
        async def fetch_one(urls: Sequence[str]) -> Result | None:
            for url in urls:
                with suppress(ExchangeFailed, OSError):
                    response = await self.fetch(url, target, body=body, timeout_s=timeout_s)
                    found = parse(response) if response.status == 200 else None
                    if found is not None:
                        return found
            return None

        listed = list(members)
        found = await asyncio.gather(*[fetch_one(member.peer_urls) for member in listed])
        return {member.id: each for member, each in zip(listed, found, strict=True)}


def parse_members(response: Response) -> RemoteCluster | None:
    """Parse a `/members` response. Return None for an error, or a malformed or empty list."""
    text = (response.header(b"x-etcd-cluster-id") or b"").decode("latin-1")
    cluster_id = parse_member_id(text)
    try:
        listed = json.loads(response.body)
        members = tuple(MemberInfo.from_json(json.dumps(fields).encode()) for fields in listed)
    except ValueError, TypeError, RecursionError:
        return None
    if response.status != 200 or cluster_id is None or not members:
        return None
    return RemoteCluster(cluster_id, members)


def parse_versions(response: Response) -> Versions | None:
    """Parse a `/version` response. Return None if it is malformed."""
    try:
        fields = json.loads(response.body)
    except ValueError, RecursionError:
        return None
    if not isinstance(fields, dict):
        return None
    server, cluster = fields.get("etcdserver"), fields.get("etcdcluster")
    if not isinstance(server, str) or not isinstance(cluster, str):
        return None
    petcd = fields.get("petcd")
    return Versions(server, cluster, petcd if isinstance(petcd, str) else "")


def parse_hash(response: Response) -> PeerHash | None:
    """Parse a `/members/hashkv` response. Return None if it is malformed or has no cluster ID."""
    if response.header(CLUSTER_ID) is None:
        return None
    try:
        fields = json.loads(response.body)
    except ValueError:
        return None
    header = fields.get("header") if isinstance(fields, dict) else None
    if not isinstance(header, dict):
        return None
    numbers = (header.get("revision", 0), fields.get("hash", 0), fields.get("compact_revision", 0))
    if not all(isinstance(number, int) for number in numbers):
        return None
    return PeerHash(*numbers)
