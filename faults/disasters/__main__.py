"""Runs sequences of disasters on real processes, and fails if petcd ends worse than etcd 3.7 or an
earlier release. Needs Linux with user namespaces, `ip`, Git and Go."""

import argparse
import os
import shlex
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from typing import NamedTuple

from faults.disasters.generator import draw_sequence
from faults.disasters.programs import (
    CHECKOUT,
    REFERENCES,
    Program,
    TrialFailed,
    find_program,
    run_cached,
    run_trial,
)
from faults.disasters.steps import FIXED, Sequence
from faults.disasters.verdict import Outcome, Verdict, judge
from testkit.etcd_releases import Unavailable
from testkit.releases import ROOT, MissingCommit

COMMAND = "./dev faults disasters"


class Result(NamedTuple):
    name: str
    outcome: str
    verdict: Verdict
    references: dict[str, Outcome]  # by the label of each run


def _sequence(name: str) -> Sequence:
    return FIXED[name] if name in FIXED else draw_sequence(int(name))


def _names(text: str) -> list[str]:
    if text == "fixed":
        return list(FIXED)
    if text in FIXED:
        return [text]
    first, _, last = text.partition("-")
    if not (first.isdecimal() and (last or first).isdecimal()):
        raise argparse.ArgumentTypeError(f"use SEED, FIRST-LAST, fixed, {', '.join(FIXED)}")
    return [str(seed) for seed in range(int(first), int(last or first) + 1)]


def _options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=COMMAND, description=__doc__)
    add, cache = parser.add_argument, ROOT / ".cache/disasters"
    add(
        "sequences",
        nargs="*",
        type=_names,
        default=[_names("1-10")],
        help="a seed, a range such as 1-150, the name of a fixed sequence, or `fixed` for all "
        f"of these: {', '.join(FIXED)} (default: 1-10)",
    )
    add(
        "--program",
        default=CHECKOUT,
        help="the server to test: a virtual environment or a directory with an installed wheel, "
        f"or one of {', '.join(REFERENCES)} (default: this checkout)",
    )
    add(
        "--reference",
        action="append",
        choices=REFERENCES,
        help="compare only with this server; can be repeated (default: all)",
    )
    jobs = 4 * (os.cpu_count() or 1)
    add("--jobs", type=int, default=jobs, help="number of sequences that run at once")
    add("--list", action="store_true", help="print the steps, and run nothing")
    add("--keep-logs", action="store_true", help="also keep the logs of sequences that pass")
    add("--logs", type=Path, default=cache / "logs", help="directory for the logs")
    add("--cache", type=Path, default=cache / "references", help="directory for reference runs")
    return parser.parse_args(arguments)


def _examine(name: str, program: Program, given: argparse.Namespace) -> Result:
    sequence, logs = _sequence(name), given.logs.absolute() / name
    runs: dict[str, Outcome] = {}

    def reference(other: str, index: int) -> Outcome:
        found = run_cached(find_program(other), sequence, index, given.cache.absolute())
        return runs.setdefault(f"{other}, run {index + 1}", found)

    others = [other for other in given.reference or REFERENCES if other != program.name]
    try:
        outcome = run_trial(program, sequence, logs)
        verdict = judge(outcome, others, reference, has_wiped_half=sequence.wipes_half())
    except TrialFailed as error:
        return Result(name, "no verdict", Verdict([str(error)], []), runs)
    if not (verdict.failures or verdict.notes or given.keep_logs):
        shutil.rmtree(logs)
    return Result(name, str(outcome), verdict, runs)


def _describe(result: Result, given: argparse.Namespace) -> str:
    program = [] if given.program == CHECKOUT else ["--program", given.program]
    program += [f"--reference={name}" for name in given.reference or ()]
    lines = [
        f"\nFAILED {result.name}: {'; '.join(result.verdict.failures)}",
        str(_sequence(result.name)),
        f"  {given.program}: {result.outcome}",
        *(f"  {label}: {outcome}" for label, outcome in result.references.items()),
        f"  logs: {given.logs / result.name}",
        f"  repeat: {COMMAND} {shlex.join([result.name, *program])}\n",
    ]
    return "\n".join(lines)


def _run_all(names: list[str], program: Program, given: argparse.Namespace) -> list[Result]:
    results: list[Result] = []
    pool = ThreadPoolExecutor(max(1, given.jobs))
    try:
        for future in as_completed([pool.submit(_examine, name, program, given) for name in names]):
            results.append(result := future.result())
            word = "FAILED" if result.verdict.failures else "ok"
            print(f"[{len(results)}/{len(names)}] {result.name} {word}: {result.outcome}")
            if result.verdict.failures:
                print(_describe(result, given))
            sys.stdout.flush()
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
    return sorted(results, key=lambda result: names.index(result.name))


def main(arguments: list[str]) -> int:
    given, started_s = _options(arguments), time.monotonic()
    names = list(dict.fromkeys(name for each in given.sequences for name in each))
    if given.list:
        print("\n\n".join(f"{name}: {_sequence(name)}" for name in names))
        return 0
    try:
        results = _run_all(names, find_program(given.program), given)
    except (TrialFailed, MissingCommit, Unavailable) as error:
        print(f"disasters: {error}", file=sys.stderr)
        return 2
    for result in results:
        for note in result.verdict.notes:
            print(f"accepted in {result.name}: {note}")
    failed = [result.name for result in results if result.verdict.failures]
    print(f"{len(results)} sequences, {len(failed)} failed", *failed)
    print(f"{time.monotonic() - started_s:.0f} s, CPU time: {sum(os.times()[:4]):.0f} s")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
