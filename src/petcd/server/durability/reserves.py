"""Keeps the reserves of the database and the WAL complete, and tells when the disk is full.

`petcd.storage.reserve` explains the reserves, and `petcd.server.space_quota` what a full disk means
for the cluster. While the data grows, a disk also counts as full if it lacks a margin of at most
64 MiB or 5% of the disk. It stays full until the reserve and the margin fit again.
"""

from functools import partial
from typing import Final

from petcd.api.tasks import Tasks
from petcd.core.mvcc.store import Store
from petcd.server.durability.committer import Committer
from petcd.server.durability.long_jobs import LongJobs
from petcd.storage.backend import Backend
from petcd.storage.reserve import Reserve

FULL: Final = 1  # The disk quota that no data fits. In a member's report, 0 means "unknown".
# The reserves grow in steps of this part of their size, so most checks need no disk access.
GROWTH_PART: Final = 32
# The files are also looked at after this many checks, because an operator may have deleted them.
CHECKS_MAX = 20
# New data of this part of the working space causes a check, because new keys need more reserve.
BURST_PART: Final = 16
# That check also asks the disk for a margin of this part, so that a growing database usually stops
# before a write fails. On a copy-on-write file system without a free block, LMDB's next write to
# its mapped lock file would kill the process.
MARGIN_PART: Final = 2


class Reserves:
    """The two reserves of one member. All methods run on the loop thread."""

    def __init__(
        self,
        *,
        store: Store,
        backend: Backend,
        wal_reserve: Reserve,
        committer: Committer,
        jobs: LongJobs,
        tasks: Tasks,
    ) -> None:
        self._store = store
        self._backend = backend
        self._wal = wal_reserve
        self._committer = committer
        self._jobs = jobs
        self._tasks = tasks
        self._is_keeping = False
        self._due_bytes = 0  # the size of the data that causes the next check
        self._checks = 0  # since the last allocation

    def disk_quota(self) -> int:
        """Return the size of the data at which this member's disks are full.

        The WAL cannot use the free pages of the database. It stays within the first half of its
        reserve by deleting old segments, and needs the second half for the writes during an alarm.
        """
        wal = self._wal
        is_wal_full = wal.is_short and 2 * wal.size_bytes < wal.wanted_bytes
        if is_wal_full or self._committer.stall is not None:
            return FULL
        return self._backend.disk_quota()

    def check_after_burst(self, in_use_bytes: int) -> None:
        """Call `check` if the data has grown fast. Call this after each cycle."""
        if in_use_bytes > self._due_bytes and not self._is_keeping:
            self.check()

    def check(self, *, is_quota_lowered: bool = False) -> None:
        """Start allocating what the reserves lack. Space can return without any write."""
        in_use_bytes, working_bytes = self._backend.size_in_use(), self._backend.working_bytes()
        has_grown = in_use_bytes > self._due_bytes
        next_bytes = in_use_bytes + working_bytes // BURST_PART
        self._due_bytes = next_bytes if has_grown else min(self._due_bytes, next_bytes)
        keys, key_bytes = self._store.live_key_sizes()
        reserve = self._backend.reserve
        margin_bytes = working_bytes // MARGIN_PART if has_grown or reserve.is_short else 0
        size_bytes = self._backend.reserve_bytes(keys=keys, key_bytes=key_bytes)
        self._checks += 1
        is_due = margin_bytes > 0 or self._wal.is_short or is_quota_lowered
        is_due = is_due or self._checks >= CHECKS_MAX
        is_due = is_due or not reserve.wanted_bytes or reserve.size_bytes < reserve.wanted_bytes
        is_due = is_due or abs(size_bytes - reserve.wanted_bytes) > size_bytes // GROWTH_PART
        if size_bytes and is_due and not self._is_keeping:
            self._tasks.start(self._keep(size_bytes, margin_bytes))

    async def _keep(self, size_bytes: int, margin_bytes: int) -> None:
        self._is_keeping, self._checks = True, 0
        await self._jobs.run(partial(self._wal.keep, self._backend.working_bytes() // 2))
        await self._jobs.run(partial(self._backend.keep_reserve, size_bytes, margin_bytes))
        self._is_keeping = False
