"""Keeps the reserves of the database and the WAL complete, and tells the state of the disks.

`petcd.storage.reserve` explains the reserves, and `petcd.server.space_alarm` what a full disk means
for the cluster. While the data grows, a disk also counts as full if it lacks a margin of at most
64 MiB or 5% of the disk. It stays full until the reserve and the margin fit again.
"""

from functools import partial
from typing import Final

from petcd.api.tasks import Tasks
from petcd.core.member import Member
from petcd.server.durability.committer import Committer
from petcd.server.durability.long_jobs import LongJobs
from petcd.server.observability.conditions import end_condition
from petcd.server.observability.log import LogLines
from petcd.storage.backend import Backend
from petcd.storage.disk_space import DiskState
from petcd.storage.reserve import MARGIN_PART, Reserve

# The reserves grow in steps of this part of their size, so most checks need no disk access.
GROWTH_PART: Final = 32
# The files are also looked at after this many checks, because an operator may have deleted them.
CHECKS_MAX = 20
# New data of this part of the working space causes a check, because new keys need more reserve.
BURST_PART: Final = 16
WARNING_INTERVAL_S: Final = 600.0
_FULL: Final = "this member's disk has no room for more data"
_ADVICE: Final = "enlarge the disk or its limit, or delete keys and compact; then defragment"
_SNAPSHOT_ADVICE: Final = "free enough disk space for a copy of the leader's database"


class Reserves:
    """The two reserves of one member. All methods run on the loop thread.

    Attributes:
        state: The state of the member's disks after the last Raft cycle. Any thread may read it.
    """

    def __init__(
        self,
        *,
        member: Member,
        backend: Backend,
        wal_reserve: Reserve,
        committer: Committer,
        jobs: LongJobs,
        tasks: Tasks,
        log: LogLines,
    ) -> None:
        self.state = DiskState.OK
        self._member = member
        self._backend = backend
        self._wal = wal_reserve
        self._committer = committer
        self._jobs = jobs
        self._tasks = tasks
        self._log = log
        self._is_keeping = False
        self._due_bytes = 0  # the size of the data that causes the next check
        self._checks = 0  # since the last allocation
        self._refused_index = 0  # of the last snapshot that did not fit
        self._warned, self._warned_s = DiskState.OK, 0.0

    def snapshot_refused(self, index: int) -> None:
        """Record that the leader's snapshot at `index` did not fit on the disk."""
        self._refused_index = index

    @property
    def _lacks_snapshot(self) -> bool:
        return self._member.committed_index < self._refused_index

    def _measure(self) -> DiskState:
        """The WAL cannot use the free pages of the database. It stays within the first half of its
        reserve by deleting old segments, and needs the second half for the writes during an alarm.
        """
        if self._committer.stall is not None or self._lacks_snapshot:
            return DiskState.STALLED
        is_wal_low = self._wal.is_short and 2 * self._wal.size_bytes < self._wal.wanted_bytes
        return DiskState.LOW if is_wal_low or self._backend.is_low() else DiskState.OK

    def check_after_burst(self, in_use_bytes: int) -> None:
        """Update `state`, and `check` if the data has grown fast. Call this after each cycle."""
        self.state = self._measure()
        if in_use_bytes > self._due_bytes and not self._is_keeping:
            self.check()

    def check(self) -> None:
        """Start allocating what the reserves lack. Space can return without any write."""
        self.state = self._measure()
        self._warn()
        in_use_bytes, working_bytes = self._backend.size_in_use(), self._backend.working_bytes()
        has_grown = in_use_bytes > self._due_bytes
        next_bytes = in_use_bytes + working_bytes // BURST_PART
        self._due_bytes = next_bytes if has_grown else min(self._due_bytes, next_bytes)
        keys, key_bytes = self._member.store.live_key_sizes()
        reserve = self._backend.reserve
        margin_bytes = working_bytes // MARGIN_PART if has_grown or reserve.is_short else 0
        size_bytes = self._backend.reserve_bytes(keys=keys, key_bytes=key_bytes)
        self._checks += 1
        is_due = margin_bytes > 0 or self._wal.is_short or self.state != DiskState.OK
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

    def _warn(self) -> None:
        state, now_s = self.state, self._tasks.now_s()
        if state == DiskState.OK:
            if self._warned != state:
                end_condition(self._log, _FULL)
            self._warned = state
        elif state > self._warned or now_s - self._warned_s >= WARNING_INTERVAL_S:
            self._warned, self._warned_s = state, now_s
            advice = _SNAPSHOT_ADVICE if self._lacks_snapshot else _ADVICE
            self._log.warn(_FULL, state=state.name, file_bytes=self._backend.size(), advice=advice)
