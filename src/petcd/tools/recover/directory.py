"""Opens a survivor's data directory, and replaces its files with those of the new cluster.

::

    1. write    .recover/member             the new database and WAL
    2. rename   member --> member.before-recover-DATE-ID
    3. replace  the segments in a separate WAL directory, if the member has one
    4. rename   .recover/member --> member

Before step 2 the member's files are unmodified, and the next attempt starts from the beginning.
Between steps 2 and 4 the directory has no `member`, so no server starts from it, and the next
attempt only completes steps 3 and 4. The segments of a separate WAL directory are copied to
`member.before-recover-DATE-ID.wal` before step 2.
"""

import os
import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path

from petcd.base.go_text.units import format_size
from petcd.core.cluster import format_id
from petcd.core.cluster.v2_store import MemberRecords
from petcd.core.raft.types import ConfState
from petcd.server.config.settings import ServerConfig
from petcd.server.start.bootstrap import UNREADABLE
from petcd.server.start.member_directory import Position, write_member_dir
from petcd.storage.anchors import real_paths
from petcd.storage.datadir import BEFORE_RECOVERY, RECOVERING, DataDir, check_data
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import BackendCorrupt
from petcd.storage.files import make_directory, sync_directory
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.ownership import copy_access, hand_over
from petcd.storage.snapshots.store import STAGED
from petcd.storage.wal.preallocation import FIRST_SEGMENT_BYTES
from petcd.tools.recover.checks import RecoveryRejected
from petcd.tools.recover.survivor import Survivor, load, new_cluster_buckets, rebuild
from petcd.wire.internal import Metadata


