r"""Request validation: the checks that do not depend on the contents of the store.

Each check is a pure function that returns None or raises an exception from
``petcd.core.mvcc.errors``. The checks run in the same order as in etcd, because a client sees only
the first error. A transaction's list lengths come first, then its comparisons and operations in
their listed order, and the duplicate-key rule last.

The duplicate-key rule: no operation of a branch may put a key that another operation of that branch
puts or deletes, where a nested transaction is one operation with the writes of both its branches.

etcd accepts two violations of this rule, and so does petcd, because in a mixed cluster it must
apply every transaction that an etcd member accepted. An unbounded delete (range end ``\0``) covers
no key, and a nested transaction may delete a key that an *earlier* nested transaction puts. The
store executes the conflicting operations of such a transaction in their listed order.

Unknown sort options are rejected, as in etcd 3.6. etcd 3.5 either crashes on them or ignores them.
"""

from bisect import bisect_left
from collections.abc import Generator, Iterator
from typing import Final

from petcd.base.steps import StepBudget, sort_steps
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

_Steps = Generator[None]
_RankedDelete = tuple[int, DeleteRangeRequest]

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
    branches: list[list[RequestOp]] = []  # at any depth, if they have several operations
    interrupted: list[tuple[Iterator[RequestOp], int]] = []  # the rest of each enclosing level
    txn: TxnRequest | None = request
    limit = operations_max
    while txn is not None or interrupted:
        if txn is None:
            ops, limit = interrupted.pop()
        else:
            limit = _limit_inside(txn, limit)
            for compare in txn.compare:
                if not compare.key:
                    raise EmptyKey
                if budget.spend():
                    yield
            if len(txn.success) > 1:
                branches.append(txn.success)
            if len(txn.failure) > 1:
                branches.append(txn.failure)
            ops, txn = iter(txn.success + txn.failure), None
        for op in ops:
            if budget.spend(2):
                yield
            if (txn := op.request_txn) is not None:
                interrupted.append((ops, limit))
                break
            _check_op(op)
    for branch in branches:
        yield from _check_overlaps(branch, budget)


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


def _limit_inside(txn: TxnRequest, limit: int) -> int:
    """Return what the longest list of `txn` leaves of `limit`, or raise TooManyOperations."""
    longest = max(len(txn.compare), len(txn.success), len(txn.failure))
    if longest > limit:
        raise TooManyOperations(longest, limit)
    return limit - longest


def _check_op(op: RequestOp) -> None:
    if op.request_range is not None:
        check_range(op.request_range)
    elif op.request_put is not None:
        check_put(op.request_put)
    elif op.request_delete_range is not None:
        check_delete(op.request_delete_range)
    else:
        raise KeyNotFound(b"")


def _check_overlaps(branch: list[RequestOp], budget: StepBudget) -> _Steps:
    """Raise DuplicateKey if two operations of this one branch break the duplicate-key rule.

    Each write gets a rank, such that a delete conflicts only with puts of a higher rank. A write in
    a nested transaction has that transaction's position as its rank. The branch's own deletes rank
    below all positions, and its own puts above them.
    """
    put_ranks: dict[bytes, int] = {}
    own_deletes: list[_RankedDelete] = []
    nested_deletes: list[_RankedDelete] = []
    for position, op in enumerate(branch):
        if (put := op.request_put) is not None:
            if put.key in put_ranks:
                raise DuplicateKey(put.key)
            put_ranks[put.key] = len(branch)
        elif (delete := op.request_delete_range) is not None:
            own_deletes.append((-1, delete))
        elif (txn := op.request_txn) is not None:
            yield from _add_nested(txn, position, put_ranks, nested_deletes, budget)
        if budget.spend(2):
            yield
    if put_ranks and (own_deletes or nested_deletes):
        yield from _check_deletes(own_deletes + nested_deletes, put_ranks, budget)


def _add_nested(
    txn: TxnRequest,
    rank: int,
    put_ranks: dict[bytes, int],
    deletes: list[_RankedDelete],
    budget: StepBudget,
) -> _Steps:
    """Add the writes of `txn` at any depth. Raises DuplicateKey for a key put at another rank."""
    ops = txn.success + txn.failure
    while ops:
        op = ops.pop()
        if (put := op.request_put) is not None:
            if put_ranks.setdefault(put.key, rank) != rank:
                raise DuplicateKey(put.key)
        elif (delete := op.request_delete_range) is not None:
            deletes.append((rank, delete))
        elif (inner := op.request_txn) is not None:
            ops += inner.success + inner.failure
        if budget.spend(2):
            yield


def _check_deletes(
    deletes: list[_RankedDelete], put_ranks: dict[bytes, int], budget: StepBudget
) -> _Steps:
    """Raise DuplicateKey if one of `deletes`, which ascend by rank, covers a put of higher rank."""
    keys = list(put_ranks)
    if budget.spend(len(keys)):
        keys = yield from sort_steps(keys)
        yield
    else:
        keys.sort()
    for rank, delete in deletes:
        low = bisect_left(keys, delete.key)
        high = bisect_left(keys, delete.range_end or delete.key + b"\0", low)
        if low < high:
            for index in range(low, high):
                if put_ranks[keys[index]] > rank:
                    raise DuplicateKey(keys[index])
                if budget.spend():
                    yield
            # No remaining delete has a lower rank, so these keys need no second comparison.
            del keys[low:high]
            budget.charge((len(keys) - low) // 1000)
        if budget.spend(4):
            yield
