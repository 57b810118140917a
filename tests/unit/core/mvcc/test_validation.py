"""Static checks, and the duplicate rule against an obvious one."""

from itertools import permutations, product
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from petcd.core.mvcc.errors import (
    DuplicateKey,
    EmptyKey,
    InvalidSortOption,
    KeyNotFound,
    LeaseProvided,
    TooManyOperations,
    ValueProvided,
)
from petcd.core.mvcc.validation import (
    check_delete,
    check_put,
    check_range,
    check_txn,
    check_txn_steps,
    is_readonly,
    is_serializable,
)
from petcd.wire.kv import (
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)


def put(key, **options):
    return RequestOp(request_put=PutRequest(key=key, **options))


def delete(key, range_end=b""):
    return RequestOp(request_delete_range=DeleteRangeRequest(key=key, range_end=range_end))


def get(key=b"k", **options):
    return RequestOp(request_range=RangeRequest(key=key, **options))


def inner(success=(), failure=(), compare=()):
    txn = TxnRequest(success=list(success), failure=list(failure), compare=list(compare))
    return RequestOp(request_txn=txn)


def check(*success, **options):
    check_txn(TxnRequest(success=list(success)), **options)


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (PutRequest(value=b"v"), EmptyKey),
        (PutRequest(key=b"k", value=b"v", ignore_value=True), ValueProvided),
        (PutRequest(key=b"k", lease=7, ignore_lease=True), LeaseProvided),
        (PutRequest(value=b"v", ignore_value=True), EmptyKey),
        (
            PutRequest(key=b"k", value=b"v", ignore_value=True, lease=1, ignore_lease=True),
            ValueProvided,
        ),
    ],
)
def test_bad_puts_are_rejected_alone_and_in_a_transaction(request_, error):
    with pytest.raises(error):
        check_put(request_)
    with pytest.raises(error):
        check(RequestOp(request_put=request_))


def test_good_puts_pass():
    check_put(PutRequest(key=b"k", ignore_value=True, lease=7))
    check_put(PutRequest(key=b"k", value=b"v", ignore_lease=True))


def test_ranges_and_deletes_need_a_key():
    for key in (b"", b"\0"):
        for call, request in (
            (check_range, RangeRequest(key=key)),
            (check_delete, DeleteRangeRequest(key=key)),
        ):
            if key:
                call(request)
            else:
                with pytest.raises(EmptyKey):
                    call(request)


@pytest.mark.parametrize(("order", "target"), [(3, 0), (0, 5), (-1, 0), (0, -1)])
def test_unknown_sort_options_are_rejected(order, target):
    with pytest.raises(InvalidSortOption):
        check_range(RangeRequest(key=b"k", sort_order=order, sort_target=target))


def test_comparisons_need_a_key():
    with pytest.raises(EmptyKey):
        check_txn(TxnRequest(compare=[Compare()]))


def test_operation_without_content_is_a_key_not_found():
    with pytest.raises(KeyNotFound):
        check(RequestOp())


def test_each_list_may_be_as_long_as_the_limit():
    ops = [get() for _ in range(5)]
    compares = [Compare(key=b"k") for _ in range(6)]
    check_txn(TxnRequest(success=ops, failure=ops), operations_max=5)
    with pytest.raises(TooManyOperations) as caught:
        check_txn(TxnRequest(success=ops, compare=compares), operations_max=5)
    assert (caught.value.operations, caught.value.operations_max) == (6, 5)


def test_a_nested_transaction_gets_the_remaining_operation_budget():
    check(inner([get(), get()]), operations_max=3)
    with pytest.raises(TooManyOperations):
        check(inner([get(), get()]), get(), operations_max=3)
    with pytest.raises(TooManyOperations):
        check(inner(failure=[get(), get()]), get(), operations_max=3)


def test_length_is_checked_before_keys_and_keys_before_duplicates():
    with pytest.raises(TooManyOperations):
        check(put(b""), put(b"k"), operations_max=1)
    with pytest.raises(EmptyKey):
        check(put(b"k"), put(b"k"), put(b""))


@pytest.mark.parametrize(
    "ops",
    [
        [put(b"k"), put(b"k")],
        [put(b"k"), delete(b"k")],
        [delete(b"k"), put(b"k")],
        [put(b"k"), delete(b"a", b"z")],
        [put(b"k"), inner([put(b"k")])],
        [put(b"k"), inner(failure=[put(b"k")])],
        [put(b"k"), inner([delete(b"a", b"z")])],
        [inner([put(b"k")]), delete(b"k")],
        [inner([put(b"k")]), inner([put(b"k")])],
        [inner([put(b"k")]), inner(failure=[put(b"k")])],
        [inner([delete(b"k")]), inner([put(b"k")])],
        [inner([inner([put(b"k")])]), put(b"k")],
    ],
)
def test_duplicate_keys_are_rejected_in_either_branch(ops):
    for txn in (TxnRequest(success=ops), TxnRequest(failure=ops)):
        with pytest.raises(DuplicateKey) as caught:
            check_txn(txn)
        assert caught.value.key == b"k"


