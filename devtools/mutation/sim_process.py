"""Runs in the workspace: executes runs of `./dev sim ci`, and prints a JSON line for each.

The arguments are the changed modules, the number of jobs, and then the positions of the runs
in `all_runs()`.
"""

import json
import sys
from importlib import import_module

from sim.campaign import Run, ci_runs, execute, map_unordered, prepare_process
from sim.suites import SUITES

MARKER = "outcome: "


def all_runs() -> list[Run]:
    return ci_runs(list(SUITES))


def main(modules: list[str], jobs: int, *positions: int) -> None:
    runs = all_runs()
    selected = [runs[position] for position in positions]
    suites = sorted({run.suite for run in selected})
    prepare_process(suites)
    for module in modules:  # inside a run, a failing import would count as a violation
        import_module(module)
    for line in map_unordered(report, positions, jobs, suites):
        print(f"\n{MARKER}{line}", flush=True)


def report(position: int) -> str:
    outcome = execute(all_runs()[position])
    return json.dumps([position, outcome.failure, outcome.cpu_s])


if __name__ == "__main__":
    main(sys.argv[1].split(), *map(int, sys.argv[2:]))
