"""The command-line options that all benchmarks with named scenarios share."""

import argparse
from collections.abc import Collection, Mapping


def scenario_options(
    arguments: list[str],
    *,
    name: str,
    description: str,
    scenarios: Mapping[str, object],
    servers: Collection[str],
    quick_help: str,
) -> argparse.Namespace:
    """Parse the arguments of `./dev bench NAME`. Without `servers`, there is no `--server`."""
    width = max(map(len, scenarios)) + 2
    parser = argparse.ArgumentParser(
        prog=f"./dev bench {name}",
        description=f"{description} Exits with 1 if petcd misses a target.",
        epilog="scenarios:\n"
        + "\n".join(f"  {scenario:{width}}{run.__doc__}" for scenario, run in scenarios.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("names", nargs="*", metavar="SCENARIO", help="run only these scenarios")
    if servers:
        parser.add_argument("--server", choices=servers, help="benchmark only this server")
    parser.add_argument("--quick", action="store_true", help=quick_help)
    chosen = parser.parse_args(arguments)
    for scenario in chosen.names:
        if scenario not in scenarios:
            parser.error(f"no scenario {scenario!r}; --help lists the scenarios")
    return chosen
