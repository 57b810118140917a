"""Runs many simulations, sequentially or in parallel, and summarizes the results.

Each run depends only on its own seed, so any process can execute it. Each failure and each
undecided history is reported with the command that reproduces it.
"""

from __future__ import annotations

import gc
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from multiprocessing import get_context
from pathlib import Path
from typing import NamedTuple

from sim.options import Options
from sim.world import World

# Of a failure are shown: the end of the traceback, and the last faults before.
TRACE_LINES = 12
NOTES = 6
# How much longer the judge may search when an undecided world is looked at again.
MORE_PATIENCE = 20


class Outcome(NamedTuple):
    """What came of one world. `failure` is empty when it kept all promises."""

    options: Options
    failure: str
    details: list[str]
    story: str
    simulated_s: float
    cpu_s: float
    answered: int
    asked: int
    revisions: int
    undecided: bool
    faults: dict[str, int]
    digest: int


def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Run one world to its end, and write its history if a path is given."""
    gc.collect()  # the world before this one
    started_s = time.process_time()
    world = World(options)
    failure, details = "", []
    gc.disable()  # a world leaves few cycles, and looking for them takes a tenth of its time
    try:
        world.run()
    except Exception as error:  # whatever goes wrong in a world is the news that we are after
        failure = f"{type(error).__name__}: {error}"
        trace = traceback.format_exc().splitlines()
        notes = [f"{note.time_s:.3f} {note.text}" for note in world.history.notes[-NOTES:]]
        details = [*world.states(), f"at last: {', '.join(notes)}", *trace[-TRACE_LINES:]]
    finally:
        gc.enable()
    if history_path:
        Path(history_path).write_text("\n".join(world.history.lines()) + "\n", encoding="utf-8")
    judgement, nemesis = world.judgement, world.nemesis
    return Outcome(
        options,
        failure,
        details,
        f"{world.features.text()}; {'no faults' if nemesis is None else nemesis.text()}",
        world.schedule.now_s,
        time.process_time() - started_s,
        world.answered,
        len(world.history.operations),
        0 if judgement is None else judgement.revisions,
        judgement is not None and judgement.undecided,
        {} if nemesis is None else nemesis.counts,
        world.digest(),
    )


def prepare_worker() -> None:
    """Exempts a worker process's modules from the garbage collection that precedes each run."""
    gc.freeze()


def run_all(worlds: Sequence[Options], jobs: int) -> Iterator[Outcome]:
    """Run worlds, the outcomes as they come."""
    if jobs <= 1 or len(worlds) <= 1:
        yield from map(run_seed, worlds)
        return
    with get_context("spawn").Pool(jobs, prepare_worker) as pool:
        yield from pool.imap_unordered(run_seed, worlds)


class Summary:
    """What all worlds together amount to."""

    def __init__(self) -> None:
        self.worlds = 0
        self.simulated_s = 0.0
        self.cpu_s = 0.0
        self.answered = 0
        self.revisions = 0
        self.undecided = 0
        self.faults: Counter[str] = Counter()
        self.failures: list[Outcome] = []

    def add(self, outcome: Outcome) -> None:
        """One more."""
        self.worlds += 1
        self.simulated_s += outcome.simulated_s
        self.cpu_s += outcome.cpu_s
        self.answered += outcome.answered
        self.revisions += outcome.revisions
        self.undecided += outcome.undecided
        self.faults.update(outcome.faults)
        if outcome.failure:
            self.failures.append(outcome)

    @property
    def speed(self) -> float:
        """Simulated seconds in a second of one core."""
        return self.simulated_s / self.cpu_s if self.cpu_s else 0.0

    def faults_by_kind(self) -> str:
        """Returns how often each kind of fault was injected."""
        counts = sorted(self.faults.items())
        return ", ".join(f"{kind} {count}" for kind, count in counts) or "none"

    def lines(self) -> list[str]:
        """Returns the totals of all runs."""
        per_s = self.answered / self.simulated_s if self.simulated_s else 0.0
        return [
            f"runs                {self.worlds}",
            f"simulated           {self.simulated_s / 3600:.2f} h",
            f"speed               {self.speed:.0f} x real time on one core",
            f"requests completed  {self.answered} ({per_s:.0f} per simulated second)",
            f"revisions replayed  {self.revisions}; undecided histories {self.undecided}",
            f"faults              {self.faults.total()} of {len(self.faults)} kinds",
            f"violations          {len(self.failures)}",
        ]


def command_of(options: Options) -> str:
    """What repeats a run."""
    return f"./dev sim {options.text()}"


def failure_lines(outcome: Outcome) -> list[str]:
    """What to tell of a failure."""
    return [
        f"FAILED after {outcome.simulated_s:.3f} s: {outcome.failure}",
        f"  {outcome.story}",
        *(f"    {line}" for line in outcome.details),
        f"  repeat with: {command_of(outcome.options)}",
    ]


def undecided_line(outcome: Outcome) -> str:
    """What to tell of a world whose history the judge gave up."""
    longer = outcome.options._replace(patience=MORE_PATIENCE * outcome.options.patience)
    return f"UNDECIDED; give the checker more time: {command_of(longer)}"


def saved_regressions() -> list[Options]:
    """Worlds that failed once: one line of options each, with what was wrong behind a #."""
    text = (Path(__file__).parent / "regressions.txt").read_text(encoding="utf-8")
    lines = (line.partition("#")[0].split() for line in text.splitlines())
    return [Options.parse(words) for words in lines if words]


def campaign(
    worlds: Sequence[Options], jobs: int, tell: Callable[[Summary, Outcome], None]
) -> Summary:
    """Run worlds; `tell` hears of each."""
    summary = Summary()
    for outcome in run_all(worlds, jobs):
        summary.add(outcome)
        tell(summary, outcome)
    return summary
