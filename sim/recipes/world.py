"""A cluster whose only clients are programs with recipes, which are paused now and then."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Protocol

from sim.client_io import SimClient
from sim.options import Options
from sim.world import World

TTL_S = 3
PLAYERS = 3
PAUSES_S = (1.0, 5.0)


class Scenario(Protocol):
    """What some programs do with a recipe, from its making on."""

    def end(self) -> None:
        """Everything is healed: wait for what must happen now. Raises Failed."""

    def seen(self) -> dict[str, int]:
        """How much of what happened."""


class RecipeWorld(World):
    """See the module. `players` are paused, the `observer` is not."""

    def __init__(self, options: Options) -> None:
        super().__init__(options._replace(members=3, features="none", clients=0, watchers=0))
        self.chance = Random(f"recipes {options.seed}")
        self.is_over = False
        """Whether the faults have ended; then nobody begins anything new."""
        self.is_closing = False
        """Whether clients are closed, perhaps in the middle of a call."""
        self.players = [SimClient(self, f"player {number}") for number in range(PLAYERS)]
        self.observer = SimClient(self, "observer")

    def until(self, duration_s: float, failure_message: str, done: Callable[[], bool]) -> None:
        """Let time pass until something is so. Raises Failed."""
        self._until(self.schedule.now_s + duration_s, failure_message, done)

    def pause_players(self) -> None:
        """One after the other, until the end."""
        if not self.is_over:
            self.chance.choice(self.players).io.process.pause(self.chance.choice(PAUSES_S))
            self.clients_process.call_later(self.chance.uniform(1, 3), self.pause_players)

    def revision(self) -> int:
        """One that the store has reached by now."""
        members = [slot.engine.member for slot in self.slots if slot.engine is not None]
        return max([member.store.revision for member in members], default=1 << 62)
