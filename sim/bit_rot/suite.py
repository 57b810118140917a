"""The `bit-rot` suite."""

import atexit
import shutil
from functools import cache
from pathlib import Path
from tempfile import mkdtemp

from sim.bit_rot.single import History
from sim.options import Options
from sim.outcome import Outcome

HISTORIES = 4


def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Corrupt a copy of a data directory, and compare all reads with the intact directory."""
    return outcome_of(options, _history(options.seed % HISTORIES).run(options.seed))


def outcome_of(options: Options, result: str) -> Outcome:
    """Convert the one-line result of a run."""
    if result.startswith("FAILED"):
        return Outcome(options, result)
    return Outcome(options, counts={result: 1})


@cache
def _history(number: int) -> History:
    scratch = Path(mkdtemp(prefix="bit-rot-"))
    atexit.register(shutil.rmtree, scratch)
    return History(scratch, number)
