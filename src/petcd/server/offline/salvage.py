"""Exports the intact rows of a corrupt database as a snapshot file.

The export omits the earlier revisions of a key that has a corrupt revision, because an earlier
value would otherwise become the current one. That is possible only if the corrupt row still names
its key. WAL entries that the database has not applied are omitted too, because a transaction could
take the wrong branch on incomplete data. If the authentication setting is lost, the export has
authentication enabled, unless there is certainly no root user.
"""

import os
from collections.abc import Iterator
from contextlib import closing

from petcd.base.buckets import CHUNK_ROWS, Row
from petcd.base.steps import take_rows
from petcd.core.auth.store import AUTH, ENABLED, ROOT, USERS
from petcd.core.member.meta import META
from petcd.core.mvcc.authors import is_block
from petcd.server.offline.replay import count_entries_after, wal_dir_of
from petcd.server.start.intact_rows import applied_index_in, key_in, losses_of
from petcd.server.start.opening import DataUnusable
from petcd.storage.backend import BUCKETS, KEY
from petcd.storage.datadir import stopped_member
from petcd.storage.errors import WalError
from petcd.storage.lmdb.salvage import CorruptFile, Remains
from petcd.storage.snapshots.file import LOCAL_KEYS, save_buckets


def salvage(data_dir: str, wal_dir: str, path: str) -> list[str]:
    """Write a stopped member's intact rows to the snapshot file `path`, and describe the losses.

    Raises DataUnusable, StorageError, OSError.
    """
    if os.path.lexists(path):
        raise DataUnusable(f"{path} already exists and may be a better copy; choose another name")
    with (
        stopped_member(data_dir, wal_dir) as directory,
        closing(CorruptFile(directory.db_path)) as file,
    ):
        buckets = [file.remains(name) for name in sorted(BUCKETS)]
        save_buckets(
            ((each.bucket, _exported(file, each)) for each in buckets), path, replace=False
        )
        losses = [text for each in buckets for text in losses_of(each)]
        return losses + _unapplied(wal_dir_of(directory), applied_index_in(file))


def _unapplied(wal_dir: str, applied_index: int) -> list[str]:
    try:
        count = count_entries_after(wal_dir, applied_index)
    except WalError as error:
        return [f"any writes that are only in the WAL ({error})"]
    return [f"the last {count} WAL entries, which the database had not stored"] if count > 0 else []


def _exported(file: CorruptFile, remains: Remains) -> Iterator[list[Row]]:
    rows = file.rows(remains)
    if remains.bucket == AUTH and ENABLED not in remains.places:
        users = file.remains(USERS)
        may_have_root = users.unknown or ROOT.encode() in users.places.keys() | users.lost.keys()
        if may_have_root and (remains.unknown or ENABLED in remains.lost):
            rows = iter(sorted([(ENABLED, b"\1"), *rows]))
    elif remains.bucket == META:
        rows = (row for row in rows if row[0] not in LOCAL_KEYS)
        keys = file.remains(KEY)
        if keys.lost or keys.unknown:  # The restored cluster may use lost revisions again.
            rows = (row for row in rows if not is_block(META, row[0]))
    elif remains.bucket == KEY:
        last_lost = {key: row for row, kv in remains.lost.items() if (key := key_in(kv))}
        rows = ((row, kv) for row, kv in rows if row > last_lost.get(key_in(kv), b""))
    while chunk := take_rows(rows, CHUNK_ROWS)[0]:
        yield chunk
