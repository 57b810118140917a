"""Saves a stopped member's data as a snapshot file, in the format of `etcdctl snapshot save`.

etcd can restore the file, so this converts petcd's data to etcd's without a running member. Only
the database is copied. Saving therefore fails if the WAL has committed entries that are not yet in
the database, which can happen when a member is killed. In that case, start the member and stop it
cleanly first.
"""

from contextlib import closing

from petcd.core.member.meta import load_applied, load_conf_state
from petcd.server.start.opening import DataUnusable, wal_start
from petcd.storage.datadir import stopped_member
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.snapshots.file import save_view
from petcd.storage.wal.reader import read_wal


def save_snapshot(data_dir: str, wal_dir: str, path: str) -> int:
    """Write the snapshot to `path` atomically and durably, and return its size in bytes.

    Raises DataUnusable, StorageError, OSError.
    """
    with (
        stopped_member(data_dir, wal_dir) as directory,
        closing(LmdbBackend(directory.db_path)) as backend,
    ):
        _check_wal(backend, directory.wal_path)
        with closing(backend.snapshot_view()) as view:
            return save_view(view, path)


def _check_wal(backend: LmdbBackend, wal_dir: str) -> None:
    """Raise DataUnusable if the WAL has committed entries that are not in the database."""
    start = wal_start(backend, wal_dir)
    replay = read_wal(wal_dir, start)
    applied, _ = load_applied(backend)
    is_alone = len(load_conf_state(backend).voters) <= 1
    last = start[0] + len(replay.entries) if is_alone else replay.hard_state.commit
    if last > applied:
        raise DataUnusable(
            f"the WAL in {wal_dir} has {last - applied} entries that are not in the database yet; "
            "start the member, stop it cleanly, then retry"
        )
