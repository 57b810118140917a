"""Writes thousands of keys in one revision, within the server's `--max-txn-ops`.

That limit applies to the sum of the list lengths along each path of nested transactions. With the
default of 128, three levels of 42 hold more operations than fit into a request.

A failed condition of a nested transaction skips only that transaction. Its `otherwise` branch
therefore reads at a future revision. etcd and petcd evaluate all conditions and check all selected
reads before the first write, so that read rejects the whole request.
"""

from collections.abc import Sequence
from itertools import batched
from typing import Final

from petcd.client.errors import InvalidArgument, OutOfRange, ResourceExhausted
from petcd.client.failures import Failure, failure_in
from petcd.client.transactions import Comparison, Delete, Get, Put, Txn
from petcd.tools.keys.cluster import Cluster

LEVELS_MAX: Final = 4
"""With the default limit, four levels hold a million operations."""
_FUTURE_REVISION: Final = 1 << 62


class TooLarge(Exception):
    """The change does not fit into one request. Nothing was written."""


def commit(
    cluster: Cluster, when: Sequence[Comparison], writes: Sequence[Put | Delete], *, ops_max: int
) -> int | None:
    """Apply all `writes` if all conditions in `when` hold.

    Returns the revision, or None if a condition failed. Raises TooLarge or ClientError.
    """
    try:
        result = cluster.transact(nested(when, writes, ops_max=ops_max))
    except OutOfRange:
        return None
    except (InvalidArgument, ResourceExhausted) as error:
        if failure_in(error.message) is Failure.TOO_LARGE:
            raise TooLarge("the request exceeds the server's --max-request-bytes") from None
        raise
    return result.revision if result.succeeded else None


def nested(when: Sequence[Comparison], writes: Sequence[Put | Delete], *, ops_max: int) -> Txn:
    """Build the transaction with the fewest levels. Raises TooLarge."""
    if max(len(when), len(writes)) <= ops_max:
        return Txn(when, writes)
    reject = [Get(writes[0].key, revision=_FUTURE_REVISION)]
    for levels in range(2, min(LEVELS_MAX, ops_max) + 1):
        width = ops_max // levels
        parts = [Txn(some, [], reject) for some in batched(when, width, strict=False)]
        parts += [Txn([], some) for some in batched(writes, width, strict=False)]
        for _ in range(levels - 2):
            parts = [Txn([], some) for some in batched(parts, width, strict=False)]
        if len(parts) <= width:
            return Txn([], parts)
    raise TooLarge(f"the operations do not fit into --max-txn-ops={ops_max}")
