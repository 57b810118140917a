"""Measures what a member needs of the disk that it shares with its backup."""

import os
from contextlib import suppress
from functools import cached_property

from petcd.server.backup.verifier import Verifier
from petcd.server.config.settings import ServerConfig
from petcd.storage.backend import Backend
from petcd.storage.disk_space import (
    NO_LIMIT,
    Claim,
    Disk,
    MemberUsage,
    file_sizes,
    measure,
    member_claim,
    wal_bytes,
)
from petcd.storage.holes import can_punch_holes
from petcd.storage.snapshots.store import ARRIVED_SUFFIX, STAGED
from petcd.storage.volumes import member_paths

_COPY_SUFFIXES = (ARRIVED_SUFFIX, STAGED, ".new", ".tmp")
# Btrfs subvolumes and ZFS datasets have their own device numbers, but share their free space. Two
# directories therefore also count as one disk once they have agreed on this many sizes in a row.
_AGREEMENTS: int = 3


class MemberClaim:
    """The `claim` of a member's `BackupSpace`. Runs on the backup's threads."""

    def __init__(
        self,
        directory: str,
        config: ServerConfig,
        backend: Backend,
        quota_bytes: int,
        verifier: Verifier | None,
    ) -> None:
        self._directory = directory
        self._snap, self._wal = member_paths(config.data_dir, config.wal_dir)
        self._wal_bytes = wal_bytes(config.max_wals)
        self._backend = backend
        self._verifier = verifier
        self._quota_bytes = quota_bytes
        self._agreed: dict[str, set[int]] = {}

    def __call__(self, disk: Disk, backup_bytes: int) -> Claim:
        """Return what a backup of `backup_bytes` must leave free on its `disk`. Blocks."""
        has_data, has_wal = self._is_shared(self._snap, disk), self._is_shared(self._wal, disk)
        if not (has_data or has_wal):
            return Claim()
        usage = self._database(disk) if has_data else MemberUsage()
        if has_wal:
            growth_bytes = self._wal_bytes - sum(file_sizes(self._wal).values())
            usage = usage._replace(wal_growth_bytes=max(0, growth_bytes))
        return member_claim(disk, usage, backup_bytes, has_holes=self._has_holes)

    @cached_property
    def _has_holes(self) -> bool:
        return can_punch_holes(self._snap)

    def _database(self, disk: Disk) -> MemberUsage:
        sizes, packed_bytes = file_sizes(self._snap), self._backend.size_packed()
        copied_bytes = sum(size for name, size in sizes.items() if name.endswith(_COPY_SUFFIXES))
        return MemberUsage(
            quota_bytes=self._quota_bytes if self._quota_bytes > 0 else packed_bytes,
            file_bytes=self._backend.size(),
            packed_bytes=packed_bytes,
            copied_bytes=copied_bytes + self._verification_bytes(disk),
        )

    def _verification_bytes(self, disk: Disk) -> int:
        """A verification borrows the space of the member's copy, so it costs no backup history."""
        scratch = self._verifier.scratch if self._verifier else ""
        if not scratch or not self._is_shared(os.path.dirname(scratch), disk):
            return 0
        return sum(sum(file_sizes(path).values()) for path, _, _ in os.walk(scratch))

    def _is_shared(self, path: str, disk: Disk) -> bool:
        with suppress(OSError):
            if os.stat(path).st_dev == os.stat(self._directory).st_dev:
                return True
        agreed = self._agreed.setdefault(path, set())
        if len(agreed) < _AGREEMENTS:
            if measure(path).free_bytes == disk.free_bytes != NO_LIMIT:
                agreed.add(disk.free_bytes)
            else:
                agreed.clear()
        return len(agreed) >= _AGREEMENTS
