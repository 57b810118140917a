"""Finds runs of `./dev sim ci` that fail with a mutant, and pass without it.

The simulator itself fails a run that exceeds its CPU limit.
"""

import contextlib
import json
from collections.abc import Generator, Sequence
from typing import NamedTuple

from devtools.mutation import sim_process
from devtools.mutation.mutant import Mutant, MutationError
from devtools.mutation.workspace import Workspace, last_lines
from sim.campaign import Run
from sim.campaign_report import command_of
from sim.suites import SUITES


class Result(NamedTuple):
    """`violation` is empty if the run passed."""

    run: Run
    violation: str
    cpu_s: float


def name_of(run: Run) -> str:
    return f"{run.suite} {run.options.seed}"


def replay_command(run: Run) -> str:
    return command_of(run.options, run.suite)


class Simulator:
    """Runs the simulator in a workspace, and remembers the results on the unmutated code."""

    def __init__(self, workspace: Workspace, jobs: int, *, assume_passing: bool) -> None:
        self._workspace = workspace
        self._jobs = jobs
        self._assume_passing = assume_passing
        self._runs = sim_process.all_runs()
        self._passing: set[Run] = set()
        self.unreliable: set[Run] = set()

    def find_catches(self, mutant: Mutant, count: int, budget_s: float) -> list[Result]:
        """Returns up to `count` runs that catch `mutant`, within `budget_s` of CPU time."""
        left = [run for run in self._runs if run not in self.unreliable]
        # If a recorded run no longer fails, another run of the same suite probably does.
        suites = {name.split()[0] for name in mutant.caught_by}
        left.sort(key=lambda run: run.suite not in suites)
        catches: list[Result] = []
        while left and len(catches) < count and budget_s > 0:
            hinted = [run for run in left if name_of(run) in mutant.caught_by]
            failures = []
            results = self._execute(hinted or left, 1 if hinted else self._jobs, mutant.modules())
            with self._workspace.mutated(mutant), contextlib.closing(results):
                for result in results:
                    left.remove(result.run)
                    budget_s -= result.cpu_s
                    if result.violation:
                        failures.append(result)
                    if len(catches) + len(failures) == count or budget_s <= 0:
                        break
            catches += [each for each in failures if self._is_caused_by(mutant, each.run)]
        return catches

    def _is_caused_by(self, mutant: Mutant, run: Run) -> bool:
        # A run can fail by chance or because of an earlier run, so it must also fail alone.
        if SUITES[run.suite].has_real_timeouts or name_of(run) not in mutant.caught_by:
            with self._workspace.mutated(mutant):
                if self._passes(run):
                    return False
        elif self._assume_passing and any(each.suite == run.suite for each in self._passing):
            return True  # One passing run has shown that the suite works in this workspace.
        if run not in self._passing:
            (self._passing if self._passes(run) else self.unreliable).add(run)
        return run in self._passing

    def _passes(self, run: Run) -> bool:
        (result,) = self._execute([run], 1)
        return not result.violation

    def _execute(
        self, runs: Sequence[Run], jobs: int, modules: Sequence[str] = ()
    ) -> Generator[Result, None, None]:
        positions = [str(self._runs.index(run)) for run in runs]
        output, finished = "", 0
        arguments = [" ".join(modules), str(jobs), *positions]
        with self._workspace.start("-m", sim_process.__name__, *arguments) as process:
            for line in process.stdout or ():
                if line.startswith(sim_process.MARKER):
                    position, violation, cpu_s = json.loads(line.removeprefix(sim_process.MARKER))
                    finished += 1
                    yield Result(self._runs[position], violation, cpu_s)
                elif line.strip():
                    output = last_lines(f"{output}\n{line}")
            if finished < len(positions):
                raise MutationError(f"the simulator exited with code {process.wait()}:\n{output}")
