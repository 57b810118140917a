"""The command line of `./dev faults`, which injects faults under load and checks the history."""

import argparse
import sys

import uvloop

from faults.cycles import Outcome, draw_faults, run_with_faults
from faults.duplicates import AT_MOST_ONCE
from faults.go_client import GoClient, build, counts
from faults.kinds import BY_NAME, FAULTS
from faults.soak import soak
from faults.verdict import save_history
from testkit.etcd_releases import SERIES
from testkit.go_programs import GoUnavailable
from testkit.servers import ServerFailed

CYCLES_PER_CLUSTER = 20


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev faults",
        description="Inject faults into a cluster under load and check the clients' history. "
        "`./dev faults disasters` runs the disaster matrix instead, and `./dev faults lifecycle` "
        "the operations of a production cluster.",
        epilog="faults: " + ", ".join(BY_NAME),
    )
    parser.add_argument("--cycles", type=int, default=20, metavar="N", help="number of faults")
    parser.add_argument(
        "--minutes",
        type=float,
        metavar="N",
        help="run a soak test for N minutes, with a fault every 20 s; ignores --cycles and --only",
    )
    parser.add_argument("--seed", type=int, default=2379, help="random seed for faults and load")
    parser.add_argument(
        "--members",
        help="comma-separated list with `petcd` or `etcd` for each member "
        "(default: petcd,petcd,petcd, or petcd,etcd,etcd with --etcd)",
    )
    parser.add_argument(
        "--etcd",
        choices=SERIES,
        help="run the latest release of this series as the etcd members, instead of etcd 3.5.1; "
        "the release is built with Go",
    )
    parser.add_argument(
        "--only", action="append", metavar="FAULT", help="inject only this fault (repeatable)"
    )
    parser.add_argument(
        "--go-client",
        choices=("auto", "direct", "proxy", "off"),
        default="auto",
        help="also write through etcd's Go client, connected directly to the members or through "
        "petcd's gRPC proxy (default: auto, which is direct if the client can be built)",
    )
    chosen = parser.parse_args(arguments)
    unknown = set(chosen.only or ()) - set(BY_NAME)
    if unknown:
        parser.error(f"unknown fault {unknown.pop()!r}; choose from {', '.join(BY_NAME)}")
    members = chosen.members or ("petcd,etcd,etcd" if chosen.etcd else "petcd,petcd,petcd")
    kinds = members.split(",")
    if set(kinds) - {"petcd", "etcd"}:
        parser.error(f"--members accepts only petcd and etcd, not {members}")
    if chosen.etcd and "etcd" not in kinds:
        parser.error("--etcd has no effect, because --members lists no etcd member")
    etcd = f"etcd-{chosen.etcd}" if chosen.etcd else "etcd"
    chosen.kinds = [etcd if kind == "etcd" else kind for kind in kinds]
    return chosen


def report(outcome: Outcome) -> list[str]:
    verdict = outcome.verdict
    slowest = max((cycle.recovery_s for cycle in outcome.cycles), default=0.0)
    sent, acknowledged = counts(outcome.history)
    duplicates = sum(violation.invariant == AT_MOST_ONCE for violation in verdict.violations)
    go = (
        f"Go client: {sent} writes, {acknowledged} acknowledged; "
        f"{duplicates} values were written more than once"
    )
    return [
        f"{len(outcome.cycles)} faults, {verdict.operations} operations "
        f"({verdict.unknown} of unknown outcome), {verdict.events} watch events, "
        f"slowest recovery {slowest:.1f} s",
        *([go] if sent else []),
        *(f"INVALID RUN: {reason}" for reason in outcome.invalid_reasons),
        *(f"VIOLATION: {violation}" for violation in verdict.violations[:20]),
    ]


def go_client(mode: str) -> GoClient | None:
    """Build the Go client for a `--go-client` mode. Raises GoUnavailable unless it is optional."""
    if mode == "off":
        return None
    try:
        return GoClient(build(), through_proxy=mode == "proxy")
    except GoUnavailable as error:
        if mode != "auto":
            raise
        say(f"running without etcd's Go client: {error}")
        return None


async def campaign(chosen: argparse.Namespace, go: GoClient | None) -> int:
    """Runs the faults, prints their summary, and returns the exit code."""
    kinds = chosen.kinds
    if chosen.minutes:
        soaked = await soak(kinds, chosen.minutes, chosen.seed, say, go)
        for line in (*report(soaked.outcome), *soaked.lines()):
            say(line)
        if soaked.outcome.is_bad:
            say(f"history: {save_history(soaked.outcome.history, chosen.seed)}")
        return int(soaked.outcome.is_bad)
    among = [BY_NAME[name] for name in chosen.only] if chosen.only else FAULTS
    faults = draw_faults(chosen.cycles, chosen.seed, among)
    bad = 0
    for first in range(0, len(faults), CYCLES_PER_CLUSTER):
        some, seed = faults[first : first + CYCLES_PER_CLUSTER], chosen.seed + first
        outcome = await run_with_faults(kinds, some, seed, say, go)
        for line in report(outcome):
            say(line)
        if outcome.is_bad:
            bad += 1
            say(f"history: {save_history(outcome.history, seed)}")
    return 1 if bad else 0


def say(line: str) -> None:
    print(line, flush=True)


def main(arguments: list[str]) -> int:
    chosen = options(arguments)
    try:
        return uvloop.run(campaign(chosen, go_client(chosen.go_client)))
    except (GoUnavailable, ServerFailed) as error:
        print(f"faults: {error}", file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
