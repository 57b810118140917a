"""The `convergence` suite."""

from pathlib import Path

from sim.convergence.checks import Scenario
from sim.options import Options
from sim.outcome import Outcome


def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Run one scenario, and write its faults and server logs if a path is given."""
    scenario = Scenario(options.seed)
    try:
        scenario.run()
    finally:
        if history_path:
            Path(history_path).write_text("\n".join(scenario.log_lines()) + "\n", encoding="utf-8")
    schedule, counts = scenario.state.schedule, scenario.state.counts
    return Outcome(options, simulated_s=schedule.now_s, digest=schedule.digest, counts=counts)
