"""The Take RPC in a cluster: order, waiting, signals, limits and faults."""

import pytest

from petcd.api.v3.take import TakeService
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import (
    Compare,
    DeleteRangeRequest,
    KeyValue,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from petcd.wire.lease import LeaseGrantRequest
from petcd.wire.take import Signal, TakeRequest, TakeResponse

TXN, COMPACTION, LEASE_GRANT, LEASE_REVOKE = 6, 7, 8, 9
TAKE = rpcs.CLAIMS["Take"].path


def put(key, value=b"", lease=0):
    return RequestOp(request_put=PutRequest(key=key, value=value, lease=lease))


def get(key, end=b""):
    return RequestOp(request_range=RangeRequest(key=key, range_end=end))


def delete(key, end=b""):
    return RequestOp(request_delete_range=DeleteRangeRequest(key=key, range_end=end))


class Call:
    """A client's call. `answer` is a TakeResponse or (code, text)."""

    queued_bytes = 0

    def __init__(self, request):
        self.request = request
        self.identity = self.answer = self.on_cancel = None
        self.cancelled = False

    def reply(self, body):
        assert self.answer is None
        self.answer = TakeResponse.decode(body)

    def reply_parts(self, parts):
        self.reply(b"".join(parts))

    def fail(self, code, text):
        assert self.answer is None
        self.answer = (code, text)

    def leave(self):
        self.cancelled = True
        self.on_cancel()


class World:
    """A cluster whose members serve Take, with the leases 1 and 2."""

    def __init__(self, cluster):
        self.cluster, self.services, self._routers = cluster, {}, {}
        cluster.run_until(lambda: all(cluster[name].published for name in cluster.nodes))
        for name in cluster.nodes:
            engine = cluster[name].engine
            service = self.services[name] = TakeService(engine.runtime)
            engine.watches.listeners.sources = service.sources
            service.register(self._routers.setdefault(name, Router()))
        cluster.run(5)  # The members agree on the cluster version.
        self.store = cluster["a"].member.store
        for lease in (1, 2):
            self.propose(LEASE_GRANT, LeaseGrantRequest(ID=lease, TTL=6000))

    def start(self, name="a", **fields):
        fields = {"source_prefix": b"j/", "claim_prefix": b"c/", "lease": 1} | fields
        call = Call(TakeRequest(**fields))
        self._routers[name].find(TAKE).handler(call, call.request.encode())
        return call

    def waiting(self, name="a", **fields):
        call = self.start(name, wait_ms=20_000, **fields)
        self.cluster.run(0.1)
        assert call.answer is None
        return call

    def answer(self, call, limit_s=10.0):
        self.cluster.run_until(lambda: call.answer is not None, limit_s)
        return call.answer

    def take(self, name="a", **fields):
        return self.answer(self.start(name, **fields))

    def propose(self, kind, request, name="a"):
        outcome, runtime = [], self.cluster[name].engine.runtime
        request_id = runtime.next_request_id()
        data = internal_request(request_id, kind, request.encode())
        runtime.propose(request_id, data, list.append, outcome)
        self.cluster.run_until(lambda: outcome)
        assert not isinstance(outcome[0], Exception), outcome

    def write(self, *operations, name="a"):
        self.propose(TXN, TxnRequest(success=list(operations)), name)

    def pair(self, key):
        return KeyValue.decode(self.store.get(key))


@pytest.fixture
def trio(in_memory_cluster):
    return World(in_memory_cluster("a", "b", "c"))


def test_a_claim_puts_the_twin_rewrites_the_key_and_runs_success(trio):
    trio.write(put(b"j/1", b"x"), put(b"c/1", lease=2), put(b"j/2", b"y", 2), put(b"c/2"))
    taken = trio.take("b", claim_value=b"me", success=[put(b"m"), get(b"j/1")], failure=[get(b"z")])
    trio.cluster.run(0.1)
    assert taken.kv == trio.pair(b"j/2") and not taken.rejected
    assert (taken.kv.value, taken.kv.version, taken.kv.lease) == (b"y", 2, 2)
    assert (trio.pair(b"c/2").value, trio.pair(b"c/2").lease) == (b"me", 1)
    assert taken.header.revision == taken.kv.mod_revision == trio.pair(b"m").mod_revision
    assert [op.response_put is None for op in taken.responses] == [False, True]
    assert taken.responses[1].response_range.kvs[0].value == b"x"
    empty = trio.take("c", success=[put(b"n")], failure=[get(b"j/1")])
    assert empty.kv is None and not empty.rejected and not trio.store.has(b"n")
    assert empty.header.revision == taken.header.revision
    assert empty.responses[0].response_range.kvs[0].value == b"x"


def test_concurrent_calls_get_the_keys_in_order_with_one_entry_each(trio):
    keys = [b"j/%03d" % number for number in range(300)]
    trio.write(*map(put, keys))
    member = trio.cluster["a"].member
    before = member.applied_index
    calls = [trio.start(compare=[Compare(key=b"m", version=0)]) for _ in keys]
    assert [trio.answer(call).kv.key for call in calls] == keys
    assert member.applied_index - before == len(keys)


def test_each_key_wakes_the_oldest_waiter_and_waiting_costs_no_entry(trio):
    member = trio.cluster["a"].member
    before = member.applied_index
    calls = [trio.waiting("b") for _ in range(5)]
    calls[0].leave()
    for number in range(1, 4):
        trio.write(put(b"j/%d" % number))
        assert trio.answer(calls[number]).kv.key == b"j/%d" % number
    trio.cluster.run(0.5)
    assert calls[4].answer is None and member.applied_index - before == 6
    assert trio.answer(calls[4], 30).kv is None


def test_a_signal_wakes_only_the_newest_waiter(trio):
    signals = [Signal(key=b"s/", range_end=b"s0")]
    first = trio.take(wait_ms=20_000, signals=signals)  # The member cannot know about the past.
    calls = [trio.waiting(signals=signals, signal_revision=first.header.revision) for _ in range(3)]
    trio.write(put(b"s0"), delete(b"s/1"))
    trio.cluster.run(0.5)
    assert [call.answer for call in calls] == [None] * 3
    trio.write(put(b"s/1"))
    told = trio.answer(calls[2], 1)
    back = trio.waiting(signals=signals, signal_revision=told.header.revision)
    assert calls[1].answer is None
    back.leave()
    assert trio.answer(calls[1], 1).kv is None
    trio.cluster.run(0.5)
    assert calls[0].answer is None
