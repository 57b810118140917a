"""Compares a member's file systems with the space plan, for its log, doctor and `petcd install`."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from petcd.base.go_text.units import format_size
from petcd.core.member.quota import Quota
from petcd.server.config.settings import ServerConfig
from petcd.storage.disk_space import BACKUP, DATA, WAL, measure, planned_bytes
from petcd.storage.holes import can_punch_holes
from petcd.storage.volumes import member_paths

TOO_SMALL = "a disk is too small for a full space quota"
ADVICE = "enlarge the disk, or lower --quota-backend-bytes on all members"


class DiskSizes:
    """The file systems of one member's directories."""

    def __init__(self, config: ServerConfig) -> None:
        snap, wal = member_paths(config.data_dir, config.wal_dir)
        self._paths = {DATA: snap, WAL: wal}
        if config.backup is not None:
            self._paths[BACKUP] = config.backup.directory
        self._quota_bytes = Quota(config.quota_backend_bytes).bytes_max
        self._wal_segments = config.max_wals
        self._has_holes: dict[int, bool] = {}  # by device

    def shortfalls(self) -> Iterator[str]:
        """Describe each file system that is smaller than the plan. Blocks."""
        devices: dict[int, dict[str, str]] = {}
        for use, path in self._paths.items():
            with suppress(OSError):
                existing = _nearest_existing(path)
                devices.setdefault(os.stat(existing).st_dev, {})[use] = existing
        for device, uses in devices.items():
            if DATA in uses and device not in self._has_holes:
                self._has_holes[device] = can_punch_holes(uses[DATA])
            size_bytes = measure(next(iter(uses.values()))).total_bytes
            needed_bytes = planned_bytes(
                uses,
                self._quota_bytes,
                wal_segments=self._wal_segments,
                has_holes=self._has_holes.get(device, True),
            )
            if size_bytes < needed_bytes:
                has, needs = format_size(size_bytes), format_size(_round_up(needed_bytes))
                yield f"the {' and '.join(uses)} disk has {has}, but needs {needs}"


def _round_up(size_bytes: int) -> int:
    """Round up to the last digit that `format_size` prints, so that the printed size suffices."""
    digits = len(str(size_bytes))
    step_bytes: int = 10 ** max(0, digits - (2 if digits % 3 else 3))
    return -(-size_bytes // step_bytes) * step_bytes


def _nearest_existing(path: str) -> str:
    absolute = Path(path).absolute()
    return str(next(each for each in (absolute, *absolute.parents) if each.exists()))
