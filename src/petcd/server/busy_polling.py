"""Staying awake for a client that asks again at once.

A client that waits for each answer before it asks the next leaves the member asleep in between: the
processor halts, and waking it costs more than the request (30 to 60 us on a virtual machine, of a
put's 350). So after a lone answer the loop looks at its sockets without sleeping, for as long as
such a client would take.

    answer written -> bytes within `QUICK_S`?  yes: poll after the next `POLL_BUDGET` lone answers
                                               no:  one of them is used up

While both sides sleep, the time until the next request includes two awakenings, and on a busy host
a quick client looks slow for good. So one that asks again within `SOON_S` is tried now and then.

This is what the kernel's `SO_BUSY_POLL` does for network cards, and `haltpoll` for a guest's
processors. An idle member stays idle, and a client that pauses between its requests costs nothing.
A member that shares its machine's only processor with the client never polls, nor does one in a
container that may use less than two: it would spend what its next requests need. A member of a
larger cluster does not either: it waits for others.
"""

import asyncio
from collections.abc import Callable
from typing import Final

# A local client's turnaround is 40 to 100 us; more when its processor has slept for long.
QUICK_S: Final = 0.0002
POLL_S: Final = 0.0005
POLL_BUDGET: Final = 3
SOON_S: Final = 0.001
# So many requests that come soon, but not quickly, earn another try.
TRY_AFTER: Final = 30


class BusyPolling:
    """Decides when the loop polls, and keeps it from sleeping then. Belongs to the loop's thread.

    `alone` says whether the member's answers depend on nobody else.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        stopwatch_s: Callable[[], float],
        alone: Callable[[], bool],
    ) -> None:
        self._loop = loop
        self._stopwatch_s = stopwatch_s
        self._alone = alone
        self._answered_s = 0.0  # when the last lone answer was written; 0: bytes came since
        self._polls_left = 0  # answers that are still followed by a poll
        self._came_soon = 0  # requests since there is none
        self._polling = False

    def answered(self) -> None:
        """A lone request's answer was written just now."""
        self._answered_s = self._stopwatch_s()
        if self._polls_left and not self._polling and self._alone():
            self._polling = True
            self._loop.call_soon(self._poll)

    def received(self) -> None:
        """A socket brought bytes."""
        if not self._answered_s:
            return
        pause_s, self._answered_s = self._stopwatch_s() - self._answered_s, 0.0
        if pause_s < QUICK_S or self._came_soon >= TRY_AFTER:
            self._polls_left, self._came_soon = POLL_BUDGET, 0
        elif self._polls_left:
            self._polls_left -= 1
        elif pause_s < SOON_S:
            self._came_soon += 1

    def _poll(self) -> None:
        """One round of the loop: its next look at the sockets does not sleep."""
        if self._answered_s and self._stopwatch_s() - self._answered_s < POLL_S:
            self._loop.call_soon(self._poll)
        else:
            self._polling = False


def has_spare_cpu(processors: float) -> bool:
    """Whether polling takes the processor from nobody who must work meanwhile."""
    return processors >= 2
