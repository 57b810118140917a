"""Keys on their way into a namespace and out of it."""

import pytest

from petcd.proxy.grpc.namespace import Namespace
from petcd.wire.election import CampaignResponse, LeaderKey, ResignRequest
from petcd.wire.history import CHANGES, ChangesRequest, ChangesResponse, KeyChange
from petcd.wire.kv import (
    Compare,
    DeleteRangeRequest,
    DeleteRangeResponse,
    Event,
    KeyValue,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    ResponseOp,
    TxnRequest,
    TxnResponse,
)
from petcd.wire.lease import LeaseTimeToLiveResponse
from petcd.wire.lock import LockRequest, LockResponse
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse

KV = b"/etcdserverpb.KV/"
METHODS = Namespace(b"ns/").methods


def sent(path, request):
    """What a member gets."""
    return type(request).decode(METHODS[path].request(request.encode()))


def on_response(path, response):
    """What the client gets."""
    return type(response).decode(METHODS[path].response(response.encode()))


@pytest.mark.parametrize(
    ("key", "end", "inner_key", "inner_end"),
    [
        (b"a", b"", b"ns/a", b""),
        (b"a", b"b", b"ns/a", b"ns/b"),
        (b"a", b"\0", b"ns/a", b"ns0"),
        (b"\0", b"\0", b"ns/\0", b"ns0"),
        (b"", b"", b"", b""),
        (b"", b"b", b"", b"ns/b"),
    ],
)
def test_ranges_stay_in_the_namespace_and_an_empty_key_stays_invalid(
    key, end, inner_key, inner_end
):
    for path, kind in ((b"Range", RangeRequest), (b"DeleteRange", DeleteRangeRequest)):
        request = sent(KV + path, kind(key=key, range_end=end))
        assert (request.key, request.range_end) == (inner_key, inner_end)


def test_a_history_stays_in_the_namespace():
    request = sent(CHANGES, ChangesRequest(key=b"\0", range_end=b"\0"))
    assert (request.key, request.range_end) == (b"ns/\0", b"ns0")
    change = KeyChange(kv=KeyValue(key=b"ns/a"), prev_kv=KeyValue(key=b"ns/a"))
    [change] = on_response(CHANGES, ChangesResponse(changes=[change])).changes
    assert change.kv.key == change.prev_kv.key == b"a"


def test_a_namespace_at_the_end_of_all_keys_has_no_end():
    rewrite = Namespace(b"\xff\xff").methods[KV + b"Range"].request
    request = RangeRequest.decode(rewrite(RangeRequest(key=b"a", range_end=b"\0").encode()))
    assert (request.key, request.range_end) == (b"\xff\xffa", b"\0")


def test_every_key_of_a_transaction_is_rewritten():
    def txn(*keys):
        a, b, c, d, e, end = keys
        inner = TxnRequest(
            compare=[Compare(key=d, range_end=end)],
            failure=[RequestOp(request_delete_range=DeleteRangeRequest(key=e, range_end=end))],
        )
        return TxnRequest(
            compare=[Compare(key=a, value=b"v")],
            success=[
                RequestOp(request_put=PutRequest(key=b, value=b"v")),
                RequestOp(request_txn=inner),
            ],
            failure=[RequestOp(request_range=RangeRequest(key=c, range_end=end))],
        )

    outer = txn(b"a", b"b", b"c", b"d", b"e", b"\0")
    assert sent(KV + b"Txn", outer) == txn(b"ns/a", b"ns/b", b"ns/c", b"ns/d", b"ns/e", b"ns0")


def test_responses_name_the_keys_of_clients():
    def pair(key):
        return KeyValue(key=key, value=b"v")

    def txn(a, b, c, d):
        inner = TxnResponse(
            responses=[ResponseOp(response_delete_range=DeleteRangeResponse(prev_kvs=[pair(d)]))]
        )
        return TxnResponse(
            responses=[
                ResponseOp(response_range=RangeResponse(kvs=[pair(a), pair(b)])),
                ResponseOp(response_put=PutResponse(prev_kv=pair(c))),
                ResponseOp(response_put=PutResponse()),
                ResponseOp(response_txn=inner),
            ]
        )

    inner = txn(b"ns/a", b"ns/b", b"ns/c", b"ns/")
    assert on_response(KV + b"Txn", inner) == txn(b"a", b"b", b"c", b"")
    a, c = inner.responses[:2]
    range_response = on_response(KV + b"Range", a.response_range)
    assert [each.key for each in range_response.kvs] == [b"a", b"b"]
    assert on_response(KV + b"Put", c.response_put).prev_kv.key == b"c"


def test_watches_see_the_namespace_and_nothing_else():
    watch = b"/etcdserverpb.Watch/Watch"
    request = sent(watch, WatchRequest(create_request=WatchCreateRequest(range_end=b"\0")))
    create = request.create_request
    assert (create.key, create.range_end) == (b"ns/\0", b"ns0")
    event = Event(kv=KeyValue(key=b"ns/a"), prev_kv=KeyValue(key=b"ns/a", value=b"v"))
    response = on_response(watch, WatchResponse(events=[event, Event(kv=KeyValue(key=b"ns/b"))]))
    first, second = response.events
    assert (first.kv.key, first.prev_kv.key, second.kv.key) == (b"a", b"a", b"b")


def test_a_lease_lists_only_the_keys_of_the_namespace():
    response = LeaseTimeToLiveResponse(ID=1, keys=[b"ns/a", b"other", b"n"])
    assert on_response(b"/etcdserverpb.Lease/LeaseTimeToLive", response).keys == [b"a"]


def test_locks_and_elections_lie_in_the_namespace():
    lock, election = b"/v3lockpb.Lock/Lock", b"/v3electionpb.Election/"
    assert sent(lock, LockRequest(name=b"l", lease=7)) == LockRequest(name=b"ns/l", lease=7)
    assert on_response(lock, LockResponse(key=b"ns/l/7")).key == b"l/7"
    inner = LeaderKey(name=b"ns/e", key=b"ns/e/7", rev=3, lease=7)
    outer = LeaderKey(name=b"e", key=b"e/7", rev=3, lease=7)
    assert on_response(election + b"Campaign", CampaignResponse(leader=inner)).leader == outer
    assert sent(election + b"Resign", ResignRequest(leader=outer)).leader == inner
