"""Runs several scenarios under faults, then heals the cluster and runs their final checks."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from sim.faults import Nemesis
from sim.options import Options
from sim.recipes.counting import Counting
from sim.recipes.elections import Elections
from sim.recipes.jobs import Jobs
from sim.recipes.locks import Locks
from sim.recipes.services import Services
from sim.recipes.topics import Topics
from sim.recipes.world import RecipeWorld, Scenario
from sim.world import CALM_S, LIVENESS_S

KINDS = "kill,pause,split,leader-isolated,links-cut"
Play = tuple[Callable[[RecipeWorld], Scenario], ...]
PLAYS: tuple[Play, Play] = ((Elections, Topics, Services), (Locks, Jobs, Counting))
"""The scenarios for even and for odd seeds. Running all of them at once would be slow."""


def played(seed: int, duration_s: float) -> dict[str, int]:
    """Run one seed and return its statistics. Raises Failed on a violation."""
    world = RecipeWorld(Options(seed=seed, duration_s=duration_s, kinds=KINDS))
    return _play(world, PLAYS[seed % len(PLAYS)])


def _play(world: RecipeWorld, play: Play) -> dict[str, int]:
    world._start()
    nemesis = Nemesis(world, Random(f"faults {world.options.seed}"))
    scenarios = [begin(world) for begin in play]
    world.pause_players()
    world.schedule.run(world.options.duration_s)
    nemesis.heal()
    world.is_over = True
    for slot in world.slots:
        if slot.run is None:
            slot.start()
    world.until(LIVENESS_S, "no leader after healing", world._has_leader)
    world.schedule.run(world.schedule.now_s + CALM_S)
    for scenario in scenarios:
        scenario.end()
    world.is_closing = True
    everybody = [*world.players, world.observer]
    for client in everybody:
        client.io.spawn(client.close)
    world.until(
        LIVENESS_S, "clients do not shut down", lambda: not any(x.io.tasks for x in everybody)
    )
    return {what: count for scenario in scenarios for what, count in scenario.seen().items()}
