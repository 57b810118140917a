"""The command line of `./dev bench aging`, and its report."""

import argparse
import sys
import time
from collections.abc import Awaitable, Callable

import petcd
from bench.aging.life import one_member, three_members
from bench.aging.pages import value_sizes
from bench.aging.planned_disks import planned_disks
from bench.aging.rates import cluster_rate, steady_rates
from bench.aging.verdicts import Settings, Verdict
from bench.scenario_options import add_build_options, scenario_options, select_build
from testkit.polling import WaitTimeout
from testkit.servers import ServerFailed

DAYS = 60
DAYS_MIN = 10  # The backup directory grows for five days, until retention removes the first files.
SCENARIOS: dict[str, Callable[[Settings], Awaitable[list[Verdict]]]] = {
    "rates": steady_rates,
    "cluster-rate": cluster_rate,
    "one-member": one_member,
    "three-members": three_members,
    "value-sizes": value_sizes,
    "planned-disks": planned_disks,
}
MARKS = {True: "ok", False: "MISSED", None: ""}


def options(arguments: list[str]) -> argparse.Namespace:
    def add_options(parser: argparse.ArgumentParser) -> None:
        parser.add_argument("--days", type=int, help=f"the age that is reached (default: {DAYS})")
        parser.add_argument("--seed", type=int, default=1, help="selects the keys and the sizes")
        add_build_options(parser)

    def check(parser: argparse.ArgumentParser, chosen: argparse.Namespace) -> None:
        if chosen.days is None:
            chosen.days = DAYS_MIN if chosen.quick else DAYS
        if chosen.days < DAYS_MIN:
            parser.error(f"--days must be at least {DAYS_MIN}")
        select_build(parser, chosen)

    return scenario_options(
        arguments,
        name="aging",
        description="Compresses months of use into minutes, on petcd and on etcd 3.7.",
        scenarios=SCENARIOS,
        servers=(),
        quick_help=f"run {DAYS_MIN} days, one rate and smaller stores",
        add_options=add_options,
        check=check,
    )


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Run the chosen scenarios, pass each line of output to `say`, and return the exit code."""
    python = str(chosen.petcd.with_name("python")) if chosen.petcd else sys.executable
    settings = Settings(python, chosen.days, chosen.seed, chosen.quick)
    missed = []
    for name in chosen.names or SCENARIOS:
        say(f"{name}: {SCENARIOS[name].__doc__}")
        began_s = time.monotonic()
        try:
            verdicts = await SCENARIOS[name](settings)
        except* (ServerFailed, petcd.errors.ClientError, WaitTimeout, OSError) as failures:
            verdicts = [Verdict("no result", repr(error), False) for error in failures.exceptions]
        for verdict in verdicts:
            say(f"  {MARKS[verdict.is_met]:7}{verdict.name}: {verdict.text}")
        say(f"  ({time.monotonic() - began_s:.0f} s)")
        missed += [f"{name} ({each.name})" for each in verdicts if each.is_met is False]
    say("petcd missed: " + ", ".join(missed) if missed else "petcd met every target")
    return 1 if missed else 0
