"""Finds a test that fails with a mutant, and passes without it."""

import json
import signal
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from tools.mutation.mutant import Mutant, MutationError
from tools.mutation.workspace import Workspace, last_lines

REQUEST, EVENTS = "mutation-request.json", "mutation-events.jsonl"  # see pytest_plugin.py
TEST_CPU_S_MAX = 120.0  # for a test whose duration is unknown
NO_TESTS_COLLECTED = 5  # pytest's exit code
PYTEST = (
    *("-m", "pytest", "-p", "tools.mutation.pytest_plugin", "-p", "no:cacheprovider"),
    *(
        "-p",
        "no:xdist",
        "-p",
        "no:hypothesispytest",
        "-m",
        "not real_etcd and not slow",
        "--tb=line",
    ),
)


class Result(NamedTuple):
    """The outcome of one test. `lines` has the executed lines of each measured module."""

    test: str
    has_passed: bool
    elapsed_s: float
    lines: dict[str, list[int]]


class Selection(NamedTuple):
    """pytest's `arguments`, and optionally the only tests to run, in order, with CPU limits."""

    arguments: Sequence[str]
    limits_s: Mapping[str, float] = {}


def file_of(test: str) -> str:
    return test.partition("::")[0]


def only(limits_s: Mapping[str, float]) -> Selection:
    return Selection(sorted({file_of(test) for test in limits_s}), limits_s)


def nearest_directories(path: str) -> list[str]:
    """Returns the directories for the tests of the source file `path`. They need not exist."""
    package = "/".join(Path(path).parent.parts[2:4])
    return [f"tests/unit/{package}", f"tests/integration/{package}"]


class Tests:
    """Runs tests in a workspace, and remembers which of them pass on the unmutated code."""

    def __init__(self, workspace: Workspace) -> None:
        self.workspace = workspace
        self.unreliable: set[str] = set()
        self._passing: set[str] = set()

    def run(self, selection: Selection, *, measured: Sequence[str] = ()) -> list[Result]:
        """Runs until the first failure, or to the end if modules are `measured` for coverage."""
        root, excluded = self.workspace.root, sorted(self.unreliable)
        request = {"limits_s": selection.limits_s, "excluded": excluded, "measured": measured}
        (root / REQUEST).write_text(json.dumps(request))
        (root / EVENTS).write_text("")
        options = [f"--maxfail={0 if measured else 1}", *selection.arguments]
        code, output = self.workspace.run(*PYTEST, *options)
        events = (Result(**json.loads(line)) for line in (root / EVENTS).read_text().splitlines())
        results = list({event.test: event for event in events}.values())
        # A member that finds a broken invariant exits the process with the code of a failed test.
        has_failure = code in (1, -signal.SIGPROF) and not all(each.has_passed for each in results)
        if code not in (0, NO_TESTS_COLLECTED) and not has_failure:
            raise MutationError(f"pytest failed with exit code {code}:\n{last_lines(output)}")
        return results

    def find_catch(self, mutant: Mutant, selection: Selection) -> str | None:
        """Returns the first selected test that catches `mutant`."""
        while test := self._first_failure(mutant, selection):
            alone = only({test: selection.limits_s.get(test, TEST_CPU_S_MAX)})
            # A test that uses the real clock can fail by chance, so it must fail twice.
            is_repeatable = test.startswith("tests/unit/") or self._first_failure(mutant, alone)
            if is_repeatable and self._passes_unmutated(test, alone):
                return test
            self.unreliable.add(test)
        return None

    def _first_failure(self, mutant: Mutant, selection: Selection) -> str | None:
        with self.workspace.mutated(mutant):
            return next((each.test for each in self.run(selection) if not each.has_passed), None)

    def _passes_unmutated(self, test: str, alone: Selection) -> bool:
        if test not in self._passing:
            self._passing.update(each.test for each in self.run(alone) if each.has_passed)
        return test in self._passing
