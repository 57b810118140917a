"""Generated writes against a model of the storage limits, on a real store without Raft."""

import itertools
import random

import pytest

from petcd.api.tenants.admission import Admission
from petcd.api.tenants.usage import Usage
from petcd.base.steps import finish
from petcd.core.lease import Lessor
from petcd.core.member.apply import PUT, TXN, V2
from petcd.core.member.v2.errors import V2Rejected
from petcd.core.member.v2.view import V2View
from petcd.core.mvcc.errors import MvccError
from petcd.core.mvcc.store import Store
from petcd.core.mvcc.validation import check_txn
from petcd.storage.memory import MemoryBackend
from petcd.wire.kv import Compare, DeleteRangeRequest, KeyValue, PutRequest, RequestOp, TxnRequest
from petcd.wire.v2request import Request

LIMITS = {"bytes": {b"/t/": 600, b"/t/a": 300}, "keys": {b"/t/": 5}}
KEYS = [b"/s", b"/t/a", b"/t/a/1", b"/t/a/2/x", *(b"/t/%c" % each for each in b"bcdef"), b"/u"]


def totals(values):
    """The model: the usage of each limit, for a dict of keys and values."""
    return {
        (limit, prefix): sum(
            1 if limit == "keys" else len(key) + len(value) + 20
            for key, value in values.items()
            if key.startswith(prefix)
        )
        for limit, by_prefix in LIMITS.items()
        for prefix in by_prefix
    }


def fits(values):
    return all(used <= LIMITS[limit][prefix] for (limit, prefix), used in totals(values).items())


def outcomes(txn, values):
    """Yields the keys and values after each combination of branches."""
    for branch in (txn.success, txn.failure) if txn.compare else (txn.success,):
        states = [values]
        for op in branch:
            if op.request_txn is not None:
                states = [after for state in states for after in outcomes(op.request_txn, state)]
            elif (put := op.request_put) is not None:
                states = [s if put.ignore_value else {**s, put.key: put.value} for s in states]
            else:
                start, end = op.request_delete_range.key, op.request_delete_range.range_end
                end = {b"": start + b"\0", b"\0": b"\xff"}.get(end, end)
                states = [{k: v for k, v in s.items() if not start <= k < end} for s in states]
        yield from states


class Tenant:
    def __init__(self, seed):
        self.rng, self.ids, self.claimed = random.Random(seed), itertools.count(1), set()
        backend = MemoryBackend()
        lessor = Lessor(backend=backend)
        self.store = Store(backend, lessor)
        self.view = V2View(self.store, lessor, backend)
        self.usage = Usage(self.store, LIMITS["bytes"])

    def values(self):
        keys = self.store.keys_from(b"/", b"", 10_000)
        return {key: KeyValue.decode(self.store.get(key)).value for key in keys}

    def put(self):
        key, rng = self.rng.choice(KEYS), self.rng
        if rng.random() < 0.1:
            return PutRequest(key=key, ignore_value=True)
        return PutRequest(key=key, value=b"x" * rng.choice([0, 100, 100, 101, rng.randrange(400)]))

    def operation(self, depth):
        draw = self.rng.random()
        if draw < 0.2 and depth:
            return RequestOp(request_txn=self.txn(depth - 1))
        if draw < 0.7:
            return RequestOp(request_put=self.put())
        end = self.rng.choice([b""] * 10 + [b"\0", *self.rng.sample(KEYS, 2)])
        delete = DeleteRangeRequest(key=self.rng.choice(KEYS), range_end=end)
        return RequestOp(request_delete_range=delete)

    def txn(self, depth):
        rng = self.rng
        while True:
            txn = TxnRequest(
                compare=[Compare(key=rng.choice(KEYS), version=0)] * rng.randrange(2),
                success=[self.operation(depth) for _ in range(rng.randrange(4))],
                failure=[self.operation(depth) for _ in range(rng.randrange(3))],
            )
            try:
                check_txn(txn, 128)
            except MvccError:
                continue
            return txn

    def v2(self):
        rng = self.rng
        refresh = rng.random() < 0.2
        return Request(
            ID=next(self.ids),
            Method=rng.choice(["PUT", "PUT", "POST", "DELETE"]),
            Path="/1" + rng.choice([*KEYS, b"/t"]).decode(),
            Val="" if refresh else self.put().value.decode(),
            Dir=rng.random() < 0.3,
            PrevExist=rng.choice([None, None, True, False]),
            Recursive=True,
            Refresh=refresh,
        )

    def admit(self, request):
        kind = {PutRequest: PUT, TxnRequest: TXN, Request: V2}[type(request)]
        admission = Admission(self.view, self.usage, self.claimed)
        if finish(admission.check(kind, request.encode(), LIMITS, 128)) is None:
            return admission
        return finish(admission.release())

    def apply(self, request, admission):
        if isinstance(request, PutRequest):
            request = TxnRequest(success=[RequestOp(request_put=request)])
        try:
            if isinstance(request, Request):
                self.view.apply(request.encode(), 0)
            else:
                self.store.txn(request)
        except MvccError, V2Rejected:
            pass
        finish(admission.release())

    def check_totals(self):
        while self.usage.step():
            pass
        for (limit, prefix), used in totals(self.values()).items():
            assert self.usage.prefixes[prefix].stored[limit] == used
            assert self.usage.prefixes[prefix].reserved[limit] == 0
        assert not self.claimed
        assert not self.usage.in_flight


