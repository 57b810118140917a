"""Let a restored store begin at a later revision: `snapshot restore --bump-revision`.

::

    revision   1 ........ last of the snapshot ........ last + bump
                                                        | an empty row holds the place
               |<----- compacted, as far as clients see ----->|

After a plain restore the store counts on from the snapshot's last revision. So it gives numbers
again that the old cluster gave after the snapshot, and clients that keep what they read (the
caches of Kubernetes) take old data for new. With a bump above all that the old cluster can have
written every new revision is higher than any that a client has seen; and as everything before it
is marked as compacted, a watch that goes on from an old revision is canceled, and its client reads
again. The rows that the compaction drops go after the start.

It does not do: finding out how far the old cluster was. Source: etcdutl 3.5.33.
"""

from collections.abc import Iterator

from petcd.buckets import Row
from petcd.mvcc.loading import SCHEDULED_COMPACT
from petcd.mvcc.revision import KEY_BUCKET, META_BUCKET, row_key, unpack_row
from petcd.storage.snapshot_file import Bucket

REVISION_MAX = (1 << 63) - 1
# Above this a store would soon be at the end of all numbers: no cluster counts so far by itself.
BUMPED_MAX = REVISION_MAX >> 1


class BumpTooLarge(Exception):
    """No store can go on from such a revision."""

    def __init__(self, latest: int, bump: int) -> None:
        super().__init__(
            f"--bump-revision {bump} is too large: the snapshot ends at revision {latest}, "
            f"and the sum must not exceed {BUMPED_MAX}"
        )


def bump_revision(buckets: Iterator[Bucket], bump: int) -> Iterator[Bucket]:
    """The buckets of a snapshot, in order of their names, `bump` revisions later.

    Raises BumpTooLarge when it comes to the end of the keys.
    """
    bumped = bump + 1  # of an empty store

    def longer(chunks: Iterator[list[Row]]) -> Iterator[list[Row]]:
        nonlocal bumped
        for rows in chunks:
            bumped = unpack_row(rows[-1][0])[0] + bump
            yield rows
        if bumped > BUMPED_MAX:
            raise BumpTooLarge(bumped - bump, bump)
        yield [(row_key(bumped, 0), b"")]

    for name, chunks in buckets:
        if name == KEY_BUCKET:
            yield name, longer(chunks)
        elif name == META_BUCKET:
            assert KEY_BUCKET < META_BUCKET  # so the last revision is known
            rows = dict(row for chunk in chunks for row in chunk)
            rows[SCHEDULED_COMPACT] = row_key(bumped, 0)
            yield name, iter([sorted(rows.items())])
        else:
            yield name, chunks
