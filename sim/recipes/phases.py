"""Runs several scenarios under faults, then heals the cluster and runs their final checks."""

from collections.abc import Callable
from logging import LogRecord
from random import Random

from petcd.client.logger import LOGGER
from sim.faults import Nemesis
from sim.options import Options
from sim.recipes.counting import Counting
from sim.recipes.elections import Elections
from sim.recipes.jobs import Bursts, Jobs
from sim.recipes.locks import Locks
from sim.recipes.services import Services
from sim.recipes.state import RecipeSimulation, Scenario
from sim.recipes.topics import FullTopics, Topics
from sim.simulation import LIVENESS_S, SETTLE_S

KINDS = "kill,pause,split,leader-isolated,links-cut"
ScenarioSet = tuple[Callable[[RecipeSimulation], Scenario], ...]
SCENARIO_SETS: tuple[ScenarioSet, ScenarioSet] = (
    (Elections, Topics, FullTopics, Services),
    (Locks, Jobs, Bursts, Counting),
)
"""The scenarios for even and for odd seeds. Running all of them at once would be slow."""


def run_scenarios(seed: int, duration_s: float) -> dict[str, int]:
    """Run one seed and return its statistics. Raises Failed on a violation."""
    sim = RecipeSimulation(Options(seed=seed, duration_s=duration_s, kinds=KINDS))
    LOGGER.addFilter(_is_unexpected)
    try:
        return _run_phases(sim, SCENARIO_SETS[seed % len(SCENARIO_SETS)])
    finally:
        LOGGER.removeFilter(_is_unexpected)


def _is_unexpected(record: LogRecord) -> bool:
    """The groups of the topic with `max_messages` are meant to skip messages."""
    return "'trimmed/groups/" not in record.getMessage()


def _run_phases(sim: RecipeSimulation, scenario_set: ScenarioSet) -> dict[str, int]:
    sim._start()
    nemesis = Nemesis(sim, Random(f"faults {sim.options.seed}"))
    scenarios = [begin(sim) for begin in scenario_set]
    sim.pause_workers()
    sim.schedule.run(sim.options.duration_s)
    nemesis.heal()
    sim.is_over = True
    for slot in sim.slots:
        if slot.run is None:
            slot.start()
    sim.until(LIVENESS_S, "no leader after healing", sim._has_leader)
    sim.schedule.run(sim.schedule.now_s + SETTLE_S)
    for scenario in scenarios:
        scenario.end()
    sim.is_closing = True
    all_clients = [*sim.workers, sim.observer]
    for client in all_clients:
        client.io.spawn(client.close)
    sim.until(
        LIVENESS_S, "clients do not shut down", lambda: not any(x.io.tasks for x in all_clients)
    )
    return {what: count for scenario in scenarios for what, count in scenario.seen().items()}
