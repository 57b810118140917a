"""The command line of `./dev bench usage`."""

import argparse
from collections.abc import Callable

from bench.backup.command import run_scenarios
from bench.scenario_options import scenario_options
from bench.usage.scenarios import SCENARIOS


def options(arguments: list[str]) -> argparse.Namespace:
    return scenario_options(
        arguments,
        name="usage",
        description="Measures `petcd usage`, `petcd top` and the request accounting.",
        scenarios=SCENARIOS,
        servers=(),
        quick_help="use a twentieth of the load",
    )


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Run the chosen scenarios, pass each line of output to `say`, and return the exit code."""
    return await run_scenarios(SCENARIOS, chosen, say)
