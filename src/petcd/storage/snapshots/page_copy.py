"""A snapshot body that is a copy of the sender's LMDB pages, so that no member converts any row.

The sender does not verify the rows, but their checksums travel with them. The receiver verifies
everything before Raft sees the snapshot:

    the page structure    `stage_pages`, before LMDB opens the file
    the key bucket        the scan that builds the key index
    the other buckets     `stage_pages`

If the sender's own rows are corrupt, the receiver therefore rejects the copy. Every retry is a
bbolt file, for which the sender verifies its rows, and so detects its corruption.
"""

import mmap
import sys
from collections.abc import Callable
from contextlib import ExitStack
from typing import Final

import lmdb

from petcd.storage.anchors import confirm
from petcd.storage.backend import BUCKETS, KEY
from petcd.storage.errors import BackendCorrupt
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.database_file import LOCK, remove, replace_database, rest
from petcd.storage.lmdb.file_space import FileSpace
from petcd.storage.lmdb.pages import check_pages
from petcd.storage.snapshots.file import LOCAL_KEYS, META

FORMAT: Final = f"lmdb-2-{sys.byteorder}-{sys.maxsize.bit_length() + 1}-{mmap.PAGESIZE}".encode()
"""Members exchange pages only if this value is equal. The 2 is the format of `lmdb.tables`."""
PREAMBLE: Final = FORMAT + b"\n"
"""The first bytes of a request that carries a copy. A peer may have been replaced since it has
announced its format, and etcd would install any file. etcd, petcd 0.5.0 and members with another
format read these bytes as an excessive message length, and reject the request."""
# Converting less data takes under a second, and gives the receiver full pages.
DATA_BYTES_MIN = 16 << 20
# A copy omits free pages but keeps sparse ones, which take network time and the receiver's space.
SIZE_RATIO_MAX = 1.5
# Only the C extension of py-lmdb is tested to let other threads use the database during a copy.
_CAN_COPY: Final = "cffi" not in lmdb.Environment.__module__


def should_copy_pages(space: FileSpace) -> bool:
    """Return whether copying the pages of a database is better than converting its rows."""
    is_dense = space.live_bytes <= SIZE_RATIO_MAX * space.data_bytes
    return _CAN_COPY and is_dense and space.data_bytes >= DATA_BYTES_MIN


def stage_pages(received: str, path: str, check: Callable[[], None]) -> LmdbBackend:
    """Verify the synced file `received`, rename it to `path` and open it.

    The caller must commit the backend, and scan its key bucket. `check` is called regularly, and
    may raise to abort. A failure leaves no file at `path`. Raises StorageError, OSError.
    """

    def pause() -> None:
        check()
        rest()

    fault, data_bytes = check_pages(received, pause)
    if fault:
        raise BackendCorrupt(received, fault)
    with ExitStack() as on_failure:
        on_failure.callback(remove, path)
        on_failure.callback(remove, path + LOCK)
        replace_database(confirm(received), path)
        staged = LmdbBackend(path, data_bytes=data_bytes)
        on_failure.callback(staged.close)
        if not staged.has_checksums:
            raise BackendCorrupt(received, "the rows have no checksums")
        for bucket in BUCKETS:
            if bucket != KEY:
                for _ in staged.scan_chunks(bucket, b"", None):
                    pause()
        for key in LOCAL_KEYS:
            staged.delete(META, key)
        on_failure.pop_all()
    return staged
