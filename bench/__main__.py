"""The command-line interface of the benchmarks. Run `./dev bench --help` for its options."""

import argparse
import fcntl
import os
import shlex
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import uvloop

from bench.aging import command as aging
from bench.backup import command as backup
from bench.disk import fsync_times
from bench.disturbance import Disturbance
from bench.failover import command as failover
from bench.features import command as features
from bench.groups import GROUPS, QUICK, Group, Sizes
from bench.growth import command as growth
from bench.h2load import LoadFailed
from bench.idle import command as idle
from bench.loads import command as loads
from bench.loads import proxy, storm
from bench.measures import BY_NAME
from bench.neighbours import command as neighbours
from bench.overload import command as overload
from bench.recipes import command as recipes
from bench.report import Report, Runs, machine, text, write_json, write_pages
from bench.scale import command as scale
from bench.usage import command as usage
from testkit import etcd_releases
from testkit.connection import GrpcError
from testkit.requests import MILLION_STRIDE, PutTxns
from testkit.servers import ROOT, SCRATCH, ServerFailed, real_version

SERVERS = ("petcd", "etcd")
FAILURES = (LoadFailed, ServerFailed, GrpcError, OSError, TimeoutError)
PEAKS = "peaks"  # the suite that consists of `GROUPS`
PEAKS_OPTIONS = ("--only", "--keys", "--server", "--json")  # the options that `loads` lacks
# The other suites, which have their own options and tables.
SUITES = {
    "loads": (loads.options, loads.run),
    "storm": (storm.options, storm.run),
    "proxy": (proxy.options, proxy.run),
    "overload": (overload.options, overload.run),
    "neighbours": (neighbours.options, neighbours.run),
    "failover": (failover.options, failover.run),
    "backup": (backup.options, backup.run),
    "scale": (scale.options, scale.run),
    "growth": (growth.options, growth.run),
    "features": (features.options, features.run),
    "recipes": (recipes.options, recipes.run),
    "aging": (aging.options, aging.run),
    "usage": (usage.options, usage.run),
    "idle": (idle.options, idle.run),
}


def options(arguments: list[str]) -> argparse.Namespace:
    names = [group.name for group in GROUPS]
    parser = argparse.ArgumentParser(
        prog=f"./dev bench {PEAKS}",
        description="Measures the peak performance of single operations, most of them on a "
        "single key, on petcd and then on etcd.",
        epilog="groups: " + "; ".join(f"{group.name}: {group.meaning}" for group in GROUPS),
    )
    parser.add_argument("names", nargs="*", metavar="GROUP", help="run only these benchmark groups")
    parser.add_argument(
        "--only",
        action="append",
        default=[],
        metavar="GROUP",
        help="run only this group; can be repeated",
    )
    parser.add_argument(
        "--quick", action="store_true", help="run one round with a fifth of the load"
    )
    parser.add_argument(
        "--repeat", type=int, metavar="N", help="number of rounds for the short groups"
    )
    parser.add_argument(
        "--keys", type=int, metavar="N", help="number of keys for the million-key group"
    )
    parser.add_argument("--server", choices=SERVERS, help="benchmark only this server")
    parser.add_argument(
        "--etcd", type=Path, metavar="DIR", help="compare with the etcd and etcdctl in DIR"
    )
    parser.add_argument(
        "--json", type=Path, metavar="FILE", help="file to write the results to, as JSON"
    )
    parser.add_argument(
        "--plain", action="store_true", help="benchmark petcd without mypyc compilation"
    )
    parser.add_argument(
        "--readme", action="store_true", help="update the result tables in the docs"
    )
    chosen = parser.parse_args(arguments)
    if chosen.plain:
        os.environ.pop("PETCD_COMPILED", None)
    if chosen.etcd:
        missing = [name for name in ("etcd", "etcdctl") if not (chosen.etcd / name).is_file()]
        if missing:
            parser.error(f"there is no {missing[0]} in {chosen.etcd}")
        os.environ["PETCD_REAL_ETCD"] = str(chosen.etcd.resolve())
    chosen.names += chosen.only
    unknown = [name for name in chosen.names if name not in names]
    if unknown:
        parser.error(f"no group {unknown[0]!r}; there are {', '.join(names)}")
    keys = chosen.keys
    if keys is not None and (
        keys < 1000 or keys % PutTxns.PUTS_PER_TXN or not keys % MILLION_STRIDE
    ):
        parser.error(f"--keys must be a multiple of {PutTxns.PUTS_PER_TXN} and at least 1000")
    return chosen


class Screen:
    """Progress on stderr: one line that changes on a terminal, a line a step elsewhere."""

    def __init__(self) -> None:
        self.start = time.monotonic()
        self.where = "bench"
        self.live = sys.stderr.isatty()

    def say(self, what: str) -> None:
        line = f"{time.monotonic() - self.start:6.0f} s  {self.where}: {what}"
        if self.live:
            line, end = f"\r\x1b[K{line}", ""
        else:
            end = "\n"
        print(line, end=end, file=sys.stderr, flush=True)

    def clear(self) -> None:
        if self.live:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)


