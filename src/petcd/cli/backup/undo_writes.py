"""Carries out the steps of an undo, in batches of one transaction each.

Every write is conditional on the modification revision that the key had in the preview. A key that
another client has changed since is therefore never overwritten, and a transaction whose outcome is
unknown can be sent again.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from typing import Final

from petcd.client.errors import LEASE_NOT_FOUND, ClientError
from petcd.client.failures import Failure, failure_in
from petcd.client.results import KeyValue
from petcd.client.transactions import Delete, Key, Put, Txn
from petcd.tools.keys.cluster import Cluster
from petcd.tools.keys.undo_plan import Action, Step

BATCH_BYTES: Final = 1 << 20
"""Size limit of one transaction. By default, servers accept requests of up to 1.5 MiB."""
OPERATION_BYTES: Final = 50
"""An upper bound on the encoded size of a comparison and a put, without the key and value."""
_OVER_LIMIT: Final = (Failure.TOO_MANY_OPERATIONS, Failure.TOO_LARGE)


class Skipped(Enum):
    """Why a step was not carried out. Each value is the reason that the user sees."""

    CHANGED = "it has changed since the preview"
    EXPIRED = "its lease has expired since the preview"
    TOO_LARGE = "it exceeds the server's --max-request-bytes"


class UndoWriter:
    """Writes steps to the cluster, and counts the outcomes in `done` and `skipped`.

    `ops_max` is the maximum number of keys per transaction. If the server rejects a transaction as
    too large, the writer splits the transaction. `report` is called for each skipped step.
    """

    def __init__(
        self, cluster: Cluster, ops_max: int, report: Callable[[Step, Skipped], None]
    ) -> None:
        self._cluster = cluster
        self._ops_max = max(ops_max, 1)
        self._report = report
        self.done: Counter[Action] = Counter()
        self.skipped: Counter[Skipped] = Counter()

    def write(self, steps: Iterable[Step], progress: Callable[[int], None]) -> None:
        """Carry out `steps`, and pass the number of handled steps to `progress` after each batch.

        Raises ClientError.
        """
        for batch in self._batches(steps):
            self._write_batch(batch)
            progress(self.done.total() + self.skipped.total())

    def _batches(self, steps: Iterable[Step]) -> Iterator[list[Step]]:
        batch: list[Step] = []
        size = 0
        for step in steps:
            more = 2 * len(step.pair.key) + len(step.pair.value) + OPERATION_BYTES
            if batch and (len(batch) >= self._ops_max or size + more > BATCH_BYTES):
                yield batch
                batch, size = [], 0
            batch.append(step)
            size += more
        if batch:
            yield batch

    def _write_batch(self, batch: list[Step]) -> None:
        try:
            succeeded = self._cluster.transact_with_retries(_transaction(batch)).succeeded
        except ClientError as error:
            failure = failure_in(error.message)
            is_over_limit = failure in _OVER_LIMIT
            if not is_over_limit and error.message != LEASE_NOT_FOUND:
                raise
            if len(batch) == 1:
                self._skip(batch[0], Skipped.TOO_LARGE if is_over_limit else Skipped.EXPIRED)
                return
            if failure is Failure.TOO_MANY_OPERATIONS:
                self._ops_max = min(self._ops_max, len(batch) // 2)
            self._write_halves(batch)
            return
        if succeeded:
            self.done.update(step.action for step in batch)
        else:
            self._write_unchanged(batch)

    def _write_halves(self, batch: list[Step]) -> None:
        middle = len(batch) // 2
        self._write_batch(batch[:middle])
        self._write_batch(batch[middle:])

    def _write_unchanged(self, batch: list[Step]) -> None:
        """After a failed comparison, write the steps whose keys are still as in the preview."""
        current = self._cluster.existing([step.pair.key for step in batch])
        unchanged = []
        for step in batch:
            found = current.get(step.pair.key)
            if (found.revision if found else 0) == step.revision:
                unchanged.append(step)
            elif _is_done(
                step, found
            ):  # An earlier attempt was applied, but its response was lost.
                self.done[step.action] += 1
            else:
                self._skip(step, Skipped.CHANGED)
        if len(unchanged) < len(batch):
            if unchanged:
                self._write_batch(unchanged)
        # The comparison saw a key that the read did not: a key that was deleted in between, or a
        # hidden v2 directory marker.
        elif len(batch) > 1:
            self._write_halves(batch)
        else:
            self._skip(batch[0], Skipped.CHANGED)

    def _skip(self, step: Step, why: Skipped) -> None:
        self.skipped[why] += 1
        self._report(step, why)


def _transaction(batch: list[Step]) -> Txn:
    return Txn(
        [Key(step.pair.key).revision == step.revision for step in batch],
        [
            Delete(key) if action is Action.DELETE else Put(key, value, lease=lease or None)
            for action, (key, value, lease), _ in batch
        ],
    )


def _is_done(step: Step, found: KeyValue[bytes] | None) -> bool:
    if found is None or step.action is Action.DELETE:
        return found is None and step.action is Action.DELETE
    return (found.raw_value, found.lease) == (step.pair.value, step.pair.lease)
