"""Applies the conditions of `testkit.conditions` to a simulated cluster.

Conditions add to the delays of faults, and end with the safety phase. An environment that was not
started schedules no event and changes nothing. The simulator has no TLS and no memory cap.
"""

from random import Random

from sim.calls import Connection
from sim.check.history import History
from sim.check.v2_records import ClockSet
from sim.cluster import Slot
from sim.loop import Process
from sim.network import Wires
from sim.options import Options
from testkit.conditions import ClientLink, Conditions

RECONNECT_CHANCE = 0.01  # before each request, without churn
IMPAIRED_ONE_IN = 3  # clients
INTERRUPT_CHANCE = 0.05  # that a link pauses or half-closes after a request
PAUSE_S_MAX = 5.0
# Simulated responses are tiny, so a slow link treats each as if it had this size.
RESPONSE_BYTES = 50_000


class Environment:
    """The conditions of one run. `slots` is the run's own list, which follows the membership."""

    def __init__(
        self, options: Options, process: Process, wires: Wires, slots: list[Slot], history: History
    ) -> None:
        self._options = options
        self._process = process
        self._wires = wires
        self._slots = slots
        self._history = history
        self._random = Random(f"environment {options.seed}")
        self._conditions: Conditions | None = None

    @property
    def reconnect_chance(self) -> float:
        """The probability that a client opens a new connection for its next request."""
        churn_per_s = 0 if self._conditions is None else self._conditions.connections_per_s
        return max(RECONNECT_CHANCE, churn_per_s / self._options.operations_per_s)

    def start(self, conditions: Conditions) -> None:
        """Apply `conditions`, and schedule their mid-run change."""
        self._set(conditions)
        change_s = self._options.duration_s * conditions.change_share
        self._process.call_later(change_s, self._change, conditions)

    def stop(self) -> None:
        """End all delays. A clock that has stepped stays as it is."""
        self._set(None)

    def prepare(self, slot: Slot) -> None:
        """Give a member's disk the current latency."""
        slot.disk.latency_s = 0.0 if self._conditions is None else self._conditions.sync_s

    def impair(self, client_number: int, connection: Connection) -> None:
        """Apply the state of a client's link, just after the client has sent a request."""
        conditions = self._conditions
        if conditions is None or client_number % IMPAIRED_ONE_IN:
            return
        if conditions.client_link is ClientLink.SLOW:
            connection.delay(RESPONSE_BYTES / conditions.slow_bytes_per_s)
        elif self._random.random() < INTERRUPT_CHANCE:
            if conditions.client_link is ClientLink.PAUSED:
                connection.delay(self._random.uniform(0, PAUSE_S_MAX))
            else:
                connection.half_close()

    def _set(self, conditions: Conditions | None) -> None:
        self._conditions = conditions
        self._wires.latency_s = 0.0 if conditions is None else conditions.round_trip_s / 2
        for slot in self._slots:
            self.prepare(slot)

    def _change(self, conditions: Conditions) -> None:
        self._wires.latency_s = conditions.later_round_trip_s / 2
        if conditions.clock_step_s:
            slot = self._random.choice(self._slots)
            slot.wall_offset_s += conditions.clock_step_s
            now_s = self._process.schedule.now_s
            self._history.clocks.append(ClockSet(slot.number, now_s, slot.wall_offset_s))
