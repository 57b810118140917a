"""The `backups` suite."""

from sim.backups import checks, history
from sim.options import Options
from sim.outcome import Outcome

KINDS = (*history.FAULTS, "restart", "replace", "idle", "compact")


def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Generate one backup history, and compare its restores with the model."""
    return Outcome(options, counts=checks.run_seed(options.seed, options.kinds))
