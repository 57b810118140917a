"""The command line of `./dev bench loads`."""

import argparse
import asyncio
import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import AsyncExitStack
from pathlib import Path
from statistics import mean, median

from bench.loads.releases import COMMITS, LAST_RELEASE
from bench.loads.setups import (
    KEYS,
    LOADS,
    PLAIN,
    QUICK_KEYS,
    SETUPS,
    SOURCE,
    Figures,
    running_target,
)
from bench.loads.tables import Rows, heading, row, write_pages
from testkit.go_programs import GoUnavailable, build_go_program
from testkit.servers import ROOT, ServerFailed, compiled, real_version


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench loads",
        description=f"Runs application workloads on {KEYS:,} keys through etcd's Go client, "
        "against petcd,\nthe newest etcd that Go can build and an earlier petcd, in turns.",
        epilog="loads:\n" + "\n".join(f"  {name:15}{load.title}" for name, load in LOADS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("names", nargs="*", metavar="LOAD", help="run only these loads")
    parser.add_argument("--setup", choices=SETUPS, help="run only this setup")
    parser.add_argument("--repeat", type=int, default=3, metavar="N", help="rounds (default: 3)")
    parser.add_argument("--quick", action="store_true", help="run one short round on few keys")
    parser.add_argument(
        "--etcd",
        type=Path,
        metavar="DIR",
        help="compare with the etcd in DIR, which may be another installation of petcd",
    )
    parser.add_argument(
        "--release",
        choices=[*COMMITS, "all", "none"],
        help=f"the earlier petcd (default: {LAST_RELEASE}; none with --quick or --readme, "
        "or if not compiled)",
    )
    parser.add_argument("--plain", action="store_true", help="do not compile petcd with mypyc")
    parser.add_argument("--with-plain", action="store_true", help="add plain Python on loopback")
    parser.add_argument(
        "--together",
        action="store_true",
        help="omit etcd, and run the builds of petcd at the same time on the same cores, so that "
        "noise affects them equally; the rounds are repeated with the start order reversed",
    )
    parser.add_argument("--readme", action="store_true", help="update the tables in the docs")
    chosen = parser.parse_args(arguments)
    for name in chosen.names:
        if name not in LOADS:
            parser.error(f"no load {name!r}; --help lists the loads")
    if chosen.repeat < 1:
        parser.error("--repeat must be at least 1")
    if chosen.readme and (chosen.names or chosen.setup or chosen.quick or chosen.etcd):
        parser.error("--readme needs a complete run against the default etcd")
    if chosen.readme and chosen.together:
        parser.error("--readme needs the servers to take turns")
    if chosen.plain:
        os.environ.pop("PETCD_COMPILED", None)
    if chosen.etcd:
        if not (chosen.etcd / "etcd").is_file():
            parser.error(f"there is no etcd in {chosen.etcd}")
        os.environ["PETCD_REAL_ETCD"] = str(chosen.etcd.resolve())
    has_default = compiled() and not (chosen.quick or chosen.readme)
    release = chosen.release or (LAST_RELEASE if has_default else "none")
    chosen.releases = [each for each in reversed(COMMITS) if release in (each, "all")]
    if chosen.together and not chosen.releases:
        parser.error("--together needs a --release to compare with")
    return chosen


def other_kinds(setup: str, chosen: argparse.Namespace) -> list[str]:
    """Return the servers that a setup compares with the current build. Ratios are to the first."""
    has_plain = chosen.with_plain and not SETUPS[setup].round_trip_s
    return [*["etcd"] * (not chosen.together), *[PLAIN] * has_plain, *chosen.releases]


def _turns(kinds: list[str], rounds: int, *, together: bool) -> Iterator[list[str]]:
    """Yield the servers that run at the same time. Another server goes first in each round."""
    for number in range(rounds):
        first = number % len(kinds)
        order = kinds[first:] + kinds[:first]
        yield from [order] if together else [[kind] for kind in order]


async def run_setup(setup: str, chosen: argparse.Namespace, say: Callable[[str], None]) -> Rows:
    """Run the loads against all servers, and return the averages."""
    program = build_go_program(SOURCE)
    keys, rounds, duration_s = (QUICK_KEYS, 1, 0.2) if chosen.quick else (KEYS, chosen.repeat, 2.0)
    rows: Rows = {}
    delays = SETUPS[setup]
    # Two builds' medians could come from different rounds, and so from different noise.
    average: Callable[[Iterable[float]], float] = mean if chosen.together else median
    default = [name for name, load in LOADS.items() if delays.round_trip_s or not load.pause_s]
    kinds = ["petcd", *other_kinds(setup, chosen)]
    # Of two equal clusters that run together, the one that started first is measurably slower.
    start_orders = [kinds[::-1], kinds] if chosen.together else [kinds]
    runs: defaultdict[tuple[str, str], list[Figures]] = defaultdict(list)
    for start_order in start_orders:
        async with AsyncExitStack() as stack:
            targets = {
                kind: await stack.enter_async_context(running_target(kind, delays, program, keys))
                for kind in start_order
            }
            for name in chosen.names or default:
                for turn in _turns(kinds, rounds, together=chosen.together):
                    start = asyncio.Barrier(len(turn))
                    running = (targets[kind].run(LOADS[name], duration_s, start) for kind in turn)
                    for kind, figures in zip(turn, await asyncio.gather(*running), strict=True):
                        runs[name, kind].append(figures)
                if start_order is kinds:
                    columns = (zip(*runs[name, kind], strict=True) for kind in kinds)
                    rows[name] = [Figures(*map(average, each)) for each in columns]
                    say(row(setup, name, rows[name]))
    return rows


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Run the chosen setups, pass each line of the tables to `say`, and return the exit code."""
    results: dict[str, Rows] = {}
    titles: dict[str, list[str]] = {}
    try:
        other = str(chosen.etcd) if chosen.etcd else f"etcd {real_version()}"
        for setup in [chosen.setup] if chosen.setup else SETUPS:
            kinds = other_kinds(setup, chosen)
            titles[setup] = [other if kind == "etcd" else f"petcd {kind}" for kind in kinds]
            say(f"\n{SETUPS[setup].title}\n\n{heading(setup, titles[setup])}")
            results[setup] = await run_setup(setup, chosen, say)
    except (GoUnavailable, ServerFailed) as error:
        say(f"failed: {error}")
        return 1
    if chosen.readme:
        flags = f"--repeat {chosen.repeat}" + " --with-plain" * chosen.with_plain
        write_pages(ROOT, titles, results, flags)
    return 0
