"""The command line of `./dev bench neighbours`, and its comparison of petcd with etcd."""

import argparse
import shlex
from collections.abc import Callable
from typing import NamedTuple

from bench.neighbours.combinations import draw_combination
from bench.neighbours.trial import SOURCE, Result, Settings, run_trial
from bench.scenario_options import add_build_options, select_build
from testkit.go_programs import GoUnavailable, build_go_program
from testkit.servers import ServerFailed, binaries_of

ETCD = "etcd-3.7"
DURATION_S = 4.0
RATIO_TARGET = 0.8
WORST_SHOWN = 5


class Ratio(NamedTuple):
    """The ordinary client's rate of one operation on petcd, divided by its rate on etcd."""

    value: float
    seed: int
    operation: str


def seed_list(text: str) -> list[int]:
    """Parse seeds such as `1-20,35`. Raises ValueError."""
    seeds: list[int] = []
    for part in text.split(","):
        first, dash, last = part.partition("-")
        span = range(int(first), int(last if dash else first) + 1)
        if not span:
            raise ValueError(f"the range {part} is empty")
        seeds += span
    return seeds


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench neighbours",
        description="Runs an ordinary client among heavy clients in an imperfect environment, on "
        "petcd and on etcd 3.7. Exits with 1 if that client gets an error only on petcd.",
    )
    add = parser.add_argument
    add("--seeds", type=seed_list, default="1-10", help="such as 7 or 1-20,35 (default: 1-10)")
    add("--seconds", type=float, default=DURATION_S, help="length of a run (default: %(default)g)")
    add_build_options(parser)
    add("--list", action="store_true", help="describe the combinations without running them")
    add("--verbose", action="store_true", help="also print the outcomes of the neighbours' calls")
    chosen = parser.parse_args(arguments)
    if chosen.seconds < 2:
        parser.error("--seconds must be at least 2")
    select_build(parser, chosen)
    return chosen


def repeat_command(seed: int, chosen: argparse.Namespace) -> str:
    words = ["./dev", "bench", "neighbours", "--seeds", str(seed)]
    if chosen.seconds != DURATION_S:
        words += ["--seconds", f"{chosen.seconds:g}"]
    if chosen.petcd:
        words += ["--petcd", str(chosen.petcd)]
    return shlex.join([*words, "--plain"] if chosen.plain else words)


def has_failed(*, petcd: Result, etcd: Result) -> bool:
    """Return whether an operation had an error on petcd that it did not have on etcd."""
    return bool(petcd.errors.keys() - etcd.errors.keys())


def worst_ratio(seed: int, *, petcd: Result, etcd: Result) -> Ratio:
    """Return the lowest ratio among the operations that succeeded on etcd."""
    ratios = [Ratio(petcd.rates[op] / rate, seed, op) for op, rate in etcd.rates.items() if rate]
    return min(ratios, default=Ratio(float("inf"), seed, "none"))


async def compare(
    seed: int, settings: Settings, is_verbose: bool, say: Callable[[str], None]
) -> tuple[bool, Ratio | None]:
    """Run and report one seed. Return whether it failed, and its worst ratio if it completed."""
    combination, results = draw_combination(seed), {}
    for kind in ("petcd", ETCD) if seed % 2 else (ETCD, "petcd"):
        try:
            results[kind] = await run_trial(kind, combination, settings)
        except ServerFailed as error:
            say(f"seed {seed} FAILED | {combination.text()}\n    no result on {kind}: {error}")
            return True, None
    petcd, etcd = results["petcd"], results[ETCD]
    failed, ratio = has_failed(petcd=petcd, etcd=etcd), worst_ratio(seed, petcd=petcd, etcd=etcd)
    rates = ", ".join(f"{op} {petcd.rates[op]:.1f}/{rate:.1f}" for op, rate in etcd.rates.items())
    verdict = "FAILED" if failed else "ok"
    say(f"seed {seed} {verdict} {ratio.value:.2f}x | {rates} | {combination.text()}")
    for kind, result in results.items():
        for outcome, count in (result.errors | (result.neighbours if is_verbose else {})).items():
            say(f"    on {kind}, {count} x {outcome}")
    return failed, ratio


async def run(chosen: argparse.Namespace, say: Callable[[str], None]) -> int:
    """Run the chosen seeds, pass each line of the report to `say`, and return the exit code."""
    if chosen.list:
        say("\n".join(f"seed {seed} | {draw_combination(seed).text()}" for seed in chosen.seeds))
        return 0
    try:
        binaries_of(ETCD)
        settings = Settings(build_go_program(SOURCE), chosen.seconds, chosen.petcd)
    except (GoUnavailable, ServerFailed) as error:
        say(f"failed: {error}")
        return 1
    say("seed, verdict, worst ratio | operations per second on petcd/etcd | combination")
    outcomes = {seed: await compare(seed, settings, chosen.verbose, say) for seed in chosen.seeds}
    ratios = sorted(ratio for _, ratio in outcomes.values() if ratio)
    below = sum(ratio.value < RATIO_TARGET for ratio in ratios)
    say(f"\n{below} of {len(ratios)} combinations are below {RATIO_TARGET}x. The worst ratios:")
    for ratio in ratios[:WORST_SHOWN]:
        say(f"    {ratio.value:.2f}x {ratio.operation:16}{repeat_command(ratio.seed, chosen)}")
    failures = [seed for seed, (failed, _) in outcomes.items() if failed]
    say(f"{len(failures)} of {len(outcomes)} combinations failed.")
    for seed in failures:
        say(f"    {repeat_command(seed, chosen)}")
    return 1 if failures else 0