@pytest.mark.parametrize("seed", range(3))
def test_a_transaction_is_admitted_if_and_only_if_every_branch_fits(seed):
    tenant, decisions = Tenant(seed), []
    for _ in range(600):
        txn = tenant.txn(0)
        expected = all(map(fits, outcomes(txn, tenant.values())))
        admission = tenant.admit(txn)
        deletes = [op.request_delete_range for op in (*txn.success, *txn.failure)]
        # An open-ended delete may remove what the transaction has put, which counts regardless.
        if not any(each is not None and each.range_end == b"\0" for each in deletes):
            assert bool(admission) == expected, txn
        decisions.append(expected)
        if admission:
            tenant.apply(txn, admission)
    assert 50 < sum(decisions) < 550
    tenant.check_totals()


@pytest.mark.parametrize("seed", range(8))
def test_writes_in_flight_stay_within_the_limits_in_any_order(seed):
    tenant = Tenant(seed)
    rng, store, kinds = tenant.rng, tenant.store, [tenant.put, lambda: tenant.txn(seed % 3)]
    in_flight = []
    for _ in range(1200):
        request = rng.choice(kinds + [tenant.v2] * (seed % 2))()
        if admission := tenant.admit(request):
            in_flight.append((request, admission))
        while in_flight and rng.random() < len(in_flight) / 16:
            tenant.apply(*in_flight.pop(rng.randrange(len(in_flight))))
            assert fits(tenant.values()), totals(tenant.values())
        if rng.random() < 0.02 and store.compact_revision < store.revision:
            store.compact(store.revision)
            store.compact_step()
    for write in in_flight:
        tenant.apply(*write)
    assert store.revision > 150
    tenant.check_totals()


def test_a_prefix_is_measured_during_writes_and_again_after_a_snapshot():
    tenant = Tenant(0)
    store = tenant.store
    for number in range(1000):
        store.put(b"/t/%d" % number, b"")
    store.compact(store.revision)
    finish(store.load())  # as for a snapshot, the compacted history is no longer retained
    finish(store.compaction_steps())
    while tenant.usage.step():
        for _ in range(20):
            store.put(b"/t/%d" % tenant.rng.randrange(1200), b"value")
    tenant.check_totals()
    assert not tenant.admit(PutRequest(key=b"/t/new"))
    delete = RequestOp(request_delete_range=DeleteRangeRequest(key=b"/t/1", range_end=b"/t/5"))
    shrink = TxnRequest(success=[delete, RequestOp(request_put=PutRequest(key=b"/t/new"))])
    tenant.apply(shrink, tenant.admit(shrink))
    tenant.check_totals()


def test_a_key_that_is_deleted_twice_frees_its_space_once():
    tenant = Tenant(0)
    for number in range(5):
        tenant.store.put(b"/t/%d" % number, b"")
    delete = RequestOp(request_delete_range=DeleteRangeRequest(key=b"/t/0"))
    nested = RequestOp(request_txn=TxnRequest(success=[delete]))
    x, y = (RequestOp(request_put=PutRequest(key=key)) for key in (b"/t/x", b"/t/y"))
    assert not tenant.admit(TxnRequest(success=[nested, delete, x, y]))
    assert tenant.admit(TxnRequest(success=[nested, x]))
