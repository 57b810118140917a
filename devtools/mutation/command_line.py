"""The command line of `./dev mutate`."""

import argparse
import math
import os
from collections.abc import Sequence
from pathlib import Path

SAMPLE = 20
DESCRIPTION = """\
Injects bugs into a temporary copy of the checkout, and checks that the tests or CI's simulator
runs catch each of them. A failure counts only if the same test or run passes without the bug.

Without PATCH, samples generated mutants of the safety-critical modules: a negated condition, a
changed comparison or a dropped statement. The first sample measures which tests execute each
line, which takes about ten minutes."""
EPILOG = """\
examples:
  ./dev mutate my-bug.patch
  ./dev mutate --simulator-only --runs 3 sim/mutations/*.patch
  ./dev mutate --sample 100 --seed 7 --simulator-budget 10

exit code: 0 if every mutant is caught or listed in devtools/mutation/equivalent.toml, 1 if a mutant
survives, 2 for an error such as a stale patch"""


def count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"expected a whole number of at least 1, got {text!r}")
    return int(text)


def seconds(text: str) -> float:
    if not float(text) >= 0:
        raise argparse.ArgumentTypeError(f"expected at least 0 seconds, got {text!r}")
    return float(text)


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="./dev mutate",
        description=DESCRIPTION,
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("patches", nargs="*", type=Path, metavar="PATCH", help="a unified diff of src/ or sim/")
    add = parser.add_argument_group("simulator").add_argument
    add("--simulator-only", action="store_true", help="run no tests")
    add("--runs", type=count, default=1, metavar="N", help="failing runs needed (default: 1)")
    add("--jobs", type=count, metavar="N", help="parallel runs (default: one per core)")
    add(
        "--simulator-budget",
        type=seconds,
        metavar="SECONDS",
        help="CPU time per mutant; 0 skips the simulator (default: all of CI's runs)",
    )
    add(
        "--record",
        action="store_true",
        help="write the failing runs to each patch as `Caught by:` lines, to be tried first",
    )
    add(
        "--assume-passing",
        action="store_true",
        help="repeat only one of CI's runs of each suite without its patch; use this option only "
        "if `./dev sim ci` passes",
    )
    add = parser.add_argument_group("generated mutants").add_argument
    add("--sample", type=count, metavar="N", help=f"the number of mutants (default: {SAMPLE})")
    add("--seed", type=int, metavar="N", help="selects the sample (default: 1)")
    add("--only", nargs="+", metavar="ID", help="check these mutants instead of a sample")
    add(
        "--test-budget",
        type=seconds,
        metavar="SECONDS",
        help="test time per mutant (default: all tests that execute the mutated line)",
    )
    parser.set_defaults(jobs=os.cpu_count() or 1, simulator_budget=math.inf, test_budget=math.inf)
    return parser


def parse(words: Sequence[str]) -> argparse.Namespace:
    parser = build_parser()
    options = parser.parse_intermixed_args(words)
    is_sampled = options.sample is not None or options.seed is not None
    if options.patches and (is_sampled or options.only or options.test_budget < math.inf):
        parser.error("--sample, --seed, --only and --test-budget cannot be combined with PATCH")
    if options.only and is_sampled:
        parser.error("--only cannot be combined with --sample or --seed")
    if options.record and not (options.patches and options.simulator_only):
        parser.error("--record needs PATCH and --simulator-only")
    if options.runs > 1 and not options.simulator_only:
        parser.error("--runs needs --simulator-only")
    options.sample = options.sample or SAMPLE
    options.seed = 1 if options.seed is None else options.seed
    return options
