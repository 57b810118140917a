"""Checks that simulated clusters converge after faults. Exits with code 1 if one does not."""

import argparse
import gc
import sys
import time
from collections import Counter

from sim.bugs.switch import applied
from sim.check.invariants import Broken
from sim.convergence.bugs import BUGS
from sim.convergence.checks import Scenario

COMMAND = "python -m sim.convergence"
# A shorter time limit makes the seeded bugs cheaper. The run without the bug has the same limit.
BUG_CONVERGENCE_S = 40.0


def main() -> int:
    """Run the campaign that the command line describes, and return the exit code."""
    parser = argparse.ArgumentParser(COMMAND, description=__doc__)
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=200, help="the number of runs")
    parser.add_argument("--log", action="store_true", help="print the faults and the server logs")
    parser.add_argument("--bugs", action="store_true", help="check that each seeded bug is found")
    options = parser.parse_args()
    gc.freeze()  # spares the collector the imported modules
    gc.set_threshold(50_000)
    if options.bugs:
        return int(sum(_finds(name, options.seeds) for name in BUGS) < len(BUGS))
    counts = Counter({"runs": options.seeds, "failures": 0})
    for seed in range(options.first, options.first + options.seeds):
        scenario, repeat = Scenario(seed), f"{COMMAND} --first {seed} --seeds 1 --log"
        try:
            scenario.run()
        except Broken as error:
            counts["failures"] += 1
            print(f"{repeat}: {error}", flush=True)
        except Exception as error:
            error.add_note(repeat)
            raise
        finally:
            if options.log:
                print(*scenario.log_lines(), sep="\n")
        counts.update(scenario.state.counts)
    print(*(f"{count} {name}" for name, count in counts.items()), sep=", ", end=", ")
    print(f"{time.process_time():.0f} s of CPU time")
    return int(counts["failures"] > 0)


def _violation(seed: int) -> str:
    try:
        Scenario(seed).run(BUG_CONVERGENCE_S)
    except Broken as error:
        return str(error)
    return ""


def _finds(name: str, seeds: int) -> bool:
    """Whether some seed has the expected violation with the bug, and no violation without it."""
    bug = BUGS[name]
    for seed in range(bug.first_seed, bug.first_seed + seeds):
        with applied([bug.patch]):
            found = _violation(seed)
        if bug.violation in found and not _violation(seed):
            print(f"found with seed {seed}: {name}: {found}", flush=True)
            return True
    print(f"NOT FOUND: {name}")
    return False


if __name__ == "__main__":
    sys.exit(main())
