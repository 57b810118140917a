"""Busy polling for a client that sends its next request immediately.

If a client sends one request at a time, the member normally sleeps between requests. The CPU halts,
and waking it is expensive: 30 to 60 us on a virtual machine, out of 350 us for a put. After
responding to an unbatched request (one that was not processed in a batch with many others), the
loop therefore polls its sockets without sleeping, for about as long as a fast client needs to send
its next request.

    response written -> data within `QUICK_S`?  yes: poll after the next `POLL_BUDGET` responses
                                                no:  the budget decreases by one

While the member is not polling, the time from a response to the next request includes waking both
the client and the member. On a busy host that time exceeds `QUICK_S` even for a fast client, so
polling would never restart. The member therefore tries polling again once `TRY_AFTER` requests have
arrived within `SOON_S` of the previous response.

The kernel's `SO_BUSY_POLL` busy-polls network cards for the same reason, and its `haltpoll` driver
busy-polls on idle virtual CPUs. An idle member does not poll, and neither does a member whose
client pauses between requests.

A member never polls if it has fewer than two CPUs, whether on the machine or by container quota:
polling would consume CPU time that the next requests need. A member of a multi-member cluster does
not poll either, because its responses wait for its peers.
"""

import asyncio
from collections.abc import Callable
from typing import Final

# A request that arrives within this many seconds of the previous response turns on polling. A
# client on the same host sends its next request 40 to 100 us after a response, or later if the
# client's CPU has been idle for a long time.
QUICK_S: Final = 0.0002
POLL_S: Final = 0.0005
POLL_BUDGET: Final = 3
SOON_S: Final = 0.001
# The member tries polling again after this many requests that each arrived later than `QUICK_S`,
# but sooner than `SOON_S`, after the previous response.
TRY_AFTER: Final = 30


class BusyPolling:
    """Decides when to busy-poll. While polling, it keeps the event loop from sleeping. Runs on the
    event loop's thread.

    The `alone` callback returns whether this member can respond to clients without waiting for
    other members.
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
        self._answered_s = 0.0  # time of the last unbatched response; reset when data arrives
        self._polls_left = 0  # how many more responses are followed by polling
        self._came_soon = 0  # requests within `SOON_S` since `_polls_left` reached 0
        self._polling = False

    def answered(self) -> None:
        """Record that the response to an unbatched request was just written."""
        self._answered_s = self._stopwatch_s()
        if self._polls_left and not self._polling and self._alone():
            self._polling = True
            self._loop.call_soon(self._poll)

    def received(self) -> None:
        """Record that data arrived on a socket."""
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
        """Keep a callback pending, so that the next loop iteration does not sleep."""
        if self._answered_s and self._stopwatch_s() - self._answered_s < POLL_S:
            self._loop.call_soon(self._poll)
        else:
            self._polling = False


def has_spare_cpu(processors: float) -> bool:
    """Whether there are enough CPUs to poll without slowing down the client."""
    return processors >= 2
