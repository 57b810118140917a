"""Saves a stopped member's data as a snapshot file, in the format of `etcdctl snapshot save`.

etcd can restore the file, so this converts petcd's data to etcd's without a running member. The
snapshot of a killed member includes the entries that only its WAL has.
"""

from contextlib import closing

from petcd.server.offline.replay import apply_log, wal_dir_of
from petcd.storage.datadir import stopped_member
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.snapshots.file import save_view


def save_snapshot(data_dir: str, wal_dir: str, path: str) -> int:
    """Write the snapshot to `path` atomically and durably, and return its size in bytes.

    Raises DataUnusable, StorageError, OSError.
    """
    with (
        stopped_member(data_dir, wal_dir) as directory,
        closing(LmdbBackend(directory.db_path)) as backend,
    ):
        apply_log(backend, wal_dir_of(directory))
        return save_view(backend, path)
