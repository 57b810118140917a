"""`./dev mutate`: checks each mutant, and prints its verdict and the score."""

import math
import signal
import sys
import textwrap
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from devtools.mutation import generator
from devtools.mutation.checks import Checks, Status, Verdict
from devtools.mutation.command_line import parse
from devtools.mutation.mutant import MutationError
from devtools.mutation.workspace import temporary_copy

CHECKOUT = Path(__file__).resolve().parents[2]


def select_sites(options: Namespace, root: Path) -> list[generator.Site]:
    population = generator.all_sites(root)
    if not options.only:
        sites = generator.sample(population, options.sample, options.seed)
        print(f"sampled {len(sites)} of {len(population)} mutants with --seed {options.seed}")
        return sites
    if unknown := set(options.only) - {site.id for site in population}:
        raise MutationError(f"no mutant has the ID {min(unknown)}; an ID changes with its line")
    return [site for site in population if site.id in options.only]


def report(title: str, check: Callable[[], Verdict]) -> Status:
    print(f"{title} ... ", end="", flush=True)
    start_s = time.monotonic()
    try:
        verdict = check()
    except MutationError as error:
        verdict = Verdict(Status.ERROR, str(error))
    print(f"{verdict.status.value} ({time.monotonic() - start_s:.0f} s)")
    print(textwrap.indent(verdict.details, "    "), flush=True)
    return verdict.status


def score(counts: Counter[Status]) -> str:
    caught, total = counts[Status.CAUGHT], counts.total()
    parts = [f"caught {caught} of {total} ({100 * caught / total:.1f} %)"]
    parts += [f"{each.name.lower()}: {counts[each]}" for each in list(Status)[1:] if counts[each]]
    if 0 < counts[Status.EQUIVALENT] < total:
        others = total - counts[Status.EQUIVALENT]
        parts.append(f"without the equivalent mutants: {100 * caught / others:.1f} %")
    return "; ".join(parts)


def run(options: Namespace) -> int:
    with temporary_copy(CHECKOUT) as workspace, ExitStack() as processes:
        sites = [] if options.patches else select_sites(options, workspace.root)
        checks = Checks(workspace, options, processes)
        work = [(str(patch), partial(checks.check_patch, patch)) for patch in options.patches]
        work += [(site.name(), partial(checks.check_site, site)) for site in sites]
        counts = Counter(
            report(f"[{number}/{len(work)}] {name}", check)
            for number, (name, check) in enumerate(work, 1)
        )
    for name in checks.unreliable():
        print(f"warning: ignored, because it is flaky or fails without a mutant: {name}")
    print(score(counts))
    if counts[Status.SURVIVED] and min(options.test_budget, options.simulator_budget) < math.inf:
        print("The score is a lower bound, because a budget limited the checks.")
    return 2 if counts[Status.ERROR] else 1 if counts[Status.SURVIVED] else 0


def main(words: Sequence[str]) -> int:
    """Runs the command, and returns its exit code."""
    for number in (signal.SIGTERM, signal.SIGHUP):  # stop the child processes, and remove the copy
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    try:
        return run(parse(words))
    except (MutationError, OSError) as error:
        print(f"./dev mutate: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        print("interrupted")
        return 130


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
