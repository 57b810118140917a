"""Flips bits and zeroes pages in the database. Exits with 1 if any seed leads to wrong data."""

import argparse
import asyncio
import sys
from collections import Counter
from collections.abc import Callable
from contextlib import nullcontext
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory

from sim.bit_rot.bugs import BUGS
from sim.bit_rot.cluster import run_cluster
from sim.bit_rot.single import History

HISTORIES = 4


def run_single(seeds: range, bug: str | None, report: Callable[[int, str], None]) -> None:
    """Report each seed's outcome. With a seeded bug, stop at the first failure."""
    with TemporaryDirectory(prefix="bit-rot-") as scratch, BUGS[bug]() if bug else nullcontext():
        history = cache(partial(History, Path(scratch)))
        for seed in seeds:
            outcome = history(seed % HISTORIES).run(seed)
            report(seed, outcome)
            if bug and outcome.startswith("FAILED"):
                return


def main() -> int:
    """Run the campaign that the command line selects, and return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m sim.bit_rot", description=__doc__)
    parser.add_argument("--seeds", type=int, default=100, help="the number of seeds")
    parser.add_argument("--first-seed", type=int, default=1)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--cluster", action="store_true", help="check that three members heal")
    mode.add_argument("--bug", choices=BUGS, help="seed a bug, so that the campaign must fail")
    options = parser.parse_args()
    seeds = range(options.first_seed, options.first_seed + options.seeds)
    counts: Counter[str] = Counter()

    def report(seed: int, outcome: str) -> None:
        is_failure = outcome.startswith("FAILED")
        counts["FAILED" if is_failure else outcome] += 1
        if is_failure or options.cluster:
            print(f"--first-seed {seed} --seeds 1: {outcome}", flush=True)

    if options.cluster:
        asyncio.run(run_cluster(seeds, report))
    else:
        run_single(seeds, options.bug, report)
    for outcome, count in sorted(counts.items()):
        print(f"{count:6} {outcome}")
    return int("FAILED" in counts)


if __name__ == "__main__":
    sys.exit(main())
