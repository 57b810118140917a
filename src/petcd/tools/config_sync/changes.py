"""Compares the wanted keys with a prefix, and writes the difference in one revision.

Keys with a lease belong to running programs. They are never written or deleted, and changes to
them do not count as changes of the prefix.

The transaction holds only if the prefix is still as it was read. Comparisons of key ranges detect
puts, but cannot detect a delete, so each key that stays has a comparison of its own. Those are left
out if the request is too large with them. A concurrent delete of such a key then has the effect
of a delete just after the transaction.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from petcd.client.transactions import Comparison, Delete, Key, Put
from petcd.tools.keys.atomic import TooLarge, commit
from petcd.tools.keys.cluster import Cluster
from petcd.tools.keys.lines import Pair
from petcd.tools.keys.names import shown
from petcd.tools.keys.sources import Difference, differences
from petcd.wire.ranges import prefix_end


class LeasedKey(Exception):
    """A wanted key has a lease in the cluster."""


class State(NamedTuple):
    """A prefix at one revision.

    `pairs` has the keys without a lease and `leased` the others, both in key order.
    `last_put` is the highest modification revision in `pairs`, or 0.
    """

    prefix: bytes
    revision: int
    pairs: list[Pair]
    leased: list[bytes]
    last_put: int


def read_state(cluster: Cluster, prefix: bytes, revision: int = 0) -> State:
    """Read a prefix at `revision`, or now if that is 0. Raises ClientError."""
    revision = revision or cluster.count(prefix).revision
    pairs, leased, last_put = [], [], 0
    for pair, modified in cluster.versions(prefix, revision):
        if pair.lease:
            leased.append(pair.key)
        else:
            pairs.append(pair)
            last_put = max(last_put, modified)
    return State(prefix, revision, pairs, leased, last_put)


def changes_to(state: State, wanted: Sequence[Pair]) -> list[Difference]:
    """Return what turns `state` into the sorted pairs `wanted`. Raises LeasedKey."""
    changes = list(differences(iter(state.pairs), iter(wanted)))
    if taken := {each.key for each in changes}.intersection(state.leased):
        raise LeasedKey(
            f"{shown(min(taken))} has a lease, so a running program owns it; use another key, or "
            "delete this one first"
        )
    return changes


def write(
    cluster: Cluster, state: State, changes: Sequence[Difference], *, ops_max: int
) -> int | None:
    """Write all changes and return their revision, or return None if `state` is outdated.

    Raises TooLarge or ClientError.
    """
    writes = [Delete(x.key) if x.right is None else Put(x.key, x.right) for x in changes]
    changed = {each.key for each in changes}
    no_puts = _no_puts(state)
    no_deletes = [Key(pair.key).version > 0 for pair in state.pairs if pair.key not in changed]
    if no_deletes:
        with suppress(TooLarge):
            return commit(cluster, no_puts + no_deletes, writes, ops_max=ops_max)
    return commit(cluster, no_puts, writes, ops_max=ops_max)


def _no_puts(state: State) -> list[Comparison]:
    """Require that nothing was put since `state`, in the ranges between its leased keys."""
    starts = [state.prefix, *(key + b"\0" for key in state.leased)]
    ends = [*state.leased, prefix_end(state.prefix)]
    return [
        Key(start=start, end=end).revision < state.revision + 1
        for start, end in zip(starts, ends, strict=True)
        if start < end
    ]
