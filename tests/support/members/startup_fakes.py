"""A scripted cluster for the unit tests of `petcd.server.start`. Member 1 is starting."""

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

from petcd.core.cluster import MemberInfo, Membership
from petcd.core.cluster.lineage import Basis, Lineage
from petcd.core.cluster.startup import Report, Silence, Standing
from petcd.core.member import Member
from petcd.core.raft.log import Log
from petcd.server.config.settings import default_config
from petcd.server.peers.rafthttp.remote_requests import Versions
from petcd.server.start import survey
from petcd.server.start.versions import check_versions
from petcd.storage.memory import MemoryBackend
from petcd.transport.http1.client import Response
from petcd.transport.http1.response import ResponseHeaders
from petcd.wire.internal import Metadata

OWN = Metadata(NodeID=1, ClusterID=7)
LINEAGE, OTHER = Lineage(Basis.SHARED, 5, frozenset({(1, 6)})), Lineage(Basis.SHARED, 8)
JOIN_URL = "http://cluster.invalid:2379"


def url(number: int) -> str:
    return f"http://m{number}.invalid:2380"


def infos(*numbers: int) -> list[MemberInfo]:
    return [MemberInfo(number, (url(number),), f"m{number}") for number in numbers]


def initial_cluster(*numbers: int) -> str:
    return ",".join(f"m{number}={url(number)}" for number in numbers)


def config_of(number: int = 1, *, joins: bool = True, data_dir: object = "/unused", **settings):
    own = {"name": f"m{number}", "initial_advertise_peer_urls": (url(number),)}
    settings = {**own, "initial_cluster": initial_cluster(number), **settings}
    config = default_config(str(data_dir), **settings)
    return replace(config, join=replace(config.join, urls=(JOIN_URL,) if joins else ()))


def report(sender: int = 2, standing: Standing = Standing.MEMBER, **fields) -> Report:
    ready = Report(is_ready=True, cluster_id=OWN.ClusterID, member_id=sender, standing=standing)
    return ready._replace(**fields)


class StoredMember:
    """The data of member 1, whose log ends at index 9 in term 2."""

    id, term, applied_index, holds_proposals, fork = 1, 2, 9, False, None
    timeline_id = LINEAGE.timeline
    is_provisional = Member.is_provisional

    def __init__(self, size: int = 3) -> None:
        self.membership = Membership(backend=MemoryBackend(), cluster_id=OWN.ClusterID, local_id=1)
        for info in infos(*range(1, size + 1)):
            self.membership.add(info)
        self.log = Log(9, 2)
        timeline = SimpleNamespace(lineage=lambda: LINEAGE, replaced=lambda _: frozenset())
        timeline.rejects = lambda member_id, lineage: lineage == OTHER
        self.store = SimpleNamespace(revision=5)
        self.applier = SimpleNamespace(timeline=timeline)

    @property
    def is_removed(self) -> bool:
        return self.membership.is_removed(self.id)


class Peers:
    """Replaces the network functions of `survey`, and acts as its HTTP client.

    Attributes:
        reports: The state that each URL reports.
        pages: The response for each URL with its path.
        confirmed: The result or the error of a linearizable member list.
        asked: The URLs of all requests for reports and pages.
    """

    def __init__(self, monkeypatch) -> None:
        self.reports, self.pages, self.asked, self.query = {}, {}, [], ""
        self.confirmed = (OWN.ClusterID, infos(1, 2, 3))
        self.versions = Versions("3.5.1", "3.5.0")
        for name in ("fetch_reports", "list_members", "join_client", "join_link"):
            monkeypatch.setattr(survey, name, getattr(self, name))

    def join_client(self, *settings):
        return nullcontext(self)

    join_link = join_client

    async def fetch_reports(self, client, urls, timeout_s, query):
        self.asked += urls
        self.query = query
        return {each: self.reports.get(each, Silence("refused")) for each in urls}

    async def list_members(self, link):
        if isinstance(self.confirmed, Exception):
            raise self.confirmed
        return self.confirmed

    async def check_peers(self, cluster_id, members):
        check_versions(dict.fromkeys((member.id for member in members), self.versions))
        self.checked = [member.id for member in members]

    def serve(self, address: str, body: bytes, status: int = 200, cluster_id: int = OWN.ClusterID):
        headers = [(b"x-etcd-cluster-id", b"%x" % cluster_id)]
        self.pages[address] = Response(ResponseHeaders(status, headers, True), body, 0)

    def serve_members(self, number: int, members, cluster_id: int = OWN.ClusterID) -> None:
        body = b"[%s]" % b",".join(member.to_json() for member in members)
        self.serve(f"{url(number)}/members", body, cluster_id=cluster_id)

    async def fetch(self, base, method, target, *request, **options):
        self.asked.append(base)
        if page := self.pages.get(base + target.partition("?")[0]):
            return page
        raise ConnectionRefusedError("refused")
