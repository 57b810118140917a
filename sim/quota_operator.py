"""A simulated operator who frees space and clears the NOSPACE alarm.

    poll ---> alarm active? ---> compact, disarm ---> poll again
                                 occasionally in the wrong order, so that the alarm returns

The operator is an ordinary client: it uses any member, and its requests are recorded. It keeps
running after faults have stopped, when `has_space` must become true. In that phase it may leave the
alarm to the members, which clear it once they have space again.
"""

from random import Random
from typing import Any

from sim.check import history as h
from sim.state import SimulationState
from sim.workload import Client

PAUSE_S = 0.7
# The probability that a poll is followed by a compaction even without an alarm.
COMPACT_CHANCE = 0.01


class QuotaOperator(Client):
    """A client that polls for NOSPACE alarms, compacts, and disarms them."""

    def __init__(self, sim: SimulationState, number: int, random: Random) -> None:
        self.has_space = False
        self._compact_chance = COMPACT_CHANCE
        self._disarms = True
        self._plan: list[Any] = []
        super().__init__(sim, number, PAUSE_S, random)

    def begin_liveness_phase(self) -> None:
        """Compact after every poll from now on, to stay below the quota."""
        self._compact_chance = 1.0
        self._disarms = self.random.random() < 0.5

    def _next_request(self) -> Any:
        if not self._plan:
            self._plan = [h.Alarms()]
            if self.known_revision > 1 and self.random.random() < self._compact_chance:
                self._plan.append(h.Compact(self.known_revision))
        return self._plan.pop(0)

    def _learn(self, request: Any, response: Any, revision: int) -> None:
        super()._learn(request, response, revision)
        if type(request) is not h.Alarms:
            return
        self.has_space = not response.members
        if response.members:
            disarm = [h.Disarm(member) for member in response.members if self._disarms]
            self._plan = [h.Compact(revision), *disarm]
            if self.random.random() < 0.2:
                self._plan = [*disarm, h.Compact(revision)]
