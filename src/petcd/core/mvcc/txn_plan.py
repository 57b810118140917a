"""Evaluates a transaction's comparisons, and checks the operations that the comparisons select.

Both phases only read, and run in bounded steps. Their result is a plan: the selected operations in
execution order. A nested transaction appears in the plan as NESTED_SUCCEEDED or NESTED_FAILED,
followed by its selected operations and by NESTED_END. The ``txn`` module executes the plan.

Source: etcd's server/etcdserver/apply.go (compareToPath, checkRequests).
"""

from collections.abc import Generator
from typing import Final

from petcd.base import steps
from petcd.base.steps import ROW_BYTES, StepBudget
from petcd.core.mvcc.entry import Entry
from petcd.core.mvcc.errors import Compacted, FutureRevision, KeyNotFound, LeaseNotFound
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.range import open_end
from petcd.core.mvcc.sorted_keys import SortedKeys
from petcd.core.mvcc.walk import entries_at, walk
from petcd.wire.fast.hot import decode_kv_meta, kv_value
from petcd.wire.kv import Compare, CompareResult, CompareTarget, RangeRequest, RequestOp, TxnRequest

NESTED_SUCCEEDED: Final = RequestOp()
NESTED_FAILED: Final = RequestOp()
NESTED_END: Final = RequestOp()

# Compiled code reads these constants much faster than the attributes of a class.
_VERSION: Final[int] = CompareTarget.VERSION
_CREATE: Final[int] = CompareTarget.CREATE
_MOD: Final[int] = CompareTarget.MOD
_VALUE: Final[int] = CompareTarget.VALUE
_LEASE: Final[int] = CompareTarget.LEASE
_EQUAL: Final[int] = CompareResult.EQUAL
_NOT_EQUAL: Final[int] = CompareResult.NOT_EQUAL
_GREATER: Final[int] = CompareResult.GREATER
_LESS: Final[int] = CompareResult.LESS


class _Guard:
    """The target, operator and operand of a comparison. An operand that is not set is 0 or b""."""

    __slots__ = ("_number", "_result", "_value", "target")

    def __init__(self, compare: Compare) -> None:
        target = compare.target
        number: int | None = None
        if target == _VERSION:
            number = compare.version
        elif target == _CREATE:
            number = compare.create_revision
        elif target == _MOD:
            number = compare.mod_revision
        elif target == _LEASE:
            number = compare.lease
        self.target = target
        self._result = compare.result
        self._number = number or 0
        self._value = compare.value or b""

    def accepts(self, number: int) -> bool:
        """Compare a version, revision or lease ID. As in etcd, an unknown operator always holds."""
        if self._result == _EQUAL:
            return number == self._number
        if self._result == _NOT_EQUAL:
            return number != self._number
        if self._result == _GREATER:
            return number > self._number
        if self._result == _LESS:
            return number < self._number
        return True

    def accepts_value(self, value: bytes) -> bool:
        """Compare a key's value."""
        return self.accepts((value > self._value) - (value < self._value))

    def accepts_missing_key(self) -> bool:
        """For a missing key, all numeric targets are 0 and every value comparison fails."""
        return self.target != _VALUE and self.accepts(0)