@pytest.mark.parametrize(
    "ops",
    [
        [delete(b"k"), delete(b"a", b"z")],
        [inner([put(b"k")], [put(b"k")])],
        [inner([put(b"k")], [delete(b"k")])],
        [put(b"k"), delete(b"ka"), delete(b"a", b"k"), delete(b"l", b"z")],
        [put(b"k"), get(b"k")],
        # Not seen by etcd either: no end, an inverted range, a later sibling's delete.
        [put(b"k"), delete(b"a", b"\0")],
        [put(b"k"), delete(b"z", b"a")],
        [inner([put(b"k")]), inner([delete(b"k")])],
    ],
)
def test_disjoint_or_mutually_exclusive_operations_are_not_duplicates(ops):
    check_txn(TxnRequest(success=ops, failure=ops))


KEYS = st.sampled_from([b"a", b"b", b"c", b"d", b"e"])
DELETES = st.tuples(KEYS, st.sampled_from([b"", b"a", b"b", b"c", b"d", b"e", b"f", b"\0"]))


@given(st.lists(DELETES, max_size=8), st.sets(KEYS, max_size=2))
def test_puts_meet_deletes_exactly_when_a_range_holds_the_key(deletes, puts):
    overlaps = any(
        key == start if not end else start <= key < end for start, end in deletes for key in puts
    )
    ops = [put(key) for key in sorted(puts)] + [delete(*d) for d in deletes]
    if overlaps:
        with pytest.raises(DuplicateKey):
            check(*ops)
    else:
        check(*ops)


def writes_of(op):
    """The puts and deletes of an operation, including nested ones."""
    if (txn := op.request_txn) is None:
        return [op]
    return [write for part in txn.success + txn.failure for write in writes_of(part)]


def breaks_the_rule(branch):
    """Compares each put with each write of every other operation."""
    for (i, first), (j, second) in permutations(enumerate(branch), 2):
        keys = [op.request_put.key for op in writes_of(first) if op.request_put]
        may_delete = first.request_txn and second.request_txn and i < j
        for key, other in product(keys, writes_of(second)):
            if other.request_put and other.request_put.key == key:
                return True
            gone = None if may_delete else other.request_delete_range
            if gone and gone.key <= key < (gone.range_end or gone.key + b"\0"):
                return True
    nested = [op.request_txn for op in branch if op.request_txn]
    return any(breaks_the_rule(txn.success) or breaks_the_rule(txn.failure) for txn in nested)


def random_branch(random, depth):
    def operation():
        key = bytes([random.choice(b"abcdefgh")])
        if depth and random.random() < 0.6:
            return inner(random_branch(random, depth - 1), random_branch(random, depth - 1))
        return random.choice([put(key), delete(key, random.choice([b"", b"", b"\0", b"c", b"g"]))])

    return [operation() for _ in range(random.randrange(4))]


def test_nested_transactions_are_rejected_exactly_when_a_pair_of_writes_breaks_the_rule():
    for seed in range(2_000):
        ops = random_branch(Random(seed), depth=2)
        try:
            check(*ops)
        except DuplicateKey:
            assert breaks_the_rule(ops), seed
        else:
            assert not breaks_the_rule(ops), seed


def test_the_work_is_linear_if_each_of_many_deletes_may_cover_each_of_many_puts():
    def steps(count):
        puts = [put(b"k%d" % number) for number in range(count)]
        txn = TxnRequest(success=[inner(puts), inner([delete(b"a", b"z")] * count)])
        return sum(1 for _ in check_txn_steps(txn, count + 2))

    assert 10 < steps(10_000) < 15 * steps(1_000)


def test_only_ranges_make_a_transaction_read_only():
    assert is_readonly(TxnRequest(success=[get()], failure=[get()]))
    assert is_readonly(TxnRequest())
    assert not is_readonly(TxnRequest(success=[get()], failure=[put(b"k")]))
    assert not is_readonly(TxnRequest(success=[inner([get()])]))


def test_every_range_must_be_serializable():
    local, ordered = get(serializable=True), get()
    assert is_serializable(TxnRequest(success=[local], failure=[local]))
    assert not is_serializable(TxnRequest(success=[local], failure=[ordered]))
