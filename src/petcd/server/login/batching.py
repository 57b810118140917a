"""Paces a burst of logins, so that other requests are barely delayed.

* Proposals: the first login is proposed immediately. Logins that follow within 20 ms are proposed
  as a batch, because one fsync per login would delay other writes.
* Responses: the scheduler sends them as background work, a few per event loop iteration.

This module only decides when to run the callbacks that it is given; the callbacks do the proposing
and responding.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

from petcd.base.scheduler import Scheduler
from petcd.server.process.loop_and_clocks import Loop

BATCH_INTERVAL_S: Final = 0.02
# The maximum number of login proposals in a batch. If more are waiting, the next batch follows
# after `BACKLOG_INTERVAL_S` instead of `BATCH_INTERVAL_S`.
BATCH_SIZE_MAX: Final = 32
BACKLOG_INTERVAL_S: Final = 0.005

Step = Callable[[], None]


class LoginBatcher:
    """Batches login proposals and paces the responses. Use it on the event loop thread only."""

    def __init__(self, loop: Loop, scheduler: Scheduler) -> None:
        self._loop = loop
        self._entries: deque[Step] = deque()
        self._is_batching = False
        self._responses: deque[Step] = deque()
        self._responding = scheduler.job("login response", self._respond)

    def batch_proposal(self, propose: Step) -> None:
        """Call `propose` immediately, or with the next batch if a batch was just proposed."""
        self._entries.append(propose)
        if not self._is_batching:
            self._propose()

    def pace_response(self, respond: Step) -> None:
        """Call `respond` in the next event loop iteration, or later during a burst."""
        self._responses.append(respond)
        self._responding.start()

    def _propose(self) -> None:
        entries = self._entries
        batch = [entries.popleft() for _ in range(min(len(entries), BATCH_SIZE_MAX))]
        self._is_batching = bool(batch)
        if batch:
            self._loop.call_later(
                BACKLOG_INTERVAL_S if entries else BATCH_INTERVAL_S, self._propose
            )
        for propose in batch:
            propose()

    def _respond(self) -> bool:
        self._responses.popleft()()
        return bool(self._responses)
