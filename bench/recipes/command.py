"""The command line of `./dev bench recipes`."""

import argparse
import logging
import os
from collections.abc import Callable

from bench.recipes import coordination, messaging, redis_streams
from bench.recipes.meter import FACTOR, has_grown, measure
from testkit.servers import running

CASES = messaging.CASES | coordination.CASES
PARTS = ("costs", "redis")


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench recipes",
        description="Counts each recipe's requests and bytes per operation at two sizes, and exits "
        "with 1 if either grows by more than half. Then compares rates with Redis Streams.",
        epilog="cases: " + ", ".join(CASES),
    )
    parser.add_argument("names", nargs="*", metavar="NAME", help="costs, redis or a single case")
    parser.add_argument("--quick", action="store_true", help="use small sizes and one round")
    parser.add_argument(
        "--server", choices=("petcd", "etcd"), default="petcd", help="the server to use"
    )
    parser.add_argument("--plain", action="store_true", help="use petcd without mypyc compilation")
    chosen = parser.parse_args(arguments)
    if unknown := [name for name in chosen.names if name not in (*PARTS, *CASES)]:
        parser.error(f"no case {unknown[0]!r}; there are {', '.join([*PARTS, *CASES])}")
    if chosen.plain:
        os.environ.pop("PETCD_COMPILED", None)
    chosen.names = chosen.names or PARTS
    return chosen


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Run the chosen parts, pass each line of output to `say`, and return the exit code."""
    names = [name for name in CASES if {name, "costs"} & set(chosen.names)]
    logger = logging.getLogger("petcd.client")
    logger.disabled = True  # Handlers fail on purpose.
    try:
        grown = await _costs(names, chosen, say) if names else []
    finally:
        logger.disabled = False
    if "redis" in chosen.names:
        await redis_streams.compare(chosen.server, say, is_quick=chosen.quick)
    if grown:
        say(f"the cost grew by more than half: {', '.join(grown)}")
    return 1 if grown else 0


async def _costs(
    names: list[str], chosen: argparse.Namespace, say: Callable[[str], None]
) -> list[str]:
    """Print a row for each case, and return the cases whose cost grew."""
    grown = []
    say(f"{'per operation':20}{'sizes':26}{'requests':>14}{'bytes':>16}{'server CPU, ms':>18}")
    async with running(chosen.server, "--unsafe-no-fsync") as server:
        for name in names:
            case = CASES[name]
            size = case.small if chosen.quick else case.size
            usual, large = [await measure(server, case, each) for each in (size, FACTOR * size)]
            if has_grown(usual, large) and not (case.grows_on_etcd and chosen.server == "etcd"):
                grown.append(name)
            sizes = f"{size}, {FACTOR * size} {case.what}"
            say(
                f"{name:20}{sizes:26}{usual.requests:7.2f}{large.requests:7.2f}"
                f"{usual.bytes:8.0f}{large.bytes:8.0f}{usual.server_ms:9.1f}{large.server_ms:9.1f}"
                + ("  GREW" if name in grown else "")
            )
    return grown
