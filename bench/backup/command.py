"""The command line of `./dev bench backup`."""

import argparse
from collections.abc import Awaitable, Callable, Mapping

from bench.backup.scenarios import SCENARIOS, Result
from bench.h2load import LoadFailed
from bench.scenario_options import scenario_options
from testkit.connection import GrpcError
from testkit.servers import ServerFailed

QUICK_SCALE = 0.05


def options(arguments: list[str]) -> argparse.Namespace:
    return scenario_options(
        arguments,
        name="backup",
        description="Measures petcd with --backup-dir.",
        scenarios=SCENARIOS,
        servers=(),
        quick_help="use a twentieth of the load",
    )


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Run the chosen scenarios, pass each line of output to `say`, and return the exit code."""
    return await run_scenarios(SCENARIOS, chosen, say)


async def run_scenarios(
    scenarios: Mapping[str, Callable[[float], Awaitable[Result]]],
    chosen: argparse.Namespace,
    say: Callable[[str], None],
) -> int:
    """Run scenarios that each take the fraction of their full load. Return the exit code."""
    missed: list[str] = []
    for name in chosen.names or scenarios:
        say(f"{name}: {scenarios[name].__doc__}")
        try:
            result = await scenarios[name](QUICK_SCALE if chosen.quick else 1.0)
        except (ServerFailed, LoadFailed, GrpcError, OSError, TimeoutError) as error:
            say(f"  failed: {str(error) or type(error).__name__}")
            missed.append(name)
            continue
        say(f"  {result.text}")
        if not result.is_met:
            missed.append(name)
    say("petcd missed: " + ", ".join(missed) if missed else "petcd met every target")
    return 1 if missed else 0
