"""The `recipes` suite."""

from sim.bounds import with_bounds
from sim.options import Options
from sim.outcome import Outcome
from sim.recipes.phases import run_scenarios


@with_bounds()
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Run the seed's recipes under faults."""
    return Outcome(options, counts=run_scenarios(options.seed, options.duration_s))
