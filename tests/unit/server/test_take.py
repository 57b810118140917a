"""The Take RPC in a cluster: order, waiting, signals, limits and faults."""

import random
from types import SimpleNamespace

import pytest

from petcd.api.v3 import take_sources
from petcd.api.v3.take import TakeService
from petcd.transport import grpc_status as status
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import (
    CompactionRequest,
    Compare,
    DeleteRangeRequest,
    KeyValue,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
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
        self.now_ms = 1000
        cluster.run_until(lambda: all(cluster[name].published for name in cluster.nodes))
        for name in cluster.nodes:
            engine = cluster[name].engine
            service = self.services[name] = TakeService(engine.runtime, lambda: self.now_ms * 10**6)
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


TIMED = {"source_end": b"j/later/", "timed": True}


def delayed(due_ms, name, value=b"", lease=0):
    return put(b"j/later/%013d/%b" % (due_ms, name), value, lease)


def test_a_due_key_moves_with_its_value_and_lease_before_any_claim(trio):
    trio.write(delayed(1000, b"1", b"x", 2), delayed(1001, b"0"), put(b"j/2"), put(b"j/later/0"))
    taken = trio.take("b", claim_value=b"me ", **TIMED)
    trio.cluster.run(0.1)
    assert (taken.kv.key, taken.kv.value, taken.kv.lease, taken.timed) == (b"j/1", b"x", 2, True)
    assert trio.pair(b"c/1").value == b"me 1000" and trio.take(**TIMED).kv.key == b"j/2"
    assert trio.take(**TIMED).kv is None


def test_a_step_of_the_clock_gives_a_due_key_to_the_first_waiting_call(trio):
    calls = [trio.waiting(**TIMED) for _ in range(5)]
    trio.write(delayed(10**9, b"1"))
    trio.cluster.run(1)
    before, trio.now_ms = trio.store.revision, 10**9
    assert calls[0].answer is None and trio.answer(calls[0], 0.5).kv.key == b"j/1"
    trio.cluster.run(1)
    assert trio.store.revision == before + 2 and not any(call.answer for call in calls[1:])


def test_a_call_moves_one_batch_and_all_due_keys_are_claimed(trio):
    trio.write(*[delayed(number, b"%03d" % number) for number in range(100)])
    before = trio.store.revision
    assert trio.take(**TIMED).header.revision == before + 2
    calls = [trio.start(name, **TIMED) for name in "abc" * 33]
    assert len({trio.answer(call).kv.key for call in calls}) == 99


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


def test_a_failed_comparison_is_reported_with_or_without_a_free_key_and_does_not_wait(trio):
    stale = {"compare": [Compare(key=b"m", version=1)], "failure": [get(b"j/1")], "wait_ms": 20_000}
    assert trio.take(**stale).rejected
    trio.write(put(b"j/1"))
    rejected = trio.take(**stale)
    assert rejected.rejected and rejected.kv is None
    assert rejected.responses[0].response_range.count == 1
    assert trio.take().kv.version == 2


def test_a_key_whose_claim_fails_goes_to_the_next_call_even_of_an_overlapping_range(trio):
    trio.write(put(b"j/1"), put(b"j/2"))
    failing, other = trio.start(lease=9), trio.start(source_end=b"j/2")
    assert "lease not found" in trio.answer(failing)[1]
    assert trio.answer(other).kv.key == b"j/1"
    assert trio.take(source_end=b"j/2").kv is None


def test_a_lagging_member_takes_the_key_that_was_first_when_the_call_began(trio):
    lagging, leader = trio.cluster.followers()[0], trio.cluster.leader()
    trio.write(put(b"j/5"), name=lagging)
    trio.cluster.net.cut(lagging)
    trio.write(put(b"j/1"), name=leader)
    trio.cluster.net.heal()
    assert trio.take(lagging).kv.key == b"j/1"


def test_a_member_without_a_leader_does_not_report_that_no_key_is_free(trio):
    call = trio.waiting("b")
    trio.cluster.net.cut("b")
    assert trio.answer(call, 60)[0] == status.UNAVAILABLE


def test_a_waiter_gets_a_key_that_a_snapshot_or_a_large_revision_has_freed(in_memory_cluster):
    world = World(in_memory_cluster("a", "b", "c", snapshot_count=5, snapshot_catchup_entries=2))
    lagging, leader = world.cluster.followers()[0], world.cluster.leader()
    call = world.waiting(lagging)
    world.cluster.net.cut(lagging)
    for key in (b"j/1", *(b"other%d" % number for number in range(30))):
        world.write(put(key), name=leader)
    world.cluster.run(1)
    world.cluster.net.heal()
    assert world.answer(call).kv.key == b"j/1"
    world.write(*(put(b"c/%04d" % number, lease=2) for number in range(5000)), name=leader)
    call = world.waiting(lagging)
    world.propose(LEASE_REVOKE, LeaseRevokeRequest(ID=2), leader)
    world.write(delete(b"c/", b"c0"), *(put(b"k/%d" % n) for n in range(5000)), name=leader)
    assert world.answer(call).kv.key == b"j/1"


def test_a_key_that_is_put_before_a_delayed_read_is_claimed(trio, monkeypatch):
    kv, delayed = trio.services["a"].kv, []
    monkeypatch.setattr(trio.services["a"], "kv", SimpleNamespace(txn=lambda *a: delayed.append(a)))
    call = trio.start()
    trio.cluster.run_until(lambda: delayed)
    monkeypatch.undo()
    trio.write(put(b"j/1"))
    kv.txn(*delayed[0])
    assert trio.answer(call).kv.key == b"j/1"


def test_a_shutdown_ends_the_waiting_calls(trio):
    call = trio.waiting()
    trio.services["a"].close()
    assert call.answer == trio.take() == (status.UNAVAILABLE, "etcdserver: server stopped")


def test_waiters_and_sources_are_limited_by_the_memory_budget_and_give_it_back(trio):
    service = trio.services["a"]
    account = service.host.memory.watches
    account.limit_bytes = 100_000
    trio.write(*(put(b"j/%04d" % number) for number in range(2000)))
    for number in range(50):  # Idle sources make room for new ones.
        assert trio.take(claim_prefix=b"c%d/" % number).kv.key == b"j/0000"
        assert account.used_bytes <= account.limit_bytes
    trio.cluster.run(take_sources.IDLE_S + 1)
    assert account.used_bytes == len(service.sources) == 0
    account.limit_bytes = 100_000
    calls = [trio.start(source_prefix=b"none/", wait_ms=1000) for _ in range(50)]
    assert account.used_bytes <= account.limit_bytes
    assert calls[0].answer is None and calls[-1].answer[0] == status.RESOURCE_EXHAUSTED


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"source_prefix": b""}, "key is not provided"),
        ({"signals": [Signal()]}, "key is not provided"),
        ({"claim_prefix": b"j/claims/"}, "starts with the other"),
        ({"claim_prefix": b"\xff"}, "0xff"),
        ({"source_end": b"k"}, "not within"),
        ({"source_end": b"j/"}, "not within"),
        ({"lease": 0}, "no lease"),
        ({"failure": [put(b"k")]}, "not a range"),
        ({"signals": [Signal(key=b"s")] * 5}, "more than 4 signals"),
        ({"signals": [Signal(key=b"s", range_end=b"a")]}, "is empty"),
        ({"success": [get(b"k")] * 126}, "too many operations"),
        ({"success": [get(b"k")] * 5000}, "too many operations"),
        ({"success": [put(b"c/1")]}, "duplicate key"),
        ({"claim_value": bytes(2 << 20)}, "too large"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_invalid_request_claims_nothing(trio, fields, reason):
    trio.write(put(b"j/1"))
    code, text = trio.take(**fields)
    assert code == status.INVALID_ARGUMENT and reason in text
    assert trio.take(success=[get(b"k")] * 125).kv.version == 2


class Model:
    """Checks the responses against the history of a store that is never compacted too far."""

    def __init__(self, world):
        self.world, self.claims = world, set()

    def free_at(self, store, revision, end=b""):
        def pairs(key, end):
            found = store.range(RangeRequest(key=key, range_end=end, revision=revision))
            return [KeyValue.decode(kv) for kv in found.kvs]

        claimed = {b"j" + pair.key[1:] for pair in pairs(b"c/", b"c0") if pair.lease}
        return [pair.key for pair in pairs(b"j/", end or b"j0") if pair.key not in claimed]

    def check(self, store, call):
        answer, end = call.answer, call.request.source_end
        if isinstance(answer, tuple):
            assert answer[0] in (status.UNAVAILABLE, status.CANCELLED, status.NOT_FOUND) or (
                call.cancelled
            )
        elif answer.kv is None:
            assert not self.free_at(store, answer.header.revision, end)
            assert answer.header.revision >= call.began_at
        else:
            assert answer.kv.key in self.free_at(store, answer.header.revision - 1, end)
            assert answer.header.revision not in self.claims
            self.claims.add(answer.header.revision)


@pytest.mark.parametrize("seed", range(12))
def test_generated_calls_agree_with_the_history(trio, monkeypatch, seed):
    monkeypatch.setattr(take_sources, "WINDOW_BYTES", 150)
    monkeypatch.setattr(take_sources, "SEARCH_KEYS", 1 + seed % 5)
    monkeypatch.setattr(take_sources, "UPDATES_MAX", (3, 1000)[seed % 2])
    chance, cluster, model, calls = random.Random(seed), trio.cluster, Model(trio), []
    store, known = trio.store, 0

    def operation():
        name = b"/%02d" % chance.randrange(4 + 3 * seed)
        return chance.choice(
            [put(b"j" + name)] * 3
            + [delete(b"j" + name), delete(b"c" + name), delete(b"c" + name, b"c0")]
            + [put(b"c" + name), put(b"c" + name, lease=2)]
        )

    def start(name, **fields):
        call = trio.start(name, source_end=chance.choice([b"", b"", b"j/03"]), **fields)
        call.began_at = known
        return call

    def settle():
        cluster.run_until(lambda: all(call.answer is not None for call in calls), 60)
        cluster.run(0.5)
        while calls:
            model.check(store, calls.pop())

    for step in range(400):
        draw, name = chance.random(), chance.choice("abc")
        if draw < 0.45:
            trio.write(*{op.encode()[-2:]: op for op in (operation(), operation())}.values())
            known = store.revision
        elif draw < 0.9:
            lease, wait_ms = chance.choice([1, 1, 1, 9]), chance.choice([0, 0, 5, 300])
            calls.append(start(name, lease=lease, wait_ms=wait_ms))
        elif draw < 0.95 and (running := [call for call in calls if call.on_cancel]):
            chance.choice(running).leave()
        else:
            cluster.run(chance.random() / 20)
        if step % 100 == 49:  # The leader changes while calls are in progress.
            cluster.net.cut(cluster.leader())
            cluster.run(4)
            cluster.net.heal()
            cluster.run(4)
        if step % 100 == 99:
            settle()
            trio.propose(COMPACTION, CompactionRequest(revision=store.revision))
        if step % 20 == 19:  # A call that runs alone gets the first key.
            settle()
            alone = start(name)
            first = model.free_at(store, store.revision, alone.request.source_end)[:1]
            assert [kv.key for kv in [trio.answer(alone).kv] if kv] == first
    assert len(model.claims) > 10
    assert not any(service.sources.claiming for service in trio.services.values())
