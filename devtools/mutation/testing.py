"""Finds a test that fails with a mutant, and passes without it."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from devtools.mutation.mutant import Mutant, suggests_stale_patch
from devtools.mutation.pytest_process import (
    TEST_CPU_S_MAX,
    PytestProcess,
    Request,
    Result,
    collected,
)
from devtools.mutation.workspace import Workspace

UNMUTATED = Mutant("", {})


class Selection(NamedTuple):
    """pytest's `arguments`, and optionally the only tests to run, in order, with CPU limits."""

    arguments: Sequence[str] = ()
    limits_s: Mapping[str, float] = {}


def file_of(test: str) -> str:
    return test.partition("::")[0]


def nearest_directories(path: str) -> list[str]:
    """Returns the directories for the tests of the source file `path`. They need not exist."""
    package = "/".join(Path(path).parent.parts[2:4])
    return [f"tests/unit/{package}", f"tests/integration/{package}"]


class Tests:
    """Runs tests in a workspace, and remembers which of them pass on the unmutated code.

    Generated mutants use one `shared` pytest process. A patch can change more than the body of a
    function, so it needs new processes.
    """

    def __init__(self, workspace: Workspace, shared: PytestProcess | None = None) -> None:
        self._workspace = workspace
        self._shared = shared
        self._passing: set[str] = set()
        self.unreliable: set[str] = set()

    def find_catch(self, mutant: Mutant, selection: Selection) -> str | None:
        """Returns the first selected test that catches `mutant`."""
        while test := self._first_failure(mutant, selection):
            alone = Selection([file_of(test)], {test: selection.limits_s.get(test, TEST_CPU_S_MAX)})
            # A test can fail by chance or because of an earlier test, so it must also fail alone.
            if self._first_failure(mutant, alone) and self._passes_unmutated(test, alone):
                return test
            self.unreliable.add(test)
        return None

    def _first_failure(self, mutant: Mutant, selection: Selection) -> str | None:
        for result in self._run(mutant, selection):
            # The missing name may be one of the test's fakes, so the simulator must decide.
            is_stale = mutant.is_patch and suggests_stale_patch(result.error)
            if not result.has_passed and not is_stale:
                return result.test
        return None

    def _passes_unmutated(self, test: str, alone: Selection) -> bool:
        if test not in self._passing:
            results = self._run(UNMUTATED, alone)
            self._passing.update(each.test for each in results if each.has_passed)
        return test in self._passing

    def _run(self, mutant: Mutant, selection: Selection) -> list[Result]:
        request = Request(selection.limits_s, sorted(self.unreliable))
        with self._workspace.mutated(mutant) as originals:
            if self._shared:
                return self._shared.run(request._replace(originals=originals))
            with collected(self._workspace, selection.arguments) as pytest:
                return pytest.run(request)
