"""The `cluster` suite: one run, and the saved regressions."""

import gc
import traceback
from pathlib import Path
from unittest.mock import patch

from petcd.core.raft import replica
from sim.bounds import with_bounds
from sim.faults import FAULTS, STAGED_FAULTS
from sim.features import features_of
from sim.options import Options
from sim.outcome import Outcome
from sim.setups import applied_setups
from sim.simulation import Simulation

# A failure shows the end of the traceback and the last faults.
TRACE_LINES = 12
NOTES = 6
KINDS = (*FAULTS, *STAGED_FAULTS)
# Without these bounds, the features would have no effect in a short run.
FEATURE_NEEDS = {
    "checkpoints": "lessor.CHECKPOINT_INTERVAL_S=tiny",
    "slow-watchers": "fragment_bytes=tiny",
    "small-steps": "steps.STEP_ROWS=tiny",
}


def _needs(options: Options) -> str:
    features = features_of(options)
    return ",".join(pin for name, pin in FEATURE_NEEDS.items() if features.has(name))


@with_bounds(_needs)
def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Simulate one cluster, and write its history if a path is given."""
    gc.collect()  # frees the previous run
    is_announced = int(not features_of(options).has("old-leaders"))
    with applied_setups(options), patch.object(replica, "KNOWS_TERM_PROP", is_announced):
        return _simulate(options, history_path)


def _simulate(options: Options, history_path: str) -> Outcome:
    sim = Simulation(options)
    failure, details = "", []
    gc.disable()  # a run creates few cycles, and looking for them takes a tenth of its time
    try:
        sim.run()
    except Exception as error:
        failure = f"{type(error).__name__}: {error}"
        trace = traceback.format_exc().splitlines()
        notes = [f"{note.time_s:.3f} {note.text}" for note in sim.history.notes[-NOTES:]]
        details = [*sim.states(), f"last events: {', '.join(notes)}", *trace[-TRACE_LINES:]]
    finally:
        gc.enable()
    if history_path:
        Path(history_path).write_text("\n".join(sim.history.lines()) + "\n", encoding="utf-8")
    check_result, nemesis = sim.check_result, sim.nemesis
    return Outcome(
        options,
        failure,
        details,
        f"{sim.features.text()}; {'no faults' if nemesis is None else nemesis.text()}",
        simulated_s=sim.schedule.now_s,
        answered=sim.answered,
        asked=len(sim.history.operations),
        revisions=0 if check_result is None else check_result.revisions,
        undecided=check_result is not None and check_result.undecided,
        faults={} if nemesis is None else nemesis.counts,
        digest=sim.digest(),
    )


def saved_regressions() -> list[Options]:
    """Return the runs that found a bug in the past."""
    text = (Path(__file__).parent / "regressions.txt").read_text(encoding="utf-8")
    lines = (line.partition("#")[0].split() for line in text.splitlines())
    return [Options.parse(words) for words in lines if words]
