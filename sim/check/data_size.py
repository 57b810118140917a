"""Checks the size of the data, which the quota limits.

* The size that a member maintains equals a recount of its committed rows.
* Members that have committed the same entries and finished their compactions have the same size.
"""

from petcd.core.member.meta import CONSISTENT_INDEX, META
from petcd.core.mvcc.loading import FINISHED_COMPACT, SCHEDULED_COMPACT
from petcd.storage.checksums import CHECKSUM_BYTES
from petcd.storage.data_size import counted_bytes
from petcd.storage.memory import MemoryStore
from sim.check.invariants import broken


class DataSizes:
    """Records the size of the data at each committed index."""

    def __init__(self) -> None:
        self._sizes: dict[tuple[bytes, int], int] = {}

    def observe(self, member: int, store: MemoryStore) -> None:
        """Check a member's committed rows. Raises InvariantViolation."""
        if any(rows.keys() != store.manifests[name].keys() for name, rows in store.buckets.items()):
            return  # A fault has destroyed a row, and the member will replace its database.
        recount = sum(
            counted_bytes(name, len(key), len(sealed) - CHECKSUM_BYTES)
            for name, rows in store.buckets.items()
            for key, sealed in dict.items(rows)
        )
        if store.data_bytes != recount:
            detail = f"member {member} counts {store.data_bytes} bytes, and holds {recount}"
            broken("the size of the data differs from a recount", detail)
        meta = {key: sealed[:-CHECKSUM_BYTES] for key, sealed in store.buckets[META].items()}
        if meta.get(SCHEDULED_COMPACT) != meta.get(FINISHED_COMPACT):
            return
        # A compaction deletes the v2 notes last, after it has recorded that it is finished.
        state = meta.get(CONSISTENT_INDEX, b""), len(store.buckets[b"v2"])
        if self._sizes.setdefault(state, recount) != recount:
            detail = f"member {member} has {recount} bytes, others had {self._sizes[state]}"
            broken("the size of the data differs at one applied index", detail)
