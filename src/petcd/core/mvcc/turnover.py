"""Records recently created and deleted keys, to serve ranges at recent revisions cheaply.

Kubernetes paginates a list at the revision of its first page, and each page reports how many keys
remain. Without these records, counting the remaining keys would require a lookup of every live and
deleted key of the range, for every page.

Invariant: the records are in revision order, and include every creation and deletion after the
revision of the first record. The first record may be a placeholder with an empty key, which only
marks the revision at which recording began.

Overwrites of existing keys are not recorded, and the records are not persisted.
"""

from collections import deque

# The maximum number of key creations and deletions that are remembered. Scanning this many records
# takes about a millisecond.
RECORDS_MAX = 10_000

CreatedAndDeleted = tuple[set[bytes], set[bytes]]


class Turnover:
    """Records which keys were most recently created in, or deleted from, a store's key index."""

    __slots__ = ("_records",)

    def __init__(self, revision: int) -> None:
        """Start recording key creations and deletions after `revision`."""
        # (main revision, key, True if created and False if deleted)
        self._records: deque[tuple[int, bytes, bool]] = deque([(revision, b"", False)], RECORDS_MAX)

    def note(self, main: int, key: bytes, is_created: bool) -> None:
        """Record that a key was created or deleted at revision `main`."""
        self._records.append((main, key, is_created))

    def forget(self, revision: int) -> None:
        """Drop the records up to the compact revision `revision`, which no read needs anymore."""
        records = self._records
        if records[0][0] <= revision:
            while records and records[0][0] <= revision:
                records.popleft()
            records.appendleft((revision, b"", False))

    def since(self, revision: int, start: bytes, end: bytes) -> CreatedAndDeleted | None:
        """Return the keys in [start, end) that were created, and those deleted, after `revision`.

        An empty `end` means no upper bound. Returns None if the records do not reach back to
        `revision`.
        """
        if self._records[0][0] > revision:
            return None
        created: set[bytes] = set()
        deleted: set[bytes] = set()
        for main, key, is_created in reversed(self._records):
            if main <= revision:
                break
            if key < start or (end and key >= end):
                continue
            # A key is alternately created and deleted. Two consecutive records of the same key
            # therefore cancel out: the key exists after them only if it existed before them.
            if key in created:
                created.remove(key)
            elif key in deleted:
                deleted.remove(key)
            elif is_created:
                created.add(key)
            else:
                deleted.add(key)
        return created, deleted
