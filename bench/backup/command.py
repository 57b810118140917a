"""The command line of `./dev bench backup`."""

import argparse
from collections.abc import Callable

from bench.backup.scenarios import SCENARIOS
from bench.connection import GrpcError
from bench.h2load import LoadFailed
from bench.servers import ServerFailed

QUICK_SCALE = 0.05


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench backup",
        description="Measures petcd with --backup-dir. Exits with 1 if petcd misses a target.",
        epilog="scenarios:\n"
        + "\n".join(f"  {name:9}{run.__doc__}" for name, run in SCENARIOS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("names", nargs="*", metavar="SCENARIO", help="run only these scenarios")
    parser.add_argument("--quick", action="store_true", help="use a twentieth of the load")
    chosen = parser.parse_args(arguments)
    for name in chosen.names:
        if name not in SCENARIOS:
            parser.error(f"no scenario {name!r}; --help lists the scenarios")
    return chosen


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Run the chosen scenarios, pass each line of output to `say`, and return the exit code."""
    missed: list[str] = []
    for name in chosen.names or SCENARIOS:
        say(f"{name}: {SCENARIOS[name].__doc__}")
        try:
            result = await SCENARIOS[name](QUICK_SCALE if chosen.quick else 1.0)
        except (ServerFailed, LoadFailed, GrpcError, OSError, TimeoutError) as error:
            say(f"  failed: {str(error) or type(error).__name__}")
            missed.append(name)
            continue
        say(f"  {result.text}")
        if not result.is_met:
            missed.append(name)
    say("petcd missed: " + ", ".join(missed) if missed else "petcd met every target")
    return 1 if missed else 0
