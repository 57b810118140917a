r"""Request validation: the checks that do not depend on the contents of the store.

Each check is a pure function that returns None or raises an exception from
``petcd.core.mvcc.errors``. The checks run in the same order as in etcd, because a client sees only
the first error. For a transaction, the order is: list lengths, each operation's keys and options,
duplicate keys in ``success``, and duplicate keys in ``failure``.

The duplicate-key rule: a branch may not put a key twice, or put a key that it also deletes. A
delete also conflicts with the puts of transactions nested in its branch. The two branches of a
nested transaction are mutually exclusive, so both may put the same key.

etcd's check of this rule misses two cases. petcd accepts these cases too, because in a mixed
cluster it must apply every transaction that an etcd member accepted. First, an unbounded delete
(range end ``\0``) is not considered to overlap anything. Second, a put in a nested transaction is
not compared with the deletes of a *later* nested transaction. The store executes the conflicting
operations of such a transaction in their listed order.

Unknown sort options are rejected, as in etcd 3.6. etcd 3.5 either crashes on them or ignores them.

Source: etcd's server/etcdserver/api/v3rpc/key.go.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Generator
from typing import Final

from petcd.base.steps import StepBudget
from petcd.core.mvcc.errors import (
    DuplicateKey,
    EmptyKey,
    InvalidSortOption,
    KeyNotFound,
    LeaseProvided,
    StreamFiltered,
    StreamSorted,
    TooManyOperations,
    ValueProvided,
)
from petcd.wire.fast.hot_txn import Puts
from petcd.wire.kv import (
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    SortOrder,
    SortTarget,
    TxnRequest,
)

_Steps = Generator[None, None, None]

# The default of --max-txn-ops.
TXN_OPERATIONS_MAX: Final = 128


def check_range(request: RangeRequest) -> None:
    """Raise EmptyKey or InvalidSortOption if a range request is invalid."""
    if not request.key:
        raise EmptyKey
    order, target = request.sort_order, request.sort_target
    if not (
        SortOrder.NONE <= order <= SortOrder.DESCEND
        and SortTarget.KEY <= target <= SortTarget.VALUE
    ):
        raise InvalidSortOption(order, target)


def check_range_stream(request: RangeRequest) -> None:
    """Validate a RangeStream request, which must not be sorted or filtered.

    Raises the errors of ``check_range``, and StreamSorted or StreamFiltered for options that need
    the whole result before anything can be sent. A request with a sort target but no sort order
    also counts as sorted. etcd 3.7 sorts each chunk separately in that case, and loses keys.
    """
    check_range(request)
    if request.sort_target != SortTarget.KEY or request.sort_order == SortOrder.DESCEND:
        raise StreamSorted
    if has_filters(request):
        raise StreamFiltered


def has_filters(request: RangeRequest) -> bool:
    """Return whether the request filters by create revision or mod revision."""
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def check_put(request: PutRequest) -> None:
    """Raise EmptyKey, ValueProvided or LeaseProvided if a put request is invalid."""
    check_put_fields(
        request.key, request.value, request.lease, request.ignore_value, request.ignore_lease
    )


def check_put_fields(
    key: bytes, value: bytes, lease: int, ignore_value: bool, ignore_lease: bool
) -> None:
    """Run the checks of ``check_put`` on fields that were not decoded into a PutRequest."""
    if not key:
        raise EmptyKey
    if ignore_value and value:
        raise ValueProvided
    if ignore_lease and lease:
        raise LeaseProvided


def check_delete(request: DeleteRangeRequest) -> None:
    """Raise EmptyKey if a delete request has no key."""
    if not request.key:
        raise EmptyKey


def check_txn(request: TxnRequest, operations_max: int = TXN_OPERATIONS_MAX) -> None:
    """Validate a transaction's list lengths, its operations and the duplicate-key rule."""
    for _ in check_txn_steps(request, operations_max):
        pass


def check_txn_steps(request: TxnRequest, operations_max: int) -> _Steps:
    """Run the checks of `check_txn` in short steps."""
    budget = StepBudget()
    yield from _check_lists(request, operations_max, budget)
    for branch in (request.success, request.failure):
        if len(branch) > 1 or (branch and branch[0].request_txn is not None):
            yield from _check_branch(branch, _Writes(), budget)


def are_valid_puts(puts: Puts, operations_max: int) -> bool:
    """Return whether ``check_txn`` would accept a transaction that consists only of these puts."""
    keys = {key for key, _, _ in puts}
    return len(keys) == len(puts) <= operations_max and b"" not in keys


