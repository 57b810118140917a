"""Checks generated backup histories against a model. Exits with code 1 if one fails."""

import argparse
import sys
import time
from collections import Counter

from sim.backups.bugs import BUGS, REVEALED_BY
from sim.backups.checks import run_seed
from sim.backups.history import Violation
from sim.bugs.switch import applied


def main() -> int:
    """Run the campaign that the command line describes, and return the exit code."""
    parser = argparse.ArgumentParser("python -m sim.backups", description=__doc__)
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=500, help="the number of histories")
    parser.add_argument("--bugs", action="store_true", help="check that each seeded bug is found")
    options = parser.parse_args()
    seeds = range(options.first, options.first + options.seeds)
    if options.bugs:
        return int(sum(_finds(name, seeds) for name in BUGS) < len(BUGS))
    counts = Counter({"histories": len(seeds), "failures": 0})
    for seed in seeds:
        try:
            counts.update(run_seed(seed))
        except Violation as error:
            counts["failures"] += 1
            print(f"python -m sim.backups --first {seed} --seeds 1: {error}", flush=True)
        except Exception as error:
            error.add_note(f"python -m sim.backups --first {seed} --seeds 1")
            raise
    print(*(f"{count} {name}" for name, count in counts.items()), sep=", ", end=", ")
    print(f"{time.process_time():.0f} s of CPU time")
    return int(counts["failures"] > 0)


def _finds(name: str, seeds: range) -> bool:
    only = REVEALED_BY.get(name, "")
    with applied([BUGS[name]]):
        for seed in seeds:
            try:
                run_seed(seed, only)
            except Violation as error:
                failure = error
                break
        else:
            print(f"NOT FOUND: {name}")
            return False
    run_seed(seed, only)  # The history must pass without the bug.
    print(f"found with seed {seed}: {name}: {failure}", flush=True)
    return True


if __name__ == "__main__":
    sys.exit(main())
