"""Starts a restored store at a higher revision: `snapshot restore --bump-revision`.

::

    revision   1 ........ last of the snapshot ........ last + bump
                                                        | an empty placeholder row
               |<----- compacted, as far as clients see ----->|

After a plain restore, revisions continue from the snapshot's last revision. The store then reuses
numbers that the old cluster issued after the snapshot, and clients with caches (such as Kubernetes)
mistake stale data for current data. If the bump exceeds the number of revisions that the old
cluster can have written, every new revision is higher than any that a client has seen. All earlier
revisions are marked as compacted, so a watch that resumes from an old revision is canceled and its
client reloads. The compacted rows are deleted after the member starts.

The operator must choose a large enough bump. Source: etcdutl 3.5.33.
"""

from collections.abc import Iterator

from petcd.base.buckets import Row
from petcd.core.mvcc.loading import SCHEDULED_COMPACT
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET, row_key, unpack_row
from petcd.storage.snapshots.file import Bucket

REVISION_MAX = (1 << 63) - 1
# The highest revision allowed after a bump. It leaves half of the int64 range for later writes. No
# cluster reaches this revision in normal use.
BUMPED_MAX = REVISION_MAX >> 1


class BumpTooLarge(Exception):
    """The bumped revision would exceed BUMPED_MAX."""

    def __init__(self, latest: int, bump: int) -> None:
        super().__init__(
            f"--bump-revision {bump} is too large: the snapshot ends at revision {latest}, "
            f"and the sum must not exceed {BUMPED_MAX}"
        )


def bump_revision(buckets: Iterator[Bucket], bump: int) -> Iterator[Bucket]:
    """Yield a snapshot's buckets, modified so that the store's revision is higher by `bump`.

    `buckets` must be sorted by name. BumpTooLarge is raised only when iteration reaches the end of
    the key bucket.
    """
    bumped = bump + 1  # The bumped revision if the snapshot has no keys.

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
            # Buckets arrive in name order, so the key bucket has already been read. Reading it set
            # `bumped` to the final revision, which is recorded here as the compaction revision.
            assert KEY_BUCKET < META_BUCKET
            rows = dict(row for chunk in chunks for row in chunk)
            rows[SCHEDULED_COMPACT] = row_key(bumped, 0)
            yield name, iter([sorted(rows.items())])
        else:
            yield name, chunks
