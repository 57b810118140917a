"""Questions to members before, or beside, the network of peers: who they are, what they run.

Used by a member that joins a running cluster and by the leader that decides the cluster's version.
Each URL is asked in turn until one answers. Source: etcd's cluster_util.go.

At a member's URL another cluster may answer: an old one that still runs, or a new one on its hosts.
So a question names our cluster, and an answer of another one is none. Members of etcd, and petcd's
before they checked this, answer any question, and name their cluster in some answers only:

| asked for | their answer | so |
| --- | --- | --- |
| hash | names it | an answer that does not is none |
| lease, promotion | promotions of etcd only | see `server.peer_port` |
| version, time | does not | it is taken: it harms nobody's data |
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TypeVar

from petcd.cluster import format_id
from petcd.cluster.membership import MemberInfo
from petcd.peer.errors import ClusterIdMismatch, PeerError
from petcd.peer.identity import CLUSTER_ID, names_other_cluster, parse_member_id
from petcd.transport.http import Header
from petcd.transport.http1.client import HttpClient, Response
from petcd.transport.http1.connection import TlsFailed
from petcd.transport.http1.response import ExchangeFailed

MEMBERS_TIMEOUT_S = 10.0
"""For each URL, as in etcd."""
VERSION_TIMEOUT_S = 5.0
"""For each URL. etcd has none of its own here."""

_Answer = TypeVar("_Answer")


class ClusterUnknown(PeerError):
    """None of the URLs told who is in the cluster."""

    def __init__(self, distrust: TlsFailed | None = None) -> None:
        text = "could not retrieve cluster information from the given URLs"
        super().__init__(text if distrust is None else f"{text}: {distrust}")


@dataclass(frozen=True, slots=True)
class RemoteCluster:
    """A running cluster, as one of its members describes it."""

    cluster_id: int
    members: tuple[MemberInfo, ...]


@dataclass(frozen=True, slots=True)
class Versions:
    """What a member runs, and the version that its cluster agreed on (`not_decided` before)."""

    server: str
    cluster: str


@dataclass(frozen=True, slots=True)
class PeerHash:
    """A member's HashKV at the revision that it was asked for; `revision` is its newest."""

    revision: int
    hash: int
    compact_revision: int


async def get_cluster_from_remote_peers(
    client: HttpClient, urls: Iterable[str], timeout_s: float = MEMBERS_TIMEOUT_S
) -> RemoteCluster:
    """The cluster that the first answering peer URL describes. Raises `ClusterUnknown`."""
    distrust: TlsFailed | None = None
    for url in urls:
        try:
            answer = await client.fetch(url, "GET", "/members", timeout_s=timeout_s)
        except TlsFailed as error:
            distrust = error
        except (ExchangeFailed, OSError):
            pass
        else:
            found = parse_members(answer) if answer.status == 200 else None
            if found is not None:
                return found
    raise ClusterUnknown(distrust)


