"""Selects and executes runs of any suite, sequentially or in parallel.

Each run depends only on its suite and options, so any process can execute it.
"""

import gc
import signal
import time
import traceback
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, ProcessPoolExecutor, wait
from contextlib import contextmanager
from itertools import count, cycle, islice
from multiprocessing import get_context
from types import FrameType
from typing import NamedTuple

from sim.options import Options
from sim.outcome import Outcome
from sim.situations.table import take_counts
from sim.suites import SUITES

TRACE_LINES = 12
# The CPU limit for each simulated minute at 50 requests per second. A correct run needs a tenth.
CPU_LIMIT_S = 40.0


class Run(NamedTuple):
    """Everything that determines one simulation."""

    suite: str
    options: Options


class CpuLimitExceeded(BaseException):
    """A run does not end. This is no `Exception`, so that production code cannot catch it."""


def ci_runs(suites: Sequence[str]) -> list[Run]:
    """Return CI's runs, ordered so that every prefix has the same mix of suites and options."""
    groups: dict[Run, list[Run]] = {}
    for suite in suites:
        for options in SUITES[suite].ci:
            groups.setdefault(Run(suite, options._replace(seed=0)), []).append(Run(suite, options))
    position = {run: i / len(group) for group in groups.values() for i, run in enumerate(group)}
    return sorted(position, key=lambda run: (position[run], run.options.duration_s))


def with_seeds_from(first: int, runs: Sequence[Run]) -> Iterator[Run]:
    """Repeat `runs` forever. Each suite gets consecutive seeds."""
    seeds = {run.suite: count(first) for run in runs}
    for suite, options in cycle(runs):
        yield Run(suite, options._replace(seed=next(seeds[suite])))


def execute(run: Run, history_path: str = "", slowdown: float = 1.0) -> Outcome:
    """Execute one run. `slowdown` multiplies its CPU limit."""
    module, options = SUITES[run.suite].load(), run.options
    size = max(1.0, options.duration_s / 60) * max(1.0, options.operations_per_s / 50)
    started_s = time.process_time()
    take_counts()  # A test may have simulated a cluster without this function.
    try:
        with _cpu_limit(CPU_LIMIT_S * size * options.search_factor * slowdown):
            outcome = module.run_seed(options, history_path)
    except (Exception, SystemExit, CpuLimitExceeded) as error:
        trace = traceback.format_exc().splitlines()[-TRACE_LINES:]
        outcome = Outcome(options, f"{type(error).__name__}: {error}", trace)
    cpu_s = time.process_time() - started_s
    return outcome._replace(suite=run.suite, cpu_s=cpu_s, situations=take_counts())


@contextmanager
def _cpu_limit(cpu_s: float) -> Iterator[None]:
    def stop(number: int, frame: FrameType | None) -> None:
        raise CpuLimitExceeded(f"the run took more than {cpu_s:g} s of CPU time")

    before = signal.signal(signal.SIGVTALRM, stop)
    signal.setitimer(signal.ITIMER_VIRTUAL, cpu_s, 1.0)  # repeats, in case cleanup code spins too
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0.0)
        signal.signal(signal.SIGVTALRM, before)


def prepare_process(suites: Sequence[str]) -> None:
    """Import the suites, and exempt their modules from garbage collection."""
    gc.set_threshold(50_000)
    for suite in suites:
        SUITES[suite].load()
    gc.freeze()


def map_unordered[Item, Result](
    work: Callable[[Item], Result], items: Iterable[Item], jobs: int, suites: Sequence[str]
) -> Iterator[Result]:
    """Yield results as they finish. An item is taken only when one of `jobs` processes is free."""
    if jobs == 1:
        yield from map(work, items)
        return
    rest = iter(items)
    with ProcessPoolExecutor(jobs, get_context("spawn"), prepare_process, (suites,)) as pool:
        running = {pool.submit(work, item) for item in islice(rest, jobs)}
        while running:
            done, running = wait(running, return_when=FIRST_COMPLETED)
            yield from (future.result() for future in done)
            running |= {pool.submit(work, item) for item in islice(rest, len(done))}