def is_readonly(request: TxnRequest) -> bool:
    """Return whether both branches contain only ranges, so that no log entry is needed."""
    return all(op.request_range is not None for op in request.success + request.failure)


def is_serializable(request: TxnRequest) -> bool:
    """Return whether every operation of a transaction is a serializable range request.

    A member can serve such a transaction without contacting the leader.
    """
    ranges = [op.request_range for op in request.success + request.failure]
    return all(r is not None and r.serializable for r in ranges)


def _check_lists(request: TxnRequest, operations_max: int, budget: StepBudget) -> _Steps:
    operations = max(len(request.compare), len(request.success), len(request.failure))
    if operations > operations_max:
        raise TooManyOperations(operations, operations_max)
    for compare in request.compare:
        if not compare.key:
            raise EmptyKey
        if budget.spend():
            yield
    for op in request.success + request.failure:
        if budget.spend(2):
            yield
        if op.request_txn is None:
            _check_op(op)
        else:
            yield from _check_lists(op.request_txn, operations_max - operations, budget)


def _check_op(op: RequestOp) -> None:
    if op.request_range is not None:
        check_range(op.request_range)
    elif op.request_put is not None:
        check_put(op.request_put)
    elif op.request_delete_range is not None:
        check_delete(op.request_delete_range)
    else:
        raise KeyNotFound(b"")


class _Intervals:
    """A union of half-open key intervals, stored sorted and disjoint. Lookups take O(log n)."""

    __slots__ = ("begins", "ends")

    def __init__(self) -> None:
        self.begins: list[bytes] = []
        self.ends: list[bytes] = []

    def add(self, begin: bytes, end: bytes) -> int:
        """Add [begin, end), unless the interval is empty or inverted.

        Returns the cost in items, which grows with the number of list elements that have to move.
        """
        if begin >= end:
            return 1
        low = bisect_left(self.ends, begin)
        high = bisect_right(self.begins, end)
        if low < high:
            begin = min(begin, self.begins[low])
            end = max(end, self.ends[high - 1])
        self.begins[low:high] = [begin]
        self.ends[low:high] = [end]
        return 4 + (len(self.ends) - low) // 1000

    def holds(self, key: bytes) -> bool:
        """Return whether one of the intervals contains the key."""
        i = bisect_right(self.begins, key) - 1
        return i >= 0 and key < self.ends[i]


class _Writes:
    """The keys that a branch puts and the ranges that the branch deletes."""

    __slots__ = ("deletes", "puts")

    def __init__(self) -> None:
        self.puts: set[bytes] = set()
        self.deletes = _Intervals()

    def put(self, key: bytes) -> None:
        """Add a put, or raise DuplicateKey if the branch already puts or deletes the key."""
        if key in self.puts or self.deletes.holds(key):
            raise DuplicateKey(key)
        self.puts.add(key)


def _check_branch(ops: list[RequestOp], writes: _Writes, budget: StepBudget) -> _Steps:
    """Collect the writes of a branch in the empty `writes`, or raise DuplicateKey."""
    for op in ops:
        delete = op.request_delete_range
        if delete is not None:
            cost = writes.deletes.add(delete.key, delete.range_end or delete.key + b"\0")
            if budget.spend(cost):
                yield
    for op in ops:
        if op.request_txn is not None:
            yield from _merge_inner(op.request_txn, writes, budget)
    for op in ops:
        if op.request_put is not None:
            writes.put(op.request_put.key)
        if budget.spend(2):
            yield


def _merge_inner(inner: TxnRequest, writes: _Writes, budget: StepBudget) -> _Steps:
    """Add a nested transaction's puts and deletes to the `writes` of the enclosing branch."""
    then, otherwise = _Writes(), _Writes()
    if budget.spend(8):
        yield
    yield from _check_branch(inner.success, then, budget)
    yield from _check_branch(inner.failure, otherwise, budget)
    while then.puts or otherwise.puts:
        key = (then.puts or otherwise.puts).pop()
        otherwise.puts.discard(key)  # both branches may put a key
        writes.put(key)
        if budget.spend(2):
            yield
    for deletes in (then.deletes, otherwise.deletes):
        for begin, end in zip(deletes.begins, deletes.ends, strict=True):
            if budget.spend(writes.deletes.add(begin, end)):
                yield
