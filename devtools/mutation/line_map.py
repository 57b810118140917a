"""Knows which tests execute each line, so that a generated mutant runs only those tests.

Each test file is measured once with coverage.py. The result is cached until the file changes, or a
mutated module that the file executes. A test that the map misses can only lower the score.
"""

import functools
import hashlib
import json
from pathlib import Path

from devtools.mutation.generator import Site, target_paths
from devtools.mutation.pytest_process import Request, Result, collected
from devtools.mutation.testing import file_of, nearest_directories
from devtools.mutation.workspace import Workspace

# The tests that run the mutated modules in pytest's own process.
TEST_FILES = (
    *(f"unit/core/{package}/test_*.py" for package in ("raft", "member", "lease", "cluster")),
    "unit/server/**/test_*.py",
    "unit/api/v[23]/test_*.py",
    *(f"integration/server/test_{name}.py" for name in ("large_requests", "server", "v2_*")),
    *(f"integration/server/{package}/test_*.py" for package in ("autopilot", "cycle", "start")),
)
HANG_S, HANG_FACTOR = 3, 3  # a test hangs after HANG_S plus this multiple of its measured time


class LineMap:
    """Measures the test files that are not in the cache, and selects tests for mutants."""

    def __init__(self, workspace: Workspace) -> None:
        self._workspace = workspace
        self._root = root = workspace.root
        found = (file for pattern in TEST_FILES for file in root.glob(f"tests/{pattern}"))
        files = sorted(str(file.relative_to(root)) for file in found)
        cached = {file: self._load(file) for file in files}
        self._results = [result for results in cached.values() for result in results or ()]
        missing = [file for file in files if cached[file] is None]
        directories = sorted({Path(file).parent for file in missing})
        for number, directory in enumerate(directories, 1):
            print(f"measuring coverage ({number}/{len(directories)}): {directory}", flush=True)
            self._results += self._measure([f for f in missing if Path(f).parent == directory])

    def files(self) -> list[str]:
        """Returns the test files that execute any mutated module."""
        return sorted({file_of(each.test) for each in self._results if each.lines})

    def select(self, site: Site, budget_s: float) -> dict[str, float]:
        """Returns the tests that execute `site` and fit into `budget_s`, with their CPU limits.

        The tests of the same package come first, and the shortest of them first.
        """
        lines, nearest = set(site.lines()), tuple(nearest_directories(site.path))
        covering = [each for each in self._results if lines & set(each.lines.get(site.path, ()))]
        covering.sort(key=lambda each: (not each.test.startswith(nearest), each.elapsed_s))
        limits_s = {}
        for test, has_passed, elapsed_s, *_ in covering:
            if has_passed and elapsed_s <= budget_s:
                budget_s -= elapsed_s
                limits_s[test] = HANG_S + HANG_FACTOR * elapsed_s
        return limits_s

    def _measure(self, files: list[str]) -> list[Result]:
        with collected(self._workspace, files) as pytest:
            results = pytest.run(Request(measured=target_paths(self._root)))
        for file in files:
            own = [result for result in results if file_of(result.test) == file]
            if own or not results or results[-1].has_passed:  # otherwise pytest may have died
                inputs = {file, *(path for result in own for path in result.lines)}
                hashes = {path: hash_of(self._root / path) for path in inputs}
                self._entry(file).parent.mkdir(parents=True, exist_ok=True)
                self._entry(file).write_text(json.dumps([hashes, own]))
        return results

    def _load(self, file: str) -> list[Result] | None:
        try:
            hashes, results = json.loads(self._entry(file).read_text())
            is_current = all(hash_of(self._root / path) == hashes[path] for path in hashes)
        except OSError, ValueError:
            return None
        return [Result(*result) for result in results] if is_current else None

    def _entry(self, file: str) -> Path:
        return self._workspace.cache / "coverage" / f"{file}.json"


@functools.cache
def hash_of(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()
