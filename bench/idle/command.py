"""The command line of `./dev bench idle`, and its table."""

import argparse
import asyncio
from collections.abc import Callable

from bench.idle.trial import Cost, Trial, cost_per_second
from bench.scenario_options import add_build_options, select_build
from testkit.servers import real_version

MB_PER_DAY = 86_400 / 1e6  # of one byte per second
HEADER = (
    "| Members | Server | Cluster traffic, MB/day | CPU per member | Wake-ups/s per member "
    "| Disk writes per member, MB/day |\n| ---: | --- | ---: | ---: | ---: | ---: |"
)


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench idle",
        description="Measures what clusters without clients use: petcd, petcd with a continuous "
        "backup, and etcd, all at the same time. Needs Linux with user namespaces, unshare and ip.",
    )
    add = parser.add_argument
    add("--members", type=int, nargs="+", default=[1, 3], metavar="N", help="the cluster sizes")
    add("--seconds", type=int, default=120, metavar="N", help="how long to measure each size")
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


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Measure each cluster size, pass each line of output to `say`, and return the exit code."""
    say(HEADER)
    code = 0
    for members in chosen.members:
        petcd = Trial("petcd", str(chosen.petcd or ""), members, False, chosen.seconds)
        trials = {
            "petcd": petcd,
            "petcd with a backup": petcd._replace(has_backup=True),
            f"etcd {real_version()}": petcd._replace(kind="etcd", program=""),
        }
        costs = await asyncio.gather(*map(cost_per_second, trials.values()), return_exceptions=True)
        for name, cost in zip(trials, costs, strict=True):
            if isinstance(cost, Cost):
                say(f"| {members} | {name} | {cells(cost, members)} |")
            else:
                say(f"| {members} | {name} | failed: {cost} |")
                code = 1
    return code
