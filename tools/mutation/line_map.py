"""Knows which tests execute each line, so that a generated mutant runs only those tests.

Each test file is measured once with coverage.py. The result is cached until the file changes, or a
mutated module that the file executes. A test that the map misses can only lower the score.
"""

import functools
import hashlib
import json
from collections.abc import Iterator
from pathlib import Path

from tools.mutation.generator import Site, target_paths
from tools.mutation.testing import Result, Selection, Tests, file_of, nearest_directories, only

# The tests that run the mutated modules in pytest's own process.
TEST_FILES = (
    *(f"unit/core/{package}/test_*.py" for package in ("raft", "member", "lease", "cluster")),
    "unit/server/**/test_*.py",
    "unit/api/v[23]/test_*.py",
    *(f"integration/server/test_{name}.py" for name in ("large_requests", "server", "v2_*")),
    *(f"integration/server/{package}/test_*.py" for package in ("autopilot", "cycle", "start")),
)
SHORT_TEST_S = 0.3
HANG_S, HANG_FACTOR = 5, 3  # a test hangs after HANG_S plus this multiple of its measured time


class LineMap:
    """Measures the test files that are not in the cache, and selects tests for mutants."""

    def __init__(self, tests: Tests) -> None:
        self._tests = tests
        self._root = root = tests.workspace.root
        found = (file for pattern in TEST_FILES for file in root.glob(f"tests/{pattern}"))
        files = sorted(str(file.relative_to(root)) for file in found)
        cached = {file: self._load(file) for file in files}
        self._results = [result for results in cached.values() for result in results or ()]
        missing = [file for file in files if cached[file] is None]
        for directory in sorted({Path(file).parent for file in missing}):
            print(f"measuring the coverage of {directory}", flush=True)
            self._results += self._measure([f for f in missing if Path(f).parent == directory])
        tests.unreliable.update(each.test for each in self._results if not each.has_passed)

    def selections(self, site: Site, budget_s: float) -> Iterator[Selection]:
        """Yields the tests that execute `site`, in batches: the nearest and shortest first.

        Tests are omitted, the longest first, until their measured time fits into `budget_s`.
        """
        lines, nearest = set(site.lines()), tuple(nearest_directories(site.path))
        covering = [each for each in self._results if lines & set(each.lines.get(site.path, ()))]
        covering.sort(key=lambda each: (not each.test.startswith(nearest), each.elapsed_s))
        batches: dict[tuple[bool, bool], dict[str, float]] = {}
        for test, _, elapsed_s, _ in covering:
            if elapsed_s <= budget_s:
                budget_s -= elapsed_s
                rank = (elapsed_s > SHORT_TEST_S, not test.startswith(nearest))
                batches.setdefault(rank, {})[test] = HANG_S + HANG_FACTOR * elapsed_s
        for _, limits_s in sorted(batches.items()):
            files = list(dict.fromkeys(map(file_of, limits_s)))  # a file's tests share fixtures
            yield only(dict(sorted(limits_s.items(), key=lambda t: files.index(file_of(t[0])))))

    def _measure(self, files: list[str]) -> list[Result]:
        results = self._tests.run(Selection(files), measured=target_paths(self._root))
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
        except (OSError, ValueError):
            return None
        return [Result(*result) for result in results] if is_current else None

    def _entry(self, file: str) -> Path:
        return self._tests.workspace.cache / "coverage" / f"{file}.json"


@functools.cache
def hash_of(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()
