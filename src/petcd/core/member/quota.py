"""The cost of requests against the backend quota.

etcd charges a put 256 bytes plus its key and value, a lease 64 bytes, and a transaction the cost of
its more expensive branch. petcd compares the quota with the size of the data (see
`petcd.storage.data_size`), so a compaction makes room without a defragmentation.
"""

from collections.abc import Generator
from typing import Final

from petcd.base.steps import StepBudget, finish
from petcd.wire.fast.hot_txn import Puts
from petcd.wire.kv import PutRequest, TxnRequest

PUT_OVERHEAD_BYTES: Final = 256
LEASE_OVERHEAD_BYTES: Final = 64
QUOTA_BYTES_DEFAULT: Final = 2 * 1024 * 1024 * 1024
NO_LIMIT_BYTES: Final = 1 << 62
# The NOSPACE alarm clears only when usage falls below this share of the quota, so that it does not
# flap.
CLEAR_SHARE: Final = 0.9


def put_cost(request: PutRequest) -> int:
    """Return the bytes charged for a put."""
    return PUT_OVERHEAD_BYTES + len(request.key) + len(request.value)


def txn_cost(request: TxnRequest) -> int:
    """Return the bytes that a transaction counts against the quota.

    This is the cost of its success branch or its failure branch, whichever is higher. Nested
    transactions are included.
    """
    return finish(txn_cost_steps(request))


def txn_cost_steps(
    request: TxnRequest, budget: StepBudget | None = None
) -> Generator[None, None, int]:
    """Compute `txn_cost` in short steps. `budget` is the work counter of an enclosing generator."""
    budget = budget or StepBudget()
    highest = 0
    for branch in (request.success, request.failure):
        cost = 0
        for operation in branch:
            if operation.request_put is not None:
                cost += put_cost(operation.request_put)
            elif operation.request_txn is not None:
                cost += yield from txn_cost_steps(operation.request_txn, budget)
            if budget.spend():
                yield
        highest = max(highest, cost)
    return highest


def puts_cost(puts: Puts) -> int:
    """Return the bytes charged for a transaction that consists only of `puts`."""
    return sum([PUT_OVERHEAD_BYTES + len(key) + len(value) for key, value, _ in puts])


class Quota:
    """The backend quota.

    A negative `bytes_max` means no limit. A `bytes_max` of 0 selects the default of 2 GiB.
    """

    __slots__ = ("bytes_max",)

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = QUOTA_BYTES_DEFAULT if bytes_max == 0 else bytes_max

    def headroom_bytes(self, in_use_bytes: int) -> int:
        """Return the bytes left under the quota, or NO_LIMIT_BYTES if there is no limit."""
        return NO_LIMIT_BYTES if self.bytes_max < 0 else self.bytes_max - in_use_bytes

    def may_clear_alarm(self, in_use_bytes: int) -> bool:
        """Return whether usage is low enough to clear a NOSPACE alarm automatically."""
        return self.bytes_max < 0 or in_use_bytes < self.bytes_max * CLEAR_SHARE
