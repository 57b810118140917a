"""Parses and validates the arguments of `./dev sim`."""

import argparse
from collections.abc import Sequence
from pathlib import Path

from sim.options import HELP, Options
from sim.outcome import DEFAULT_SUITE
from sim.suites import SUITES

CI, ALL = "ci", "all"
_CHOICES = {
    **{name: suite.description for name, suite in SUITES.items()},
    CI: "exactly the runs of CI, from all suites",
    ALL: "the same mix of runs as in CI, with the given seeds",
}
_EXAMPLES = """
examples:
  ./dev sim --seed 7                      one run of the cluster suite
  ./dev sim backups --seeds 100           seeds 1 to 100
  ./dev sim ci --fail-fast                CI's runs, until the first violation
  ./dev sim all --seed 1000 --minutes 60  a one-hour campaign

exit code: 0 passed, 1 violation or missing situation, 2 usage error, 3 the simulator cannot run"""
_CAMPAIGN = {"jobs", "max_failures", "reach", "situations"}
_EXCLUSIVE = (
    ("log", ("minutes", "reach")),
    ("hours", ("duration_s", "minutes")),
    ("history", ("seeds", "minutes", "log", "reach")),
)


def _positive_int(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"expected a positive integer, got {text!r}")
    return int(text)


def positive_number(text: str) -> float:
    """Parse a duration. argparse shows this function's name for a ValueError."""
    if not float(text) > 0:
        raise ValueError(text)
    return float(text)


def _parser() -> argparse.ArgumentParser:
    suites = [f"  {name:17}{description}" for name, description in _CHOICES.items()]
    parser = argparse.ArgumentParser(
        prog="./dev sim",
        usage="%(prog)s [SUITE] [--seed N] [--seeds N] [OPTIONS]",
        description="\n".join(["Runs simulations and checks the results.\n\nsuites:", *suites]),
        epilog=_EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    add = parser.add_argument

    def switch(flag: str, meaning: str) -> None:
        add(flag, action="store_const", const=True, help=meaning)

    add("suite", nargs="?", choices=_CHOICES, default=DEFAULT_SUITE, help=argparse.SUPPRESS)
    add("--seed", type=int, metavar="N", help=f"{HELP['seed']} (1)")
    add("--seeds", type=_positive_int, metavar="N", help="number of runs, with consecutive seeds")
    add("--minutes", type=positive_number, metavar="N", help="start runs for this much real time")
    switch("--ci", "execute CI's runs of the suite")
    add("--jobs", type=_positive_int, default=1, metavar="N", help="number of processes (1)")
    add("--max-failures", type=_positive_int, metavar="N", help="stop after N failed runs")
    add("--fail-fast", dest="max_failures", action="store_const", const=1, help="stop after one")
    add("--history", metavar="FILE", help="write the events of a single run to FILE")
    switch("--reach", "report the safety-critical code that no run reached")
    switch("--situations", "print each run's counts of rare situations as a line of JSON")

    add = parser.add_argument_group(f"options of the default suite, {DEFAULT_SUITE}").add_argument
    for name, meaning in HELP.items():
        if name != "seed":
            default = Options._field_defaults[name]
            add(_flag(name), type=type(default), help=f"{meaning} ({default!r})")
    add("--no-faults", dest="faults", action="store_const", const=False, help="inject no faults")
    add("--hours", type=positive_number, help="total simulated hours across all runs")
    switch("--regressions", "repeat the runs that found a bug in the past")
    add("--log", type=Path, metavar="FILE", help="log the campaign to FILE, and resume from there")
    return parser


def _flag(name: str) -> str:
    return "--no-faults" if name == "faults" else "--" + name.replace("_", "-")


def _accepted(arguments: argparse.Namespace) -> tuple[str, set[str]]:
    """Return the mode that the arguments select, and the options that have an effect in it."""
    suite = arguments.suite
    if suite == CI or arguments.ci:
        return "CI's runs", {"ci", *_CAMPAIGN}
    if suite == DEFAULT_SUITE and arguments.regressions:
        return "--regressions", {"regressions", *_CAMPAIGN}
    names = {"seed", "seeds", "minutes", *_CAMPAIGN}
    names.update(() if suite == ALL else SUITES[suite].options)
    names.update(("hours", "log") if suite == DEFAULT_SUITE else ())
    return f"the suite {suite}", names


def parse(words: Sequence[str]) -> argparse.Namespace:
    """Return the arguments, with None for an absent option. Exits with code 2 on a usage error."""
    parser = _parser()
    arguments = parser.parse_args(words)
    given = {name for name, value in vars(arguments).items() if value is not None} - {"suite"}
    mode, accepted = _accepted(arguments)
    if rejected := given - accepted:
        parser.error(f"{_flag(min(rejected))} does not apply to {mode}")
    for name, others in _EXCLUSIVE:
        if name in given and (conflicts := given.intersection(others)):
            parser.error(f"{_flag(name)} cannot be combined with {_flag(min(conflicts))}")
    return arguments
