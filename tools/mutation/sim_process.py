"""Runs in the workspace: executes runs of `./dev sim ci`, and prints a JSON line for each.

The arguments are the number of jobs, and then the positions of the runs in `all_runs()`.
"""

import json
import sys

from sim.campaign import Run, ci_runs, execute, map_unordered, prepare_process
from sim.suites import SUITES

MARKER = "outcome: "


def all_runs() -> list[Run]:
    return ci_runs(list(SUITES))


def main(jobs: int, *positions: int) -> None:
    runs = all_runs()
    selected = [runs[position] for position in positions]
    suites = sorted({run.suite for run in selected})
    prepare_process(suites)
    for line in map_unordered(report, positions, jobs, suites):
        print(f"\n{MARKER}{line}", flush=True)


def report(position: int) -> str:
    outcome = execute(all_runs()[position])
    return json.dumps([position, outcome.failure, outcome.cpu_s])


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