class SurvivorDirectory:
    """The files of the stopped member that `config` describes. Create it with `locked_survivor`."""

    def __init__(self, config: ServerConfig, lock: DirectoryLock) -> None:
        self._config = config
        self._lock = lock
        self._root = Path(lock.path)
        self._member = self._root / "member"
        self._staging = self._root / RECOVERING
        self._wal = Path(config.wal_dir or self._member / "wal").resolve()
        self._is_wal_separate = self._wal != self._member.resolve() / "wal"

    @property
    def is_interrupted(self) -> bool:
        """Whether a recovery was interrupted after it had moved the original files away."""
        return (
            not self._member.exists()
            and (self._staging / "member").is_dir()
            and any(self._root.glob(BEFORE_RECOVERY + "*"))
        )

    @contextmanager
    def open(self) -> Iterator[Survivor]:
        """Lock the member's files, and apply its Raft log in memory.

        Raises RecoveryRejected, DataUnusable, StorageError, OSError.
        """
        check_data(str(self._root))
        if not (self._member / "snap" / "db").exists():
            raise _no_data(self._config)
        self._check_layout()
        with closing(DataDir(lock=self._lock)) as directory:
            if (self._member / "snap" / STAGED).exists():
                raise RecoveryRejected(
                    "this member stopped while it was installing a snapshot; start the member, "
                    "stop it after it has opened its peer port, then retry"
                )
            with ExitStack() as open_files:
                try:
                    survivor = self._load(directory, open_files)
                except BackendCorrupt:
                    if (rebuilt := rebuild(self._config, directory)) is None:
                        raise
                    survivor = rebuilt
                yield survivor

    def _load(self, directory: DataDir, open_files: ExitStack) -> Survivor:
        backend = open_files.enter_context(closing(LmdbBackend(directory.db_path)))
        try:
            return load(self._config, backend, directory.wal_path)
        except UNREADABLE as error:
            raise BackendCorrupt(directory.db_path, f"{type(error).__name__}: {error}") from error

    def _check_layout(self) -> None:
        if not any(self._wal.glob("*.wal")):
            raise RecoveryRejected(f"no WAL in {self._wal}; pass the member's --wal-dir")
        is_inside = self._wal.is_relative_to(self._member.resolve())
        if is_inside and (self._is_wal_separate or self._wal.is_mount()):
            raise RecoveryRejected(
                f"cannot rename {self._member} without moving the WAL directory {self._wal}; "
                "move or mount the WAL directory elsewhere, and pass it as --wal-dir"
            )

    def check_space(self, survivor: Survivor) -> None:
        """Raise RecoveryRejected if the new files do not fit next to the originals."""
        backend = survivor.backend
        needed = FIRST_SEGMENT_BYTES
        if isinstance(backend, LmdbBackend):
            needed += backend.space.live_bytes
        else:  # A rebuilt database has no file yet. Partly filled pages can double its size.
            needed += 2 * backend.size_in_use()
        if self._is_wal_separate:
            needed += sum(path.stat().st_size for path in self._wal.glob("*.wal"))
        leftovers = sum(path.lstat().st_size for path in self._staging.rglob("*"))
        free = shutil.disk_usage(self._root).free + leftovers
        if free < needed:
            raise RecoveryRejected(
                f"the recovery needs {format_size(needed)} in {self._root}, but only "
                f"{format_size(free)} are free; free up space, or copy the data directory to a "
                "larger disk and recover the copy"
            )

    def replace(self, survivor: Survivor, cluster_id: int) -> Path:
        """Make `survivor` the only member of a new cluster, and return the path of the originals.

        Raises StorageError, OSError.
        """
        original = (
            self._root / f"{BEFORE_RECOVERY}{time.strftime('%Y%m%d')}-{format_id(cluster_id)}"
        )
        shutil.rmtree(self._staging, ignore_errors=True)
        try:
            self._write_new_member(survivor, cluster_id)
            if self._is_wal_separate:
                self._stage_separate_wal()
            hand_over(self._staging, self._member.stat())
            if self._is_wal_separate:
                os.rename(self._staging / "old-wal", f"{original}.wal")
                sync_directory(str(self._root))
            with self._lock.releasing_member() as member:
                os.rename(member, original)
        finally:
            if self._member.exists():
                shutil.rmtree(self._staging, ignore_errors=True)
        self.finish()
        return Path(real_paths(str(original)))

    def _write_new_member(self, survivor: Survivor, cluster_id: int) -> None:
        # A member without client URLs has not started yet, so its first start begins a timeline.
        local = replace(survivor.local, client_urls=(), is_learner=False)
        # The index is beyond the old WAL, so the new database never starts with the old WAL.
        member = survivor.member
        with DirectoryLock(str(self._staging)) as staging:
            write_member_dir(
                staging,
                new_cluster_buckets(survivor, cluster_id),
                Metadata(NodeID=local.id, ClusterID=cluster_id),
                MemberRecords((local,), (), ""),
                Position(member.applied_index + 1, member.term, ConfState(voters=[local.id])),
            )

    def _stage_separate_wal(self) -> None:
        """Copy the old segments, and record for `finish` where the new WAL belongs."""
        staged = self._staging / "member"
        make_directory(str(self._staging / "old-wal"))
        _copy_segments(Path(self._lock.lock_wal()), self._staging / "old-wal")
        os.rename(staged / "wal", self._staging / "new-wal")
        (self._staging / "wal-dir").symlink_to(self._wal)
        if (self._member / "wal").is_symlink():
            (staged / "wal").symlink_to((self._member / "wal").readlink())
        sync_directory(str(staged))
        sync_directory(str(self._staging))

    def finish(self) -> None:
        """Move the new files into place. Repeatable after an interruption. Raises OSError."""
        sync_directory(str(self._root))
        link = self._staging / "wal-dir"
        if link.is_symlink():
            wal = Path(self._lock.lock_wal(os.readlink(link)))
            self._lock.check()
            for old in (*wal.glob("*.wal"), *wal.glob("*.tmp")):
                old.unlink()
            _copy_segments(self._staging / "new-wal", wal)
        os.rename(self._staging / "member", self._member)
        sync_directory(str(self._root))
        shutil.rmtree(self._staging, ignore_errors=True)


@contextmanager
def locked_survivor(config: ServerConfig) -> Iterator[SurvivorDirectory]:
    """Lock the survivor's directories. Raises RecoveryRejected, DataDirError."""
    if not os.path.isdir(config.data_dir):
        raise _no_data(config)
    with DirectoryLock(config.data_dir, config.wal_dir) as lock:
        yield SurvivorDirectory(config, lock)


def _no_data(config: ServerConfig) -> RecoveryRejected:
    return RecoveryRejected(f"no member data in {config.data_dir}; check --data-dir")


def _copy_segments(source: Path, target: Path) -> None:
    """Durably copy all WAL segments, with their owner and permissions."""
    for segment in source.glob("*.wal"):
        copy = target / segment.name
        shutil.copy(segment, copy)
        copy_access(copy, segment.stat())
        with copy.open("rb") as file:
            os.fsync(file.fileno())
    sync_directory(str(target))
