"""The command line of `./dev bench idle`, and its tables."""

import argparse
import asyncio
from collections.abc import Awaitable, Callable

from bench.idle import wear
from bench.idle.trial import Cost, Trial, cost_per_second
from bench.scenario_options import add_build_options, select_build
from testkit.servers import real_version

MB_PER_DAY = 86_400 / 1e6  # of one byte per second
HEADER = (
    "| Members | Server | Cluster traffic, MB/day | CPU per member | Wake-ups/s per member "
    "| Disk writes per member, MB/day |\n| ---: | --- | ---: | ---: | ---: | ---: |"
)
WEAR_HEADER = (
    "| Members | Server | Device writes per member, kB/put | GB/day |\n| ---: | --- | ---: | ---: |"
)


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench idle",
        description="Measures what clusters without clients use: petcd, petcd with a continuous "
        "backup, and etcd, all at the same time. Needs Linux with user namespaces, unshare and ip. "
        "Then measures the bytes that reach the disk under a light load, which needs root.",
    )
    add = parser.add_argument
    add("--members", type=int, nargs="+", default=[1, 3], metavar="N", help="the cluster sizes")
    add("--seconds", type=int, default=120, metavar="N", help="how long to measure each size")
    add("--only", choices=("idle", "wear"), help="measure only idle members or only a light load")
    add_build_options(parser)
    parser.set_defaults(etcd=None)  # selects the newest etcd
    chosen = parser.parse_args(arguments)
    if min(chosen.seconds, *chosen.members) < 1:
        parser.error("--members and --seconds must be at least 1")
    select_build(parser, chosen)
    return chosen


def cells(cost: Cost, members: int) -> str:
    """Format what a cluster uses per second."""
    return (
        f"{cost.network_bytes * MB_PER_DAY:,.0f} | {cost.cpu_s / members:.2%} | "
        f"{cost.wakeups / members:.0f} | {cost.disk_bytes / members * MB_PER_DAY:,.0f}"
    )


def wear_cells(device_bytes_per_s: float) -> str:
    """Format what one member writes per second under the light load."""
    per_put = device_bytes_per_s / wear.PUTS_PER_S
    return f"{per_put / 1e3:.1f} | {device_bytes_per_s * MB_PER_DAY / 1e3:.1f}"


async def _table[ResultT](
    chosen: argparse.Namespace,
    say: Callable[[str], None],
    measure: Callable[[Trial], Awaitable[ResultT]],
    row: Callable[[ResultT, int], str],
) -> int:
    code = 0
    for members in chosen.members:
        petcd = Trial("petcd", str(chosen.petcd or ""), members, False, chosen.seconds)
        trials = {
            "petcd": petcd,
            "petcd with a backup": petcd._replace(has_backup=True),
            f"etcd {real_version()}": petcd._replace(kind="etcd", program=""),
        }
        results = await asyncio.gather(*map(measure, trials.values()), return_exceptions=True)
        for name, result in zip(trials, results, strict=True):
            if isinstance(result, BaseException):
                say(f"| {members} | {name} | failed: {result} |")
                code = 1
            else:
                say(f"| {members} | {name} | {row(result, members)} |")
    return code


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Measure each cluster size, pass each line of output to `say`, and return the exit code."""
    code = 0
    if chosen.only != "wear":
        say(HEADER)
        code |= await _table(chosen, say, cost_per_second, cells)
        say("")
    if chosen.only != "idle":
        say(WEAR_HEADER)
        code |= await _table(chosen, say, wear.bytes_per_second, lambda rate, _: wear_cells(rate))
    return code
