"""Makes the pages that a commit has freed available to the next batch of writes.

LMDB reuses a page at the earliest two commits after freeing it, because the older meta page still
refers to that page. `FileSpace.disk_quota` counts the page as free at once. On a nearly full disk,
the writes that follow a compaction would therefore be accepted, and their commit would fail.

As in etcd, the pages that an open view can read stay unavailable until that view is closed.
"""

from typing import Any

import lmdb

from petcd.storage.lmdb.database_file import CORRUPTION_ERRORS
from petcd.storage.lmdb.page_guard import PageGuard
from petcd.storage.lmdb.tables import write_commits


def release_freed_pages(env: Any, guard: PageGuard, commits: int) -> int:
    """Make a commit without rows, and return the file's new commit counter.

    The disk may lack room even for this commit. That failure is harmless, because all rows are
    durable, and the commit has written only unused pages. A failed write of the meta page is the
    exception: LMDB then rejects every transaction, and the error is raised.
    """
    try:
        with guard.commit(), env.begin(write=True) as txn:
            write_commits(txn, commits + 1)
    except CORRUPTION_ERRORS:
        raise
    except lmdb.Error as error:
        try:
            env.begin(write=True).abort()
        except lmdb.PanicError:
            raise error from None
        return commits
    return commits + 1
