"""What a running member does when the alarm CORRUPT is raised about it: it ends, if that is true.

    alarm applied --> compared with the others --> most agree, and differ from us --> the end

So it serves nothing false any more, and the next start repairs its database (`start.repair`). The
alarm alone does not count: `--corrupt-check-time` takes the leader's data for right, and where the
leader is the damaged one, all others are blamed. A repaired member that most others agree with
takes the alarm back, so that the cluster can write again. While too few members can be compared,
it asks again.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from petcd.mvcc.errors import MvccError
from petcd.server.committer import Committer
from petcd.server.corruption_check import CorruptionCheck, Host, clear_corrupt_alarm
from petcd.server.log import LogLines
from petcd.server.start.opening import DataUnusable
from petcd.server.start.repair import is_blamed
from petcd.storage.errors import BackendDamaged, StorageError

# Between two comparisons, each of which reads the whole history: twice as long every time.
PAUSE_S: Final = 1.0
PAUSE_S_MAX: Final = 60.0


class CorruptAlarmHandler:
    """Looks after each turn, which costs a comparison of two numbers. To be made once the member
    has caught up with the log: then it has seen every alarm about the data that was repaired."""

    def __init__(
        self,
        *,
        host: Host,
        check: CorruptionCheck,
        committer: Committer,
        die: Callable[[BaseException], None],
        log: LogLines,
        is_repaired: bool,
    ) -> None:
        self._host = host
        self._member = host.member
        self._check = check
        self._committer = committer
        self._die = die
        self._log = log
        self._takes_back = is_repaired and is_blamed(host.member)
        self._seen_changes = -1  # the alarm may have been raised while this member was away
        self._task: asyncio.Task[None] | None = None

    def look(self) -> None:
        """A turn has ended."""
        changes = self._member.alarms.changes
        if changes != self._seen_changes:
            self._seen_changes = changes
            if self._task is None and is_blamed(self._member):
                self._task = asyncio.get_running_loop().create_task(self._settle())

    def stop(self) -> None:
        """The member ends anyway."""
        if self._task is not None:
            self._task.cancel()

    async def _settle(self) -> None:
        """Compare until it is known whether the alarm is true, or it is gone."""
        pause_s = PAUSE_S
        while is_blamed(self._member):
            is_sound = await self._is_sound()
            if is_sound is False:
                self._end()
                break
            if is_sound and not self._takes_back:
                break  # who raised it is damaged, and not this member
            if is_sound:
                clear_corrupt_alarm(self._host, self._member.id)
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, PAUSE_S_MAX)
        else:
            self._takes_back = False
        self._task = None

    async def _is_sound(self) -> bool | None:
        try:
            return await self._check.is_sound()
        except (MvccError, StorageError) as error:
            self._log.warn("failed hash check", error=repr(error))
            return False if isinstance(error, BackendDamaged) else None

    def _end(self) -> None:
        why = "the database is damaged: most members have other data; the next start repairs it"
        # The alarm has to be in the database then.
        self._committer.when_synced(lambda: self._die(DataUnusable(why)))
