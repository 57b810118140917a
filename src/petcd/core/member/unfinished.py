"""The result of starting to apply a Raft entry that needs more than one step."""

from collections.abc import Generator


class Unfinished[OutcomeT]:
    """A partly applied entry. `steps` applies the rest, and returns the entry's outcome.

    Each step takes a few milliseconds. A rejection is returned as the outcome; any exception that
    `steps` raises is fatal. Until `steps` has returned, the member must not apply another entry,
    commit the backend or install a snapshot. The store serves reads at the previous revision.
    """

    __slots__ = ("steps",)

    def __init__(self, steps: Generator[None, None, OutcomeT]) -> None:
        self.steps = steps
