"""Paces a burst of logins, so that other requests are barely delayed.

* Proposals: the first login is proposed immediately. Logins that follow within 20 ms are proposed
  as a batch, because one fsync per login would delay other writes.
* Responses: each event loop iteration sends responses for at most 0.1 ms, and then lets the loop
  poll its sockets.

This module only decides when to run the callbacks that it is given; the callbacks do the proposing
and responding.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

from petcd.server.loop_and_clocks import Loop
from petcd.server.sliced_work import SlicedWork

BATCH_INTERVAL_S: Final = 0.02
# The maximum number of login proposals in a batch. If more are waiting, the next batch follows
# after `BACKLOG_INTERVAL_S` instead of `BATCH_INTERVAL_S`.
BATCH_SIZE_MAX: Final = 32
BACKLOG_INTERVAL_S: Final = 0.005
RESPONSE_SLICE_S: Final = 0.0001

Step = Callable[[], None]


class LoginBatcher:
    """Batches login proposals and paces the responses. Use it on the event loop thread only."""

    def __init__(self, loop: Loop, stopwatch_s: Callable[[], float]) -> None:
        self._loop = loop
        self._stopwatch_s = stopwatch_s
        self._entries: deque[Step] = deque()
        self._is_batching = False
        self._responses: deque[Step] = deque()
        self._responding = SlicedWork(loop, self._respond)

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
        responses = self._responses
        until_s = self._stopwatch_s() + RESPONSE_SLICE_S
        while responses:
            responses.popleft()()
            if self._stopwatch_s() >= until_s:
                break
        return bool(responses)
