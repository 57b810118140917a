"""Decides the verdict on one mutant. The cheapest checks run first."""

import enum
import textwrap
from argparse import Namespace
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from devtools.mutation import patches
from devtools.mutation.generator import Site, equivalent_mutants
from devtools.mutation.line_map import LineMap
from devtools.mutation.mutant import Mutant, MutationError, suggests_stale_patch
from devtools.mutation.pytest_process import collected
from devtools.mutation.simulation import Result, Simulator, name_of, replay_command
from devtools.mutation.testing import Selection, Tests, nearest_directories
from devtools.mutation.workspace import Workspace

VIOLATION_CHARS_MAX = 400


class Status(enum.Enum):
    CAUGHT = "caught"
    EQUIVALENT = "equivalent"
    SURVIVED = "SURVIVED"
    ERROR = "ERROR"


class Verdict(NamedTuple):
    status: Status
    details: str


def describe(result: Result) -> str:
    violation = textwrap.shorten(result.violation, VIOLATION_CHARS_MAX)
    return f"{violation}\n  in {replay_command(result.run)}"


class Checks:
    """The tests and the simulator of one workspace, with the options of the command."""

    def __init__(self, workspace: Workspace, options: Namespace, processes: ExitStack) -> None:
        self._workspace = workspace
        self._options = options
        self._simulator = Simulator(
            workspace, processes, options.jobs, assume_passing=options.assume_passing
        )
        needs_map = not options.patches and not options.simulator_only
        self._line_map = LineMap(workspace) if needs_map else None
        files = self._line_map.files() if self._line_map else []
        shared = processes.enter_context(collected(workspace, files)) if files else None
        self._tests = Tests(workspace, shared)

    def check_patch(self, patch: Path) -> Verdict:
        """Runs the tests of the patched packages, the simulator, and then the other tests."""
        root = self._workspace.root
        mutant = patches.read_patch(patch, root)
        # The simulator's process checks the imports itself.
        self._workspace.check_is_valid(mutant, imports=not self._options.simulator_only)
        if self._options.simulator_only:
            return self._simulate(mutant)
        found = dict.fromkeys(each for path in mutant.sources for each in nearest_directories(path))
        nearest = [directory for directory in found if (root / directory).is_dir()]
        verdict = self._test(mutant, [Selection([d]) for d in nearest]) or self._simulate(mutant)
        if verdict.status is Status.CAUGHT:
            return verdict
        options = ["--phase=fast", *(f"--ignore={directory}" for directory in nearest)]
        others = [Selection([f"tests/{kind}", *options]) for kind in ("unit", "integration")]
        return self._test(mutant, others) or verdict

    def check_site(self, site: Site) -> Verdict:
        """Runs the tests that execute the mutated line, and then the simulator."""
        root = self._workspace.root
        if reason := equivalent_mutants(root).get(site.id):
            return Verdict(Status.EQUIVALENT, reason)
        mutant, budget_s = site.mutant(root), self._options.test_budget
        limits_s = self._line_map.select(site, budget_s) if self._line_map else {}
        selections = [Selection(limits_s=limits_s)] if limits_s else []
        verdict = self._test(mutant, selections) or self._simulate(mutant)
        if verdict.status is Status.CAUGHT:
            return verdict
        return verdict._replace(details=f"{verdict.details}\n{mutant.diff(root)}")

    def unreliable(self) -> list[str]:
        """Returns the tests and runs that were ignored, because they failed without a mutant."""
        return sorted([*self._tests.unreliable, *map(replay_command, self._simulator.unreliable)])

    def _test(self, mutant: Mutant, selections: Iterable[Selection]) -> Verdict | None:
        for selection in selections:
            if test := self._tests.find_catch(mutant, selection):
                return Verdict(Status.CAUGHT, test)
        return None

    def _simulate(self, mutant: Mutant) -> Verdict:
        needed = self._options.runs
        search = self._simulator.search(mutant, needed, self._options.simulator_budget)
        catches = search.catches
        for _, violation, _ in catches:
            if mutant.is_patch and suggests_stale_patch(violation):
                raise MutationError(f"the patch is probably stale: {violation}")
        if self._options.record and catches:
            patches.record(Path(mutant.name), [name_of(each.run) for each in catches])
        lines = [describe(each) for each in catches]
        if len(catches) == needed:
            return Verdict(Status.CAUGHT, "\n".join(lines))
        lines += [f"not an expected violation: {describe(each)}" for each in search.unexpected[:2]]
        lines.append(f"failing simulator runs: {len(catches)}, needed: {needed}")
        return Verdict(Status.SURVIVED, "\n".join(lines))