class Planner:
    """Builds and checks the plan ``ops`` for the store's revision at the time of construction.

    If other writes can run between the steps, the caller must protect that revision from
    compaction. ``count`` is the number of operations in the plan, without the nesting markers.
    """

    __slots__ = ("_budget", "_has_deletes", "_needed", "_revision", "_space", "count", "ops")

    def __init__(self, space: KeySpace, budget: StepBudget) -> None:
        self._space = space
        self._revision = space.revision
        self._budget = budget
        self.ops: list[RequestOp] = []
        self.count = 0
        self._has_deletes = False
        # The existing keys that a put with `ignore_value` or `ignore_lease` needs.
        self._needed: set[bytes] = set()

    def decide(self, request: TxnRequest) -> Generator[None, None, bool]:
        """Add the operations that ``request`` selects, and return whether its comparisons hold."""
        space, budget, ops = self._space, self._budget, self.ops
        succeeded = True
        for compare in request.compare:
            if compare.range_end:
                succeeded = yield from self._holds_for_range(compare)
            else:
                guard, cost = _Guard(compare), 1
                if entries := entries_at(space, [compare.key], self._revision):
                    succeeded, cost = self._holds(guard, entries[0])
                else:
                    succeeded = guard.accepts_missing_key()
                if budget.spend(cost):
                    yield
            if not succeeded:
                break
        for op in request.success if succeeded else request.failure:
            if budget.spend(1):
                yield
            if op.request_txn is None:
                self._add(op)
                continue
            position = len(ops)
            ops.append(NESTED_FAILED)
            if (yield from self.decide(op.request_txn)):
                ops[position] = NESTED_SUCCEEDED
            ops.append(NESTED_END)
        return succeeded

    def _add(self, op: RequestOp) -> None:
        self.ops.append(op)
        self.count += 1
        put = op.request_put
        if put is None:
            self._has_deletes = self._has_deletes or op.request_delete_range is not None
        elif (put.ignore_value or put.ignore_lease) and put.key in self._space.index.live:
            self._needed.add(put.key)

    def _holds_for_range(self, compare: Compare) -> Generator[None, None, bool]:
        """Return whether a comparison holds for every key in its range."""
        budget, guard, is_empty = self._budget, _Guard(compare), True
        end = open_end(compare.range_end)
        for number, entries in enumerate(walk(self._space, compare.key, end, self._revision)):
            # A chunk may be empty although many deleted keys were looked up for it.
            if budget.spend(steps.STEP_KEYS // 4 if number else 1 + len(entries) // 4):
                yield
            for entry in entries:
                is_empty = False
                holds, cost = self._holds(guard, entry)
                if budget.spend(cost):
                    yield
                if not holds:
                    return False
        return guard.accepts_missing_key() if is_empty else True

    def _holds(self, guard: _Guard, entry: Entry) -> tuple[bool, int]:
        """Return whether a comparison holds for one key, and the work units that this took."""
        target, space = guard.target, self._space
        create, version, main, sub, key = entry
        lease, cost = 0, 1
        # The index has the version and the create revision only of a value that was current when
        # the entry was read, and the lease only of a value that is current now.
        is_in_index = version > 0 and target != _VALUE
        if target == _LEASE:
            lease, is_in_index = space.lease_of.get(key) or 0, space.is_current(entry)
        if not is_in_index:
            kv = space.row(main, sub)
            cost += len(kv) // ROW_BYTES
            if target == _VALUE:
                return guard.accepts_value(kv_value(kv)), cost
            create, _, version, lease = decode_kv_meta(kv)
        number = 0
        if target == _VERSION:
            number = version
        elif target == _CREATE:
            number = create
        elif target == _MOD:
            number = main
        elif target == _LEASE:
            number = lease
        return guard.accepts(number), cost

    def check(self) -> Generator[None]:
        """Raise the error of the first put that would fail, or else that of the first range.

        The errors are KeyNotFound and LeaseNotFound, and then FutureRevision and Compacted.
        """
        space, budget = self._space, self._budget
        needed = self._needed
        surviving = SortedKeys() if needed and self._has_deletes else None
        if surviving is not None:
            for key in needed:
                surviving.add(key)
                if budget.spend(1):
                    yield
        bad_range: RangeRequest | None = None
        for op in self.ops:
            cost, put, delete = 1, op.request_put, op.request_delete_range
            if put is not None:
                if (put.ignore_value or put.ignore_lease) and put.key not in needed:
                    raise KeyNotFound(put.key)
                if put.lease and not space.leases.exists(put.lease):
                    raise LeaseNotFound(put.lease)
            elif delete is not None and surviving is not None:
                end = open_end(delete.range_end or delete.key + b"\0")
                deleted = surviving.first(delete.key, end, len(surviving))
                surviving.remove_all(deleted)
                needed.difference_update(deleted)
                cost += len(deleted)
            elif bad_range is None and op.request_range is not None:
                revision = op.request_range.revision
                if revision and not space.compact_revision <= revision <= space.revision:
                    bad_range = op.request_range
            if budget.spend(cost):
                yield
        if bad_range is not None:
            check_revision(bad_range.revision, space.revision, space.compact_revision)


def check_revision(revision: int, current: int, compacted: int) -> None:
    """Raise FutureRevision or Compacted if a range in a transaction cannot read ``revision``.

    Outside a transaction, a negative revision means the current revision. Inside a transaction, a
    negative revision is compared with the compact revision like any other revision, and Compacted
    is raised if it is lower. The compact revision is -1 until the first compaction.
    """
    if revision > current:
        raise FutureRevision(revision, current)
    if revision and revision < compacted:
        raise Compacted(revision, compacted)
