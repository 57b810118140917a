"""The command-line options that several benchmarks share."""

import argparse
import os
from collections.abc import Callable, Collection, Mapping
from pathlib import Path


def add_build_options(parser: argparse.ArgumentParser) -> None:
    """Add `--petcd` and `--plain`. Call `select_build` with the parsed arguments."""
    add = parser.add_argument
    add("--petcd", type=Path, metavar="PROGRAM", help="petcd's `etcd` in a virtual environment")
    add("--plain", action="store_true", help="do not compile petcd with mypyc")


def select_build(parser: argparse.ArgumentParser, chosen: argparse.Namespace) -> None:
    """Check `--petcd`, and keep servers from using the compiled copy if another build is chosen."""
    if chosen.petcd:
        chosen.petcd = chosen.petcd.resolve()
        if not (chosen.petcd.is_file() and chosen.petcd.with_name("python").is_file()):
            parser.error(f"{chosen.petcd} is not a program in a virtual environment")
    if chosen.plain or chosen.petcd:
        os.environ.pop("PETCD_COMPILED", None)


def scenario_options(
    arguments: list[str],
    *,
    name: str,
    description: str,
    scenarios: Mapping[str, object],
    servers: Collection[str],
    quick_help: str,
    add_options: Callable[[argparse.ArgumentParser], None] = lambda parser: None,
    check: Callable[[argparse.ArgumentParser, argparse.Namespace], None] = lambda *_: None,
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
    add_options(parser)
    chosen = parser.parse_args(arguments)
    check(parser, chosen)
    for scenario in chosen.names:
        if scenario not in scenarios:
            parser.error(f"no scenario {scenario!r}; --help lists the scenarios")
    return chosen
