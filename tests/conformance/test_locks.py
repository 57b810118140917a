"""The Lock and Election services of petcd and etcd return the same responses."""

import urllib.request
from collections.abc import Iterator

import pytest

from petcd.wire import election as e
from petcd.wire.codec import Message
from petcd.wire.kv import (
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
)
from petcd.wire.lease import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
)
from petcd.wire.lock import LockRequest, LockResponse, UnlockRequest, UnlockResponse
from testkit.polling import wait_until
from tests.support.comparison.peers import Peer
from tests.support.comparison.server_pair import Pair

pytestmark = pytest.mark.real_etcd

ANSWERS = {
    LockRequest: ("v3lockpb.Lock/Lock", LockResponse),
    UnlockRequest: ("v3lockpb.Lock/Unlock", UnlockResponse),
    e.CampaignRequest: ("v3electionpb.Election/Campaign", e.CampaignResponse),
    e.ProclaimRequest: ("v3electionpb.Election/Proclaim", e.ProclaimResponse),
    e.LeaderRequest: ("v3electionpb.Election/Leader", e.LeaderResponse),
    e.ResignRequest: ("v3electionpb.Election/Resign", e.ResignResponse),
    LeaseGrantRequest: ("etcdserverpb.Lease/LeaseGrant", LeaseGrantResponse),
    LeaseRevokeRequest: ("etcdserverpb.Lease/LeaseRevoke", LeaseRevokeResponse),
    PutRequest: ("etcdserverpb.KV/Put", PutResponse),
    DeleteRangeRequest: ("etcdserverpb.KV/DeleteRange", DeleteRangeResponse),
    RangeRequest: ("etcdserverpb.KV/Range", RangeResponse),
}
LEADER = e.LeaderKey(name=b"e", key=b"e/5", rev=7, lease=5)
# In order; the first of two in brackets completes only after the second one.
CALLS: list[Message | tuple[Message, ...]] = [
    LeaseGrantRequest(ID=5, TTL=600),
    LeaseGrantRequest(ID=6, TTL=600),
    LockRequest(name=b"a", lease=5),
    LockRequest(name=b"a", lease=5),
    LockRequest(name=b"a", lease=77),
    LockRequest(name=b"a", lease=-1),
    LockRequest(lease=5),
    (LockRequest(name=b"a", lease=6), UnlockRequest(key=b"a/5")),
    UnlockRequest(key=b"none"),
    UnlockRequest(),
    LockRequest(name=b"a/6", lease=5),
    e.LeaderRequest(name=b"e"),
    e.CampaignRequest(name=b"e", lease=5, value=b"v"),
    e.CampaignRequest(name=b"e", lease=5, value=b"v"),
    e.CampaignRequest(name=b"e", lease=5, value=b"w"),
    e.CampaignRequest(name=b"e", lease=5),
    e.CampaignRequest(name=b"other", lease=99),
    e.LeaderRequest(name=b"e"),
    e.ProclaimRequest(leader=LEADER, value=b"x"),
    e.ProclaimRequest(value=b"x"),
    e.ProclaimRequest(leader=e.LeaderKey(key=b"e/5", rev=1, lease=5), value=b"y"),
    e.ProclaimRequest(leader=e.LeaderKey(key=b"e/5", rev=7, lease=99), value=b"y"),
    e.ProclaimRequest(leader=e.LeaderKey(key=b"new", lease=5), value=b"y"),
    e.ProclaimRequest(leader=e.LeaderKey(lease=5), value=b"y"),
    e.ResignRequest(),
    e.ResignRequest(leader=e.LeaderKey(key=b"e/5", rev=1, lease=5)),
    (e.CampaignRequest(name=b"e", lease=6, value=b"next"), e.ResignRequest(leader=LEADER)),
    e.ResignRequest(leader=LEADER),
    e.LeaderRequest(name=b"e"),
    RangeRequest(key=b"\0", range_end=b"\0"),
]


@pytest.fixture(scope="module")
def pair() -> Iterator[Pair]:
    pair = Pair()
    yield pair
    pair.close()


def plain(answer: tuple[int, str, Message | None]) -> object:
    """A response without what differs between two clusters."""
    code, text, message = answer
    if message is not None and message.header is not None:
        message.header.cluster_id = message.header.member_id = 0
    return code, text, message


def wait_until_queued(peer: Peer, request: LockRequest | e.CampaignRequest) -> None:
    read = RangeRequest(key=b"%s/%x" % (request.name, request.lease))
    wait_until(lambda: peer.call("/etcdserverpb.KV/Range", read, RangeResponse).message.count)


def wait_until_watching(peer: Peer, count: int) -> None:
    """Waits until the server has `count` watchers. An election observer has one."""

    def has_count() -> bool:
        with urllib.request.urlopen(f"http://127.0.0.1:{peer.server.port}/metrics") as response:
            return b"\netcd_debugging_mvcc_watcher_total %d\n" % count in response.read()

    wait_until(has_count, f"{peer.kind} does not have {count} watchers")


def test_lock_and_election_calls_get_the_same_responses_as_on_etcd(pair: Pair) -> None:
    for calls in CALLS:
        calls = calls if isinstance(calls, tuple) else (calls,)
        waits: dict[str, list] = {"petcd": [], "etcd": []}
        for number, request in enumerate(calls):
            path, response = ANSWERS[type(request)]
            for peer in (pair.petcd, pair.etcd):
                if number:
                    wait_until_queued(peer, calls[0])
                waits[peer.kind].append(peer.begin(f"/{path}", request, response))
        answers = {kind: [plain(wait()) for wait in begun] for kind, begun in waits.items()}
        assert answers["petcd"] == answers["etcd"], calls


def test_election_observers_get_the_same_updates_as_on_etcd(pair: Pair) -> None:
    told = {}
    for peer in (pair.petcd, pair.etcd):

        def call(request: Message, peer=peer) -> object:
            path, response = ANSWERS[type(request)]
            return peer.call(f"/{path}", request, response).message

        call(LeaseGrantRequest(ID=8, TTL=600))
        wait_until_watching(peer, 0)
        observer = peer.stream("/v3electionpb.Election/Observe", e.LeaderResponse)
        observer.send(e.LeaderRequest(name=b"o"))
        observer.half_close()  # current grpc-go waits for the end of the single request
        wait_until_watching(peer, 1)
        heard = iter(observer)
        first = call(e.CampaignRequest(name=b"o", lease=8, value=b"1"))
        told[peer.kind] = [next(heard)]
        for value in (b"2", b"3"):
            call(e.ProclaimRequest(leader=first.leader, value=value))
            told[peer.kind].append(next(heard))
        call(PutRequest(key=b"o/other", value=b"4"))
        call(LeaseRevokeRequest(ID=8))
        told[peer.kind].append(next(heard))
        observer.cancel()
        for response in told[peer.kind]:
            response.header.cluster_id = response.header.member_id = 0
    assert told["petcd"] == told["etcd"]
    assert [response.kv.value for response in told["petcd"]] == [b"1", b"2", b"3", b"4"]
