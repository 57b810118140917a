"""Runs the seeded bugs in `sim.bugs`. Each must be detected within its allowed number of runs.

A bug is detected if a run fails with one of the violations expected for that bug, and the same run
passes without the bug. A different failure does not count, because it may reveal an unrelated bug.
The runs are generated from seeds like any others. A bug's options and stage only change how often
certain situations occur.
"""

from __future__ import annotations

import signal
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from multiprocessing import get_context
from types import FrameType
from typing import Any, NamedTuple

from sim.bugs import EXHIBITS, Exhibit
from sim.bugs.switch import Patch, applied
from sim.campaign import prepare_worker, run_seed
from sim.options import Options

# What an exhibit is shown in, unless its options say otherwise: nothing but keys and faults.
PLAIN: dict[str, Any] = {"duration_s": 60.0, "members": 3, "features": "none"}
# A defect may make a member spin for ever; no sound world of this length needs so much.
WORLD_CPU_S = 40.0


class Finding(NamedTuple):
    """What came of one exhibit. `failure` is empty when it was not found; `options` are of the last
    world.

    `others` are failures that broke no law of the exhibit, or come without the defect too.
    """

    name: str
    failure: str
    options: Options
    cpu_s: float
    others: tuple[str, ...]

    def line(self) -> str:
        """For the table."""
        found = f"found with seed {self.options.seed}" if self.failure else "NOT FOUND"
        rest = self.failure or "; ".join(self.others[:2])
        return f"{self.name:44} {found:18} {self.cpu_s:6.1f} s   {rest[:100]}"


class Spinning(BaseException):
    """A world does not end. Nothing in production may catch it."""


@contextmanager
def limited(cpu_s: float) -> Iterator[None]:
    """Raise Spinning when what is done here takes more CPU time than this."""

    def stop(number: int, frame: FrameType | None) -> None:
        raise Spinning(f"the run took more than {cpu_s:g} s")

    before = signal.signal(signal.SIGVTALRM, stop)
    signal.setitimer(signal.ITIMER_VIRTUAL, cpu_s)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0.0)
        signal.signal(signal.SIGVTALRM, before)


def options_of(exhibit: Exhibit, seed: int) -> Options:
    """The world in which an exhibit is looked for."""
    return Options(**{**PLAIN, **exhibit.options, "seed": seed})


def failure_of(options: Options, patches: list[Patch]) -> str:
    """Runs one simulation with `patches`, and returns its failure, or "" if the run passes."""
    try:
        with applied(patches), limited(WORLD_CPU_S):
            return run_seed(options).failure
    except Spinning as error:
        return f"Spinning: {error}"


@cache
def failure_without_bug(options: Options, stage: Callable[[], list[Patch]]) -> str:
    """Returns the failure of a run without any seeded bug. Many bugs share such a run."""
    return failure_of(options, stage())


def look_for(name: str) -> Finding:
    """Run worlds with the defect until one shows it."""
    exhibit = EXHIBITS[name]
    started_s = time.process_time()
    others: list[str] = []
    found = ""
    options = options_of(exhibit, exhibit.first_seed)
    for seed in range(exhibit.first_seed, exhibit.first_seed + exhibit.seeds):
        options = options_of(exhibit, seed)
        failure = failure_of(options, exhibit.patches())
        if any(law in failure for law in exhibit.laws):
            without = failure_without_bug(options, exhibit.stage)
            if not without:
                found = failure
                break
            failure = f"also fails without the bug: {without}"
        if failure:
            others.append(failure)
    cpu_s = time.process_time() - started_s
    return Finding(name, found, options, cpu_s, tuple(others))


def look_for_all(names: Sequence[str]) -> list[Finding]:
    """Searches for several bugs in this process, so that they can share their runs without bugs."""
    return [look_for(name) for name in names]


def tour(names: Sequence[str], jobs: int) -> Iterator[Finding]:
    """All these exhibits, as they are found."""
    if jobs <= 1:
        yield from map(look_for, names)
        return
    groups: dict[object, list[str]] = {}
    for name in names:
        exhibit = EXHIBITS[name]
        groups.setdefault((options_of(exhibit, 0), exhibit.stage), []).append(name)
    with get_context("spawn").Pool(jobs, prepare_worker, maxtasksperchild=4) as pool:
        for findings in pool.imap_unordered(look_for_all, groups.values()):
            yield from findings


def main(names: Sequence[str], jobs: int, tell: Callable[[str], None] = print) -> int:
    """Look for exhibits and tell of each; 1 when one was not found."""
    unknown = [name for name in names if name not in EXHIBITS]
    if unknown:
        tell(f"unknown seeded bug: {', '.join(unknown)}; choose from:")
        for name, exhibit in EXHIBITS.items():
            tell(f"  {name:44} {exhibit.source}: {exhibit.breaks}")
        return 2
    findings = []
    for finding in tour(names or list(EXHIBITS), jobs):
        findings.append(finding)
        tell(finding.line())
    missed = [finding.name for finding in findings if not finding.failure]
    cpu_s = sum(finding.cpu_s for finding in findings)
    tell(
        f"{len(findings) - len(missed)} of {len(findings)} seeded bugs found, {cpu_s:.0f} s of CPU"
    )
    return 1 if missed else 0
