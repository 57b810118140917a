"""Paces a burst of logins, so that other requests are barely delayed.

* Proposals: the first login is proposed immediately. Logins that follow within 20 ms are proposed
  together, because one fsync per login would delay other writes.
* Responses: each event loop iteration sends responses for at most 0.1 ms, and then lets the loop
  poll its sockets.

This module only schedules callbacks, and knows nothing about logins.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

from petcd.server.loop_and_clocks import Loop
from petcd.server.sliced_work import SlicedWork

GATHERED_S: Final = 0.02
# The maximum batch size. Remaining proposals follow after a shorter pause.
TOGETHER_MAX: Final = 32
CROWDED_S: Final = 0.005
ANSWERING_S: Final = 0.0001

Step = Callable[[], None]


class Crowds:
    """Batches login proposals and paces the responses. Use it on the event loop thread only."""

    def __init__(self, loop: Loop, stopwatch_s: Callable[[], float]) -> None:
        self._loop = loop
        self._stopwatch_s = stopwatch_s
        self._entries: deque[Step] = deque()
        self._is_gathering = False
        self._answers: deque[Step] = deque()
        self._answering = SlicedWork(loop, self._answer)

    def gather(self, propose: Step) -> None:
        """Call `propose` immediately, or with the next batch if a batch was just proposed."""
        self._entries.append(propose)
        if not self._is_gathering:
            self._propose()

    def spread(self, answer: Step) -> None:
        """Call `answer` in the next event loop iteration, or later during a burst."""
        self._answers.append(answer)
        self._answering.start()

    def _propose(self) -> None:
        entries = self._entries
        together = [entries.popleft() for _ in range(min(len(entries), TOGETHER_MAX))]
        self._is_gathering = bool(together)
        if together:
            self._loop.call_later(CROWDED_S if entries else GATHERED_S, self._propose)
        for propose in together:
            propose()

    def _answer(self) -> bool:
        answers = self._answers
        until_s = self._stopwatch_s() + ANSWERING_S
        while answers:
            answers.popleft()()
            if self._stopwatch_s() >= until_s:
                break
        return bool(answers)