@contextmanager
def alone(screen: Screen) -> Iterator[None]:
    """Allow only one benchmark at a time, because concurrent runs distort each other."""
    SCRATCH.mkdir(parents=True, exist_ok=True)
    with open(SCRATCH / "lock", "w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            screen.say("waiting for another benchmark to finish")
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


async def run_rounds(
    group: Group, rounds: int, sizes: Sizes, servers: list[str], screen: Screen, into: Report
) -> None:
    """Each round runs every server once, and each round begins with another."""
    for number in range(rounds):
        order = servers if number % 2 == 0 else servers[::-1]
        for kind in order:
            screen.where = f"{group.name} {number + 1}/{rounds}  {kind}"
            disturbance = Disturbance()
            try:
                values = await group.run(kind, sizes, screen.say)
            except FAILURES as error:
                into.failures.append(f"{group.name} on {kind}: {error or type(error).__name__}")
                continue
            into.disturbed.append((f"{group.name} {number + 1}", kind, disturbance.share()))
            record(into.runs, kind, values)


def record(runs: Runs, kind: str, values: dict[str, float]) -> None:
    for name, value in values.items():
        if name in BY_NAME:
            runs.setdefault(name, {}).setdefault(kind, []).append(value)


async def bench(chosen: argparse.Namespace, screen: Screen, command: str) -> Report:
    sizes = QUICK if chosen.quick else Sizes()
    if chosen.keys:
        sizes = sizes._replace(keys=chosen.keys)
    servers = [chosen.server] if chosen.server else list(SERVERS)
    wanted = [group for group in GROUPS if not chosen.names or group.name in chosen.names]
    report = Report(command, machine(real_version()), fsync_times(), {}, [], [])
    for group in wanted:
        rounds = chosen.repeat or (1 if chosen.quick else 3)
        if group.name == "perf" and chosen.quick and "perf" not in chosen.names:
            continue
        await run_rounds(group, 1 if group.long else rounds, sizes, servers, screen, report)
    return report


def suite_of(arguments: list[str]) -> tuple[str, list[str]]:
    """Returns the suite that a command line selects, and the arguments for that suite.

    The default is `loads`. A group or an option that only `peaks` has selects `peaks`.
    """
    if arguments and arguments[0] in (PEAKS, *SUITES):
        return arguments[0], arguments[1:]
    words = {word.partition("=")[0] for word in arguments}
    is_partial_update = "--readme" in words and words & {"--quick", "--etcd"}  # `loads` rejects it
    if is_partial_update or words & {*PEAKS_OPTIONS, *(group.name for group in GROUPS)}:
        return PEAKS, arguments
    if shutil.which("go") is None and not words & {"-h", "--help"}:
        print(f"bench: the suite `loads` needs Go; running `{PEAKS}` instead", file=sys.stderr)
        return PEAKS, arguments
    return "loads", arguments


def select_etcd(chosen: argparse.Namespace) -> None:
    """Makes the newest etcd that can be built the default, if this run starts a default etcd."""
    given = vars(chosen)
    if given.get("etcd") or given.get("server") == "petcd" or not {"etcd", "server"} & set(given):
        return
    for series in reversed(etcd_releases.SERIES):
        if not etcd_releases.cache_directory(series).exists():
            print(f"bench: building etcd {series} (a few minutes)", file=sys.stderr)
        try:
            os.environ["PETCD_REAL_ETCD"] = str(etcd_releases.build(series))
            print(f"bench: using etcd {etcd_releases.pinned_version(series)}", file=sys.stderr)
            return
        except etcd_releases.Unavailable as error:
            print(f"bench: {error}; trying an older etcd", file=sys.stderr)


def main(arguments: list[str]) -> int:
    suite, rest = suite_of(arguments)
    if arguments in (["-h"], ["--help"]):
        print(
            f"usage: ./dev bench [SUITE] [OPTIONS]\n\nsuites: {', '.join([*SUITES, PEAKS])}\n"
            "`./dev bench SUITE --help` describes a suite. The default suite is `loads`:\n"
        )
    if suite == PEAKS:
        return run_peaks(options(rest), shlex.join(["./dev", "bench", *arguments]))
    parse, run = SUITES[suite]
    chosen = parse(rest)
    select_etcd(chosen)
    with alone(Screen()):
        return uvloop.run(run(chosen, partial(print, flush=True)))


def run_peaks(chosen: argparse.Namespace, command: str) -> int:
    select_etcd(chosen)
    screen = Screen()
    try:
        real_version()
    except ServerFailed as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    if os.getloadavg()[0] > 0.7:
        screen.say(
            f"warning: other processes are running (load average {os.getloadavg()[0]:.1f}), "
            "so the results may be inaccurate"
        )
    with alone(screen):
        report = uvloop.run(bench(chosen, screen, command))
    screen.clear()
    print(text(report))
    path = chosen.json or ROOT / ".cache" / "bench" / "latest.json"
    write_json(path, report)
    print(f"figures: {path}")
    if chosen.readme:
        write_pages(ROOT, report)
    return 1 if report.failures else 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(130)
