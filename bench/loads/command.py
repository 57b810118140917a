"""The command line of `./dev bench loads`."""

import argparse
import asyncio
import os
import time
from collections.abc import Callable
from contextlib import AsyncExitStack
from pathlib import Path

from bench.loads.estimates import ROUNDS_MIN, STABLE_ERROR, needs_round
from bench.loads.setups import (
    KEYS,
    LOADS,
    PLAIN,
    QUICK_KEYS,
    SETUPS,
    SOURCE,
    Target,
    running_target,
)
from bench.loads.tables import README_SETUP, Rounds, Rows, heading, main_ratios, row, write_pages
from testkit.go_programs import GoUnavailable, build_go_program
from testkit.releases import LAST_RELEASE, RELEASES
from testkit.servers import ROOT, ServerFailed, compiled, real_version

# With this limit for each load of each setup, a complete run takes under 40 minutes.
TIME_LIMIT_S = 40


def _add_round_options(parser: argparse.ArgumentParser) -> None:
    rounds = parser.add_mutually_exclusive_group()
    rounds.add_argument("--repeat", type=int, metavar="N", help="run exactly N rounds of each load")
    rounds.add_argument(
        "--time-limit",
        type=int,
        default=TIME_LIMIT_S,
        metavar="SECONDS",
        help=f"how long to repeat a load whose ratio is not within {STABLE_ERROR:.0%}%; at least "
        f"{ROUNDS_MIN} rounds run (default: {TIME_LIMIT_S})",
    )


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
    _add_round_options(parser)
    parser.add_argument("--quick", action="store_true", help="run one short round on few keys")
    parser.add_argument(
        "--etcd",
        type=Path,
        metavar="DIR",
        help="compare with the etcd in DIR, which may be another installation of petcd",
    )
    parser.add_argument(
        "--release",
        choices=[*RELEASES, "all", "none"],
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
    parser.add_argument(
        "--readme",
        action="store_true",
        help=f"run the setup {README_SETUP}, and update the tables in the docs",
    )
    chosen = parser.parse_args(arguments)
    for name in chosen.names:
        if name not in LOADS:
            parser.error(f"no load {name!r}; --help lists the loads")
    if chosen.time_limit < 1:
        parser.error("--time-limit must be at least 1")
    if chosen.repeat is not None and chosen.repeat < 1:
        parser.error("--repeat must be at least 1")
    if chosen.readme and (chosen.names or chosen.setup or chosen.quick or chosen.etcd):
        parser.error("--readme needs a complete run against the default etcd")
    if chosen.readme and chosen.together:
        parser.error("--readme needs the servers to take turns")
    if chosen.readme:
        chosen.setup = README_SETUP
    if chosen.plain:
        os.environ.pop("PETCD_COMPILED", None)
    if chosen.etcd:
        if not (chosen.etcd / "etcd").is_file():
            parser.error(f"there is no etcd in {chosen.etcd}")
        os.environ["PETCD_REAL_ETCD"] = str(chosen.etcd.resolve())
    has_default = compiled() and not (chosen.quick or chosen.readme)
    release = chosen.release or (LAST_RELEASE if has_default else "none")
    chosen.releases = [each for each in reversed(RELEASES) if release in (each, "all")]
    if chosen.together and not chosen.releases:
        parser.error("--together needs a --release to compare with")
    return chosen


def other_kinds(setup: str, chosen: argparse.Namespace) -> list[str]:
    """Return the servers that a setup compares with the current build. Ratios are to the first."""
    has_plain = chosen.with_plain and not SETUPS[setup].round_trip_s
    return [*["etcd"] * (not chosen.together), *[PLAIN] * has_plain, *chosen.releases]


async def run_load(
    name: str, targets: list[Target], count: int | None, chosen: argparse.Namespace
) -> list[Rounds]:
    """Run `count` rounds, or as many as the ratio needs. The servers take turns to go first."""
    servers: dict[Target, Rounds] = {target: [] for target in targets}
    duration_s, started_s = 0.2 if chosen.quick else 2.0, time.monotonic()
    while True:
        for turn in [targets] if chosen.together else [[target] for target in targets]:
            start = asyncio.Barrier(len(turn))
            running = (target.run(LOADS[name], duration_s, start) for target in turn)
            for target, figures in zip(turn, await asyncio.gather(*running), strict=True):
                servers[target].append(figures)
        targets = targets[1:] + targets[:1]
        ratios, elapsed_s = main_ratios(name, [*servers.values()]), time.monotonic() - started_s
        goes_on = (
            len(ratios) < count if count else needs_round(ratios, elapsed_s, chosen.time_limit)
        )
        if not goes_on:
            return [*servers.values()]


async def run_setup(setup: str, chosen: argparse.Namespace, say: Callable[[str], None]) -> Rows:
    """Run the loads against all servers, and return the figures of every round."""
    program = build_go_program(SOURCE)
    keys, count = (QUICK_KEYS, 1) if chosen.quick else (KEYS, chosen.repeat)
    rows: Rows = {}
    delays = SETUPS[setup]
    default = [name for name, load in LOADS.items() if delays.round_trip_s or not load.pause_s]
    kinds = ["petcd", *other_kinds(setup, chosen)]
    # Of two equal clusters that run together, the one that started first is measurably slower.
    start_orders = [kinds[::-1], kinds] if chosen.together else [kinds]
    for start_order in start_orders:
        async with AsyncExitStack() as stack:
            targets = {
                kind: await stack.enter_async_context(running_target(kind, delays, program, keys))
                for kind in start_order
            }
            for name in dict.fromkeys(chosen.names or default):
                servers = rows.setdefault(name, [[] for _ in kinds])
                wanted = len(servers[0]) or count  # Both start orders get equally many rounds.
                added = await run_load(name, [targets[kind] for kind in kinds], wanted, chosen)
                rows[name] = [old + new for old, new in zip(servers, added, strict=True)]
                if start_order is kinds:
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
        flags = (
            f"--repeat {chosen.repeat}" if chosen.repeat else f"--time-limit {chosen.time_limit}"
        )
        flags += " --with-plain" * chosen.with_plain
        write_pages(ROOT, titles[README_SETUP], results[README_SETUP], flags)
    return 0
