"""The command line of `./dev bench growth`, and its output."""

import argparse
import asyncio
import os
import resource
import time
from collections.abc import Callable
from functools import partial

from bench.growth.cases import CASES
from bench.growth.declared import is_declared
from bench.growth.dimensions import LARGE, SMALL, template_with
from bench.growth.matrix import GROWTH_MAX, Cell, column, flagged, measure
from bench.h2load import LoadFailed
from testkit.connection import GrpcError
from testkit.servers import ServerFailed, compiled

Say = Callable[[str], None]
DIMENSIONS_AT_A_TIME = 3  # A measurement mostly waits for timers.


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench growth",
        description="Measures a member's CPU time for each kind of request and background task, at "
        "two sizes of everything that can grow. Exits with 1 if a cost grows more than "
        f"{GROWTH_MAX} times as fast as its result, unless bench/growth/declared.py has a reason.",
        epilog="cases: " + "; ".join(CASES),
    )
    add = parser.add_argument
    add("names", nargs="*", metavar="TEXT", help="run only the cases whose name contains TEXT")
    add("--dimension", action="append", choices=LARGE, help="grow only this; can be repeated")
    add("--scale", type=int, default=1, metavar="N", help="multiply the large sizes by N")
    add("--all", action="store_true", help="also print the costs that do not grow")
    add("--plain", action="store_true", help="benchmark petcd without mypyc compilation")
    chosen = parser.parse_args(arguments)
    if chosen.scale < 1:
        parser.error("--scale must be at least 1")
    texts = [text.lower() for text in chosen.names] or [""]
    for text in texts:
        if not any(text in name.lower() for name in CASES):
            parser.error(f"no case contains {text!r}; the cases are: {'; '.join(CASES)}")
    chosen.names = [name for name in CASES if any(text in name.lower() for text in texts)]
    if chosen.plain:
        os.environ.pop("PETCD_COMPILED", None)
    return chosen


def line(name: str, dimension: str, cell: Cell) -> str:
    verdict = "declared" if is_declared(name, dimension) else "FLAGGED"
    times = f"{cell.small.cpu_s * 1000:7.2f} ms ->{cell.large.cpu_s * 1000:8.2f} ms"
    return f"  {name:36}{times}{cell.growth:8.1f}x  {verdict if cell.grows else 'ok'}"


async def run_matrix(chosen: argparse.Namespace, say: Say) -> int:
    dimensions = list(dict.fromkeys(chosen.dimension or LARGE))
    slots, began_s = asyncio.Semaphore(DIMENSIONS_AT_A_TIME), time.monotonic()
    counts: list[int] = []

    async def grow(dimension: str) -> None:
        size = LARGE[dimension] * chosen.scale
        async with slots, template_with(SMALL | {dimension: size}) as large:
            cells = await column(dimension, baseline, small=small, large=partial(measure, large))
        counts.append(len(flagged(dimension, cells)))
        progress = f"[{len(counts)}/{len(dimensions)}, {time.monotonic() - began_s:.0f} s]"
        say(f"{progress} {dimension}: {SMALL[dimension]:,} -> {size:,}")
        for name, cell in cells.items():
            if cell.grows or chosen.all:
                say(line(name, dimension, cell))

    say("Measuring the small sizes ...")
    async with template_with(SMALL) as template:
        small = partial(measure, template)
        baseline = await small(chosen.names)
        say("Measuring the large sizes. Each factor is divided by the growth of the result.")
        await asyncio.gather(*map(grow, dimensions))
    say(f"{sum(counts)} of {len(baseline) * len(dimensions):,} combinations flagged")
    return int(any(counts))


async def run(chosen: argparse.Namespace, say: Say) -> int:
    """Run the benchmark, pass each line of output to `say`, and return the exit code."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    say(f"CPU time of one member; petcd is {'compiled' if compiled() else 'plain Python'}")
    try:
        return await run_matrix(chosen, say)
    except (LoadFailed, ServerFailed, GrpcError, OSError) as error:
        say(f"failed: {str(error) or type(error).__name__}")
        return 1
