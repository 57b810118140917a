"""Deletes of single keys in a transaction run together, with the effects of separate deletes."""

from random import Random

import pytest

from petcd.wire.kv import DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest

KEYS = [b"k%d" % number for number in range(60)]


def operations(rng: Random, depth: int = 2) -> list[RequestOp]:
    ops = []
    for _ in range(rng.choice((1, 3, 40))):
        key, kind = rng.choice(KEYS), rng.randrange(20)
        if kind == 0:
            ops.append(RequestOp(request_put=PutRequest(key=key)))
        elif kind == 1:
            ops.append(RequestOp(request_range=RangeRequest(key=key, range_end=b"l")))
        elif kind == 2 and depth:
            ops.append(RequestOp(request_txn=TxnRequest(success=operations(rng, depth - 1))))
        else:
            delete = DeleteRangeRequest(key=key, prev_kv=kind == 3)
            ops.append(RequestOp(request_delete_range=delete))
    return ops


def as_ranges(request: TxnRequest) -> TxnRequest:
    """Give each delete a range that contains only its key, so that it runs alone."""
    for op in request.success:
        if op.request_txn is not None:
            as_ranges(op.request_txn)
        elif (delete := op.request_delete_range) is not None:
            delete.range_end = delete.key + b"\0"
    return request


def effects(store, request: TxnRequest) -> tuple[object, ...]:
    store.take_changes()
    return (
        store.txn(request).response(),
        [(c.revision, c.sub, c.kind, c.kv, c.prev_revision) for c in store.take_changes()],
        store.rows(),
        store.pairs(b"k", b"l"),
        store.pairs(b"k", b"l", revision=max(store.revision - 1, 1)),
        store.leases.keys_from(7, b"", len(KEYS)),
        store.counts.deletes,
    )


@pytest.mark.parametrize("step_work", [1, 3, 7, 200])
def test_deletes_of_keys_have_the_effects_of_deletes_of_ranges(new_store, step_work: int) -> None:
    rng, stores = Random(step_work), (new_store(), new_store())
    for store in stores:
        store.step_work = step_work
    for _ in range(25):
        for key in rng.sample(KEYS, rng.choice((0, 5, 50))):
            lease, is_hidden = rng.choice((0, 7)), rng.random() < 0.1
            for store in stores:
                store.put(key, b"v", lease, False, False, False)
                store.hide([key] if is_hidden else [])
        data = TxnRequest(success=operations(rng)).encode()
        together = effects(stores[0], TxnRequest.decode(data))
        assert together == effects(stores[1], as_ranges(TxnRequest.decode(data)))


def test_many_deletes_take_many_steps(store) -> None:
    deletes = [DeleteRangeRequest(key=b"%d" % number) for number in range(20 * store.step_work)]
    for delete in deletes:
        store.put_plain(delete.key, b"v")
    request = TxnRequest(success=[RequestOp(request_delete_range=each) for each in deletes])
    left = [len(store._space.index.live) for _ in store.txn_steps(request)]
    assert max(a - b for a, b in zip(left, [*left[1:], 0], strict=True)) <= store.step_work
