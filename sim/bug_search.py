"""Checks that the suites detect their seeded bugs, each within its allowed number of runs.

A bug is detected if a run fails with one of the violations expected for that bug, and the same run
passes without the bug. A different failure does not count, because it may reveal an unrelated bug.
The runs are generated from seeds like any others. A bug's options and setup only change how often
certain situations occur.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import cache
from typing import NamedTuple

from sim.campaign import Run, execute, map_unordered
from sim.outcome import BugSearch, Patcher
from sim.suites import SUITES


class Target(NamedTuple):
    """A seeded bug, and optionally other seeds than its own."""

    suite: str
    name: str
    first_seed: int | None = None
    seeds: int | None = None

    @property
    def search(self) -> BugSearch:
        """The suite's definition of the search."""
        return SUITES[self.suite].load().BUGS[self.name]


class Finding(NamedTuple):
    """The result of a search. If `seed` is None, `failure` lists failures that did not count."""

    name: str
    seed: int | None
    failure: str
    cpu_s: float

    def line(self) -> str:
        """Return the row of the printed table."""
        found = "NOT FOUND" if self.seed is None else f"found with seed {self.seed}"
        return f"{self.name:46} {found:19} {self.cpu_s:6.1f} s   {self.failure[:100]}"


def failure_with_bug(run: Run, search: BugSearch) -> str:
    """Return the failure of a run with a seeded bug, or "" if the run passes."""
    with search.bug(), search.setup():
        return execute(run).failure


@cache
def _failure_without_bug(run: Run, setup: Patcher) -> str:
    with setup():
        return execute(run).failure


def find(target: Target) -> Finding:
    """Execute runs with the bug until one detects it."""
    search, started_s = target.search, time.process_time()
    first = search.options.seed if target.first_seed is None else target.first_seed
    others: list[str] = []
    for seed in range(first, first + (target.seeds or search.seeds)):
        run = Run(target.suite, search.options._replace(seed=seed))
        failure = failure_with_bug(run, search)
        if not failure:
            continue
        if any(violation in failure for violation in search.violations):
            without = _failure_without_bug(run, search.setup)
            if not without:
                return Finding(target.name, seed, failure, time.process_time() - started_s)
            failure = f"also fails without the bug: {without}"
        others.append(failure)
    return Finding(target.name, None, "; ".join(others[:2]), time.process_time() - started_s)


def _find_each(targets: Sequence[Target]) -> list[Finding]:
    return [find(target) for target in targets]


def find_all(targets: Sequence[Target], jobs: int) -> bool:
    """Print the result of each search, and return whether all bugs were detected."""
    # Bugs with the same first run stay in one process, where they share the run without a bug.
    groups: dict[object, list[Target]] = {}
    for each in targets:
        groups.setdefault((each.suite, each.search.options, each.search.setup), []).append(each)
    suites = sorted({target.suite for target in targets})
    findings: list[Finding] = []
    for group in map_unordered(_find_each, groups.values(), jobs, suites):
        print(*(finding.line() for finding in group), sep="\n", flush=True)
        findings += group
    found = sum(finding.seed is not None for finding in findings)
    cpu_s = sum(finding.cpu_s for finding in findings)
    print(f"{found} of {len(findings)} seeded bugs found, {cpu_s:.0f} s of CPU")
    return found == len(findings)
