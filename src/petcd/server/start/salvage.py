"""Says what a corrupt database has lost, and exports the rest as a snapshot file.

The export omits the earlier revisions of a key that has a corrupt revision, because an earlier
value would otherwise become the current one. That is possible only if the corrupt row still names
its key. WAL entries that the database has not applied are omitted too, because a transaction could
take the wrong branch on incomplete data. If the authentication setting is lost, the export has
authentication enabled, unless there is certainly no root user.
"""

import os
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Final

from petcd.base.buckets import CHUNK_ROWS, Row
from petcd.base.steps import take_rows
from petcd.core.auth.store import AUTH, ENABLED, ROOT, USERS
from petcd.core.member.meta import META
from petcd.core.mvcc.authors import is_block
from petcd.server.start.intact_rows import applied_index_in
from petcd.server.start.offline_replay import count_entries_after, wal_dir_of
from petcd.server.start.opening import DataUnusable
from petcd.storage.backend import BUCKETS, KEY
from petcd.storage.datadir import stopped_member
from petcd.storage.errors import BackendCorrupt, WalError
from petcd.storage.lmdb.salvage import CorruptFile, Remains
from petcd.storage.snapshots.file import LOCAL_KEYS, save_buckets
from petcd.wire.varint import read_varint

# Limits that keep an error message on one readable line.
LOSSES_SHOWN_MAX: Final = 10
NAME_BYTES_MAX: Final = 200


def with_losses(error: BackendCorrupt) -> BackendCorrupt:
    """Return `error` with the names of the lost keys added, if there are any."""
    with suppress(BackendCorrupt, OSError), closing(CorruptFile(error.path)) as file:
        if losses := [text for name in BUCKETS for text in _losses(file.remains(name))]:
            if len(losses) > LOSSES_SHOWN_MAX:
                losses[LOSSES_SHOWN_MAX:] = [f"and {len(losses) - LOSSES_SHOWN_MAX} more"]
            return BackendCorrupt(error.path, f"{error.why}; lost: {', '.join(losses)}")
    return error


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
        losses = [text for each in buckets for text in _losses(each)]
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
        last_lost = {key: row for row, kv in remains.lost.items() if (key := _key_in(kv))}
        rows = ((row, kv) for row, kv in rows if row > last_lost.get(_key_in(kv), b""))
    while chunk := take_rows(rows, CHUNK_ROWS)[0]:
        yield chunk


def _key_in(kv: bytes) -> bytes:
    """Return the first field of an encoded KeyValue whose other fields may be corrupt, or b""."""
    with suppress(ValueError, IndexError):
        length, start = read_varint(kv, 1)
        # The create revision or nothing follows. A wrong length could put a value in the log.
        if start + length == len(kv) or kv[start + length] == 0x10:
            return kv[start : start + length]
    return b""


def _losses(remains: Remains) -> Iterator[str]:
    for row, value in remains.lost.items():
        if remains.bucket == KEY:
            key, revision = _key_in(value), int.from_bytes(row[:8], "big")
            yield f"{f'key {_quoted(key)}' if key else 'an unknown key'} at revision {revision}"
        else:
            yield f"row {_quoted(row)} of bucket {remains.bucket.decode()}"
    if remains.unknown:
        yield f"{remains.unknown} unknown rows of bucket {remains.bucket.decode()}"


def _quoted(name: bytes) -> str:
    return repr(name[:NAME_BYTES_MAX])[1:]