class ClusterMembers:
    """Questions to the members of our cluster."""

    def __init__(self, client: HttpClient, cluster_id: int) -> None:
        self._client = client
        self._cluster_id = cluster_id
        self._named: Header = (CLUSTER_ID, format_id(cluster_id).encode())

    async def ask(
        self,
        url: str,
        target: str,
        *,
        method: str = "GET",
        headers: Sequence[Header] = (),
        body: bytes = b"",
        timeout_s: float,
    ) -> Response:
        """The answer at one URL; one that names no cluster may still come from another.

        Raises `ClusterIdMismatch` when it does, and like `HttpClient.fetch`.
        """
        named = [self._named, *headers]
        answer = await self._client.fetch(url, method, target, named, body, timeout_s)
        mismatch = ClusterIdMismatch()
        is_refused = answer.status == 412 and answer.body.strip() == str(mismatch).encode()
        if is_refused or names_other_cluster(answer, self._cluster_id):
            raise mismatch
        return answer

    async def versions(
        self, members: Iterable[MemberInfo], timeout_s: float = VERSION_TIMEOUT_S
    ) -> dict[int, Versions | None]:
        """What each member runs, None for those that did not say. All are asked at once."""
        return await self._ask_all(members, "/version", b"", timeout_s, parse_versions)

    async def hashes(
        self, members: Iterable[MemberInfo], revision: int, timeout_s: float
    ) -> dict[int, PeerHash | None]:
        """HashKV of each member at a revision, None for those that have none or did not say."""
        body = json.dumps({"revision": revision}).encode()
        return await self._ask_all(members, "/members/hashkv", body, timeout_s, parse_hash)

    async def hashes_beside(
        self, members: Iterable[MemberInfo], own: PeerHash, timeout_s: float
    ) -> dict[int, PeerHash | None]:
        """HashKV of each member at the revision of `own`, since the same compaction if possible.

        A member that compacted at just this revision answers with the hash of that compaction,
        which begins at the one before. As long as nothing was written since, its newest hash tells.
        """
        asked = {member.id: member for member in members}
        said = await self.hashes(asked.values(), own.revision, timeout_s)
        others = [
            asked[member_id]
            for member_id, answer in said.items()
            if answer is not None and answer.compact_revision != own.compact_revision
        ]
        if others:
            newest = await self.hashes(others, 0, timeout_s)
            for member_id, answer in newest.items():
                if answer is not None and answer.revision == own.revision:
                    said[member_id] = answer
        return said

    async def _ask_all(
        self,
        members: Iterable[MemberInfo],
        target: str,
        body: bytes,
        timeout_s: float,
        parse: Callable[[Response], _Answer | None],
    ) -> dict[int, _Answer | None]:
        async def ask_one(urls: Sequence[str]) -> _Answer | None:
            for url in urls:
                with suppress(ExchangeFailed, OSError):
                    answer = await self.ask(url, target, body=body, timeout_s=timeout_s)
                    found = parse(answer) if answer.status == 200 else None
                    if found is not None:
                        return found
            return None

        listed = list(members)
        found = await asyncio.gather(*[ask_one(member.peer_urls) for member in listed])
        return {member.id: each for member, each in zip(listed, found, strict=True)}


def parse_members(answer: Response) -> RemoteCluster | None:
    """The cluster behind an answer of `/members`; None when it is no such answer, or is empty."""
    text = (answer.header(b"x-etcd-cluster-id") or b"").decode("latin-1")
    cluster_id = parse_member_id(text)
    try:
        listed = json.loads(answer.body)
        members = tuple(MemberInfo.from_json(json.dumps(fields).encode()) for fields in listed)
    except (ValueError, TypeError, RecursionError):
        return None
    if cluster_id is None or not members:
        return None
    return RemoteCluster(cluster_id, members)


def parse_versions(answer: Response) -> Versions | None:
    """The versions in an answer of `/version`; None when it is no such answer."""
    try:
        fields = json.loads(answer.body)
    except (ValueError, RecursionError):
        return None
    if not isinstance(fields, dict):
        return None
    server, cluster = fields.get("etcdserver"), fields.get("etcdcluster")
    if not isinstance(server, str) or not isinstance(cluster, str):
        return None
    return Versions(server, cluster)


def parse_hash(answer: Response) -> PeerHash | None:
    """The hash in an answer of `/members/hashkv`; None when it is no such answer, or does not say
    of which cluster it is."""
    if answer.header(CLUSTER_ID) is None:
        return None
    try:
        fields = json.loads(answer.body)
    except ValueError:
        return None
    header = fields.get("header") if isinstance(fields, dict) else None
    if not isinstance(header, dict):
        return None
    numbers = (header.get("revision", 0), fields.get("hash", 0), fields.get("compact_revision", 0))
    if not all(isinstance(number, int) for number in numbers):
        return None
    return PeerHash(*numbers)
