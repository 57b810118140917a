"""Finds simulator runs that fail with a mutant, and pass without it.

Importing petcd takes about as long as a run. One process therefore stays alive with the unmutated
code, and executes the runs without a mutant and, by swapping code, the recorded runs of most
patches. The simulator itself fails a run that exceeds its CPU limit.
"""

import contextlib
import json
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from devtools.mutation import sim_process
from devtools.mutation.code_swap import differs_only_in_bodies
from devtools.mutation.mutant import Mutant, MutationError
from devtools.mutation.sim_process import OUTCOME, READY, Request
from devtools.mutation.workspace import Workspace, last_lines
from sim.campaign import Run, ci_runs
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


class SimProcess:
    """Controls sim_process.py. Raises `MutationError` if that process or its child fails."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        list(self._results(()))  # waits for the imports

    def execute(self, request: Request) -> Iterator[Result]:
        """Yields the results. A caller that stops early must not send another request."""
        print(json.dumps(request), file=self._process.stdin, flush=True)
        return self._results(request.runs)

    def _results(self, runs: Sequence[Run]) -> Iterator[Result]:
        output, left = "", len(runs)
        for line in self._process.stdout or ():
            if line.startswith(OUTCOME):
                position, violation, cpu_s = json.loads(line.removeprefix(OUTCOME))
                left -= 1
                yield Result(runs[position], violation, cpu_s)
            elif line.startswith(READY):
                if not left:
                    return
                code = int(line.removeprefix(READY))
                break
            elif line.strip():
                output = last_lines(f"{output}\n{line}")
        else:
            code = self._process.wait()
        raise MutationError(f"the simulator exited with code {code}:\n{output}")


class Search:
    """The progress of the search for `count` runs that catch one mutant.

    Attributes:
        left: The runs that have not been tried.
        unexpected: The runs that failed with none of the mutant's expected violations.
    """

    def __init__(self, runs: list[Run], count: int, budget_s: float) -> None:
        self.left, self.count, self.budget_s = runs, count, budget_s
        self.catches: list[Result] = []
        self.unexpected: list[Result] = []

    @property
    def is_over(self) -> bool:
        return not self.left or len(self.catches) == self.count or self.budget_s <= 0


class Simulator:
    """Runs the simulator in a workspace, and remembers the results on the unmutated code."""

    def __init__(
        self,
        workspace: Workspace,
        processes: contextlib.ExitStack,
        jobs: int,
        *,
        assume_passing: bool,
    ) -> None:
        self._workspace = workspace
        self._processes = processes
        self._jobs = jobs
        self._assume_passing = assume_passing
        # The copy of the checkout has no git history, from which that suite loads an old release.
        self._ci_runs = ci_runs([name for name in SUITES if name != "raft-mixed"])
        self._passing: set[Run] = set()
        self.unreliable: set[Run] = set()

    def search(self, mutant: Mutant, count: int, budget_s: float) -> Search:
        """Looks for `count` runs that catch `mutant`, within `budget_s` of CPU time."""
        runs = [run for run in mutant.runs or self._ci_runs if run not in self.unreliable]
        # If a recorded run no longer fails, another run of the same suite probably does.
        suites = {name.split()[0] for name in mutant.caught_by}
        search = Search(sorted(runs, key=lambda run: run.suite not in suites), count, budget_s)
        for run in runs:
            if name_of(run) in mutant.caught_by and not search.is_over:
                self._try_recorded(mutant, run, search)
        while not search.is_over:
            for failure in self._next_failures(mutant, search):
                if self._is_caused_by(mutant, failure.run):
                    search.catches.append(failure)
        return search

    def _try_recorded(self, mutant: Mutant, run: Run, search: Search) -> None:
        """A run that misses stays in the search, because swapped code does not affect imports."""
        result = self._execute_swapped(mutant, run) or self._execute_alone(mutant, run)
        search.budget_s -= result.cpu_s
        if not mutant.expects(result.violation):
            return
        search.left.remove(run)
        if SUITES[run.suite].has_real_timeouts:
            is_caught = self._is_caused_by(mutant, run)
        else:
            is_caught = self._is_assumed_to_pass(run) or self._passes_unmutated(run)
        if is_caught:
            search.catches.append(result)

    def _next_failures(self, mutant: Mutant, search: Search) -> list[Result]:
        """Executes runs until their expected failures would complete the search."""
        failures: list[Result] = []
        request = Request(list(search.left), self._jobs, mutant.modules())
        suites = {run.suite for run in search.left}
        with self._workspace.mutated(mutant), self._start(suites) as process:
            for result in process.execute(request):
                search.left.remove(result.run)
                search.budget_s -= result.cpu_s
                if mutant.expects(result.violation):
                    failures.append(result)
                elif result.violation:
                    search.unexpected.append(result)
                if len(search.catches) + len(failures) == search.count or search.budget_s <= 0:
                    break
        return failures

    def _is_caused_by(self, mutant: Mutant, run: Run) -> bool:
        # A run can fail by chance or because of an earlier run, so it must also fail alone.
        fails_alone = mutant.expects(self._execute_alone(mutant, run).violation)
        return fails_alone and self._passes_unmutated(run)

    def _is_assumed_to_pass(self, run: Run) -> bool:
        # One passing run has shown that the suite works in this workspace.
        suite_works = any(each.suite == run.suite for each in self._passing)
        return self._assume_passing and suite_works and run in self._ci_runs

    def _passes_unmutated(self, run: Run) -> bool:
        if run not in self._passing:
            (result,) = self._unmutated.execute(Request([run]))
            (self.unreliable if result.violation else self._passing).add(run)
        return run in self._passing

    def _execute_swapped(self, mutant: Mutant, run: Run) -> Result | None:
        """Returns None if the mutant changes more than the bodies of functions."""
        process = self._unmutated
        with self._workspace.mutated(mutant) as originals:
            for path, source in mutant.sources.items():
                if not (path.endswith(".py") and differs_only_in_bodies(originals[path], source)):
                    return None
            (result,) = process.execute(Request([run], 1, mutant.modules(), originals))
        return result

    def _execute_alone(self, mutant: Mutant, run: Run) -> Result:
        with self._workspace.mutated(mutant), self._start([run.suite]) as process:
            (result,) = process.execute(Request([run], 1, mutant.modules()))
        return result

    @cached_property
    def _unmutated(self) -> SimProcess:
        """The shared process. The workspace must have no mutant at the first use."""
        return self._processes.enter_context(self._start(SUITES))

    @contextlib.contextmanager
    def _start(self, suites: Iterable[str]) -> Iterator[SimProcess]:
        with self._workspace.start("-m", sim_process.__name__, *sorted(suites)) as process:
            yield SimProcess(process)
