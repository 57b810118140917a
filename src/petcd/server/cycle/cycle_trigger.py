"""Decides when the next Raft cycle runs. `cycle_states` has the state diagram.

Invariants: cycles never nest, and every request is followed by a cycle that starts after the
request, unless the member stops first.
"""

from collections.abc import Callable

from petcd.server.cycle.cycle_states import (
    GATHERING,
    IDLE,
    RUNNING,
    RUNNING_AGAIN,
    SCHEDULED,
    STOPPED,
    TRANSITIONS,
    CycleState,
)
from petcd.server.process.loop_and_clocks import Loop


class CycleTrigger:
    """Turns any number of requests for a Raft cycle into one cycle per loop iteration."""

    def __init__(
        self, loop: Loop, run_cycle: Callable[[], None], should_gather: Callable[[], bool]
    ) -> None:
        """`should_gather` returns whether a due cycle waits for one more loop iteration."""
        self.state: CycleState = IDLE
        self._loop = loop
        self._run_cycle = run_cycle
        self._should_gather = should_gather
        # Counts the cycles. A scheduled callback is obsolete if a cycle has started since.
        self._started = 0

    @property
    def is_stopped(self) -> bool:
        """Whether `stop` has been called."""
        return self.state is STOPPED

    def request(self) -> None:
        """Make sure that another cycle runs soon. The cycle never runs inside this call."""
        state = self.state
        if state is IDLE:
            self._schedule(SCHEDULED)
        elif state is RUNNING:
            self._enter(RUNNING_AGAIN)

    def run_now(self) -> None:
        """Run a cycle inside this call, in place of any scheduled cycle."""
        if self.is_stopped:
            return
        self._enter(RUNNING)
        self._started += 1
        self._run_cycle()
        if self.state is RUNNING:
            self._enter(IDLE)
        elif self.state is RUNNING_AGAIN:
            self._schedule(SCHEDULED)

    def stop(self) -> None:
        """Run no further cycle. Idempotent."""
        if not self.is_stopped:
            self._enter(STOPPED)

    def _schedule(self, state: CycleState) -> None:
        self._enter(state)
        self._loop.call_soon(self._due, self._started)

    def _due(self, started: int) -> None:
        if started != self._started:
            return
        if self.state is SCHEDULED and self._should_gather():
            self._schedule(GATHERING)
        else:
            self.run_now()

    def _enter(self, state: CycleState) -> None:
        assert state in TRANSITIONS[self.state], (self.state, state)
        self.state = state
