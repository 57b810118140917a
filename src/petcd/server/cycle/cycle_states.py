"""The states of a member's Raft cycle, and the transitions between them.

    IDLE --request--> SCHEDULED --small batch--> GATHERING
     ^                 ^    |                       |
     |                 |    +------> RUNNING <------+
     +------end--------|---------------+ |
                       |                 | request
                       +--end-- RUNNING_AGAIN

A cycle can also start from IDLE, and every state can change to STOPPED. `cycle_trigger` performs
the transitions.
"""

from enum import IntEnum, auto
from typing import Final


class CycleState(IntEnum):
    """What the event loop is doing about the next Raft cycle."""

    IDLE = auto()
    """No event is waiting for a cycle."""
    SCHEDULED = auto()
    """A cycle starts in the next loop iteration."""
    GATHERING = auto()
    """The cycle waits for one more loop iteration, so that more proposals share its fsync."""
    RUNNING = auto()
    """A cycle is running."""
    RUNNING_AGAIN = auto()
    """A cycle is running, and another cycle has been requested."""
    STOPPED = auto()
    """No cycle will run again."""


IDLE: Final = CycleState.IDLE
SCHEDULED: Final = CycleState.SCHEDULED
GATHERING: Final = CycleState.GATHERING
RUNNING: Final = CycleState.RUNNING
RUNNING_AGAIN: Final = CycleState.RUNNING_AGAIN
STOPPED: Final = CycleState.STOPPED

TRANSITIONS: Final[dict[CycleState, set[CycleState]]] = {
    IDLE: {SCHEDULED, RUNNING, STOPPED},
    SCHEDULED: {GATHERING, RUNNING, STOPPED},
    GATHERING: {RUNNING, STOPPED},
    RUNNING: {IDLE, RUNNING_AGAIN, STOPPED},
    RUNNING_AGAIN: {SCHEDULED, STOPPED},
    STOPPED: set(),
}
