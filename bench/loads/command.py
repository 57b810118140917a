"""The command line of `./dev bench loads`, and its tables of results."""

import argparse
import os
from collections.abc import Callable
from pathlib import Path
from statistics import median

from bench.loads.setups import LOADS, SETUPS, SOURCE, Figures, running_target
from bench.measures import Unit
from bench.report import machine, shown
from testkit.go_programs import GoUnavailable, build_go_program
from testkit.results import write_between_marks
from testkit.servers import ROOT, ServerFailed, real_version

KEYS, QUICK_KEYS = 100_000, 2_000
Rows = dict[str, tuple[Figures, Figures]]  # petcd's and the other server's figures, by load


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench loads",
        description=f"Runs application workloads on {KEYS:,} keys through etcd's Go client, "
        "against petcd and the newest etcd that Go can build, in alternating rounds.",
        epilog="loads:\n" + "\n".join(f"  {name:11}{load.title}" for name, load in LOADS.items()),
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
    parser.add_argument("--plain", action="store_true", help="do not compile petcd with mypyc")
    parser.add_argument("--readme", action="store_true", help="update the tables in the docs")
    chosen = parser.parse_args(arguments)
    for name in chosen.names:
        if name not in LOADS:
            parser.error(f"no load {name!r}; --help lists the loads")
    if chosen.repeat < 1:
        parser.error("--repeat must be at least 1")
    if chosen.readme and (chosen.names or chosen.setup or chosen.quick or chosen.etcd):
        parser.error("--readme needs a complete run against the default etcd")
    if chosen.plain:
        os.environ.pop("PETCD_COMPILED", None)
    if chosen.etcd:
        if not (chosen.etcd / "etcd").is_file():
            parser.error(f"there is no etcd in {chosen.etcd}")
        os.environ["PETCD_REAL_ETCD"] = str(chosen.etcd.resolve())
    return chosen


def heading(other: str) -> str:
    return (
        f"| Load | petcd | {other} | Throughput | p99 latency | CPU per operation |\n"
        "| --- | ---: | ---: | ---: | ---: | ---: |"
    )


def row(name: str, ours: Figures, theirs: Figures) -> str:
    """Format both rates, and petcd's figures as multiples of the other server's."""
    rates = [shown(figures.rate, Unit.PER_SECOND) for figures in (ours, theirs)]
    ratios = [f"{a / b:.2f}x" if b else "-" for a, b in zip(ours, theirs, strict=True)]
    return f"| {' | '.join([LOADS[name].title, *rates, *ratios])} |"


def table(other: str, rows: Rows) -> str:
    return "\n".join([heading(other), *(row(name, *both) for name, both in rows.items())])


async def run_setup(setup: str, chosen: argparse.Namespace, say: Callable[[str], None]) -> Rows:
    """Run the loads against both servers, which take turns to go first. Return the medians."""
    program = build_go_program(SOURCE)
    keys, rounds, duration_s = (QUICK_KEYS, 1, 0.2) if chosen.quick else (KEYS, chosen.repeat, 2.0)
    rows: Rows = {}
    async with (
        running_target("petcd", setup, program, keys) as ours,
        running_target("etcd", setup, program, keys) as theirs,
    ):
        for name in chosen.names or LOADS:
            runs: dict[object, list[Figures]] = {ours: [], theirs: []}
            for number in range(rounds):
                for target in (theirs, ours) if number % 2 else (ours, theirs):
                    runs[target].append(await target.run(LOADS[name], duration_s))
            first, second = (Figures(*map(median, zip(*r, strict=True))) for r in runs.values())
            rows[name] = (first, second)
            say(row(name, first, second))
    return rows


def write_pages(root: Path, other: str, results: dict[str, Rows], rounds: int) -> None:
    """Write all tables to performance.md, and the production table to the README."""
    about = machine(other)
    conditions = ", ".join(about[field] for field in ("processor", "build", "when"))
    parts = [f"Measured with `./dev bench loads --repeat {rounds} --readme` ({conditions})."]
    for setup, rows in results.items():
        parts += [f"### {SETUPS[setup]}", table(other, rows)]
    write_between_marks(root / "docs/reference/performance.md", "\n\n".join(parts), "loads")
    write_between_marks(root / "README.md", table(other, results["production"]), "loads")


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Run the chosen setups, pass each line of the tables to `say`, and return the exit code."""
    results: dict[str, Rows] = {}
    try:
        other = str(chosen.etcd) if chosen.etcd else f"etcd {real_version()}"
        for setup in [chosen.setup] if chosen.setup else SETUPS:
            say(f"\n{SETUPS[setup]}\n\n{heading(other)}")
            results[setup] = await run_setup(setup, chosen, say)
    except (GoUnavailable, ServerFailed) as error:
        say(f"failed: {error}")
        return 1
    if chosen.readme:
        write_pages(ROOT, other, results, chosen.repeat)
    return 0
