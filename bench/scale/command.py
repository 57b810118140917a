"""The command line of `./dev bench scale`, and its table of results."""

import argparse
import shutil
from collections.abc import Callable

from bench.h2load import LoadFailed
from bench.scale.trial import Size, Trial, megabytes
from testkit.connection import GrpcError
from testkit.servers import ROOT, ServerFailed

SERVERS = ("petcd", "etcd")
VALUE_BYTES_MAX = 1 << 20
# The leader has its database and a snapshot, and the new member demands space for two more copies.
COPIES_ON_DISK = 4
ROW_OVERHEAD_BYTES = 100
WAL_BYTES = 500_000_000


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench scale",
        description="Loads distinct keys into a petcd member and then an etcd member. Measures "
        "the memory, a restart, a compaction, the catch-up of a second member, and the longest "
        "stall of a reading client. Needs free disk space of four times the store's size.",
    )
    parser.add_argument(
        "--keys", type=int, default=1_000_000, metavar="N", help="number of keys (default: 1000000)"
    )
    parser.add_argument(
        "--value-bytes", type=int, default=64, metavar="N", help="size of each value (default: 64)"
    )
    parser.add_argument("--server", choices=SERVERS, help="benchmark only this server")
    parser.add_argument(
        "--quick", action="store_const", const=10_000, dest="keys", help="use 10,000 keys"
    )
    parser.add_argument(
        "--catch-up",
        action="store_true",
        help="only load the keys and add the second member, which gets a snapshot at any size",
    )
    chosen = parser.parse_args(arguments)
    if chosen.keys < 1:
        parser.error("--keys must be at least 1")
    if not 0 <= chosen.value_bytes <= VALUE_BYTES_MAX:
        parser.error(f"--value-bytes must be between 0 and {VALUE_BYTES_MAX}")
    needed = WAL_BYTES + COPIES_ON_DISK * chosen.keys * (chosen.value_bytes + ROW_OVERHEAD_BYTES)
    free = shutil.disk_usage(ROOT).free
    if free < needed:
        parser.error(
            f"this store needs {megabytes(needed)} of disk space, but only {megabytes(free)} are "
            "free; use fewer keys or smaller values"
        )
    return chosen


def table(columns: dict[str, dict[str, str]]) -> str:
    """Format each server's figures as a column of a Markdown table."""
    titles = dict.fromkeys(title for figures in columns.values() for title in figures)
    rows = [["Measure", *columns], ["---", *["---:"] * len(columns)]]
    rows += [[title, *(each.get(title, "-") for each in columns.values())] for title in titles]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Run the benchmark, pass each line of output to `say`, and return the exit code."""
    size = Size(chosen.keys, chosen.value_bytes)
    columns: dict[str, dict[str, str]] = {}
    code = 0
    for server in [chosen.server] if chosen.server else SERVERS:
        say(f"{server}: {size.keys:,} keys with values of {size.value_bytes:,} bytes")
        trial = Trial(server, size, say)
        try:
            await trial.run(only_catch_up=chosen.catch_up)
        except (LoadFailed, ServerFailed, GrpcError, OSError, TimeoutError) as error:
            say(f"  failed: {str(error) or type(error).__name__}")
            code = 1
        columns[server] = trial.figures
    say("\n" + table(columns))
    return code
