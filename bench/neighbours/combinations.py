"""Draws the conditions, the neighbours and the clients' member from a seed."""

from random import Random
from typing import NamedTuple

from testkit.conditions import Conditions, draw_conditions

# go_neighbours/neighbours.go implements these.
NEIGHBOURS = (
    *("batch-writer", "cleanup", "put-flood", "large-put-flood", "page-flood"),
    *("large-readers", "many-reads", "watchers", "uploaders"),
)
NEIGHBOURS_MAX = 3


class Combination(NamedTuple):
    """What one seed runs. All clients connect to the same member."""

    conditions: Conditions
    neighbours: list[str]
    is_at_leader: bool

    def text(self) -> str:
        """Describe the combination in one line."""
        member = "the leader" if self.is_at_leader else "a follower"
        return f"{' + '.join(self.neighbours)} at {member}; {self.conditions.text()}"


def draw_combination(seed: int) -> Combination:
    """Return the combination of `seed`."""
    random = Random(f"neighbours {seed}")
    neighbours = random.sample(NEIGHBOURS, random.randint(1, NEIGHBOURS_MAX))
    return Combination(draw_conditions(seed), sorted(neighbours), random.random() < 0.5)
