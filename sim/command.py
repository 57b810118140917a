"""Executes `./dev sim`: selects the runs of a campaign, and reports their outcomes."""

import sys
import time
from argparse import Namespace
from collections.abc import Iterable, Sequence
from functools import partial
from importlib import import_module
from itertools import islice, takewhile

from sim.bounds import draw_bounds
from sim.campaign import Run, ci_runs, execute, map_unordered, prepare_process, with_seeds_from
from sim.campaign_log import AnotherCampaign, CampaignLog, simulated_commit
from sim.campaign_report import Reporter, counts_line
from sim.cluster_suite import saved_regressions
from sim.command_line import ALL, CI, parse
from sim.features import features_of
from sim.options import Options
from sim.outcome import Outcome
from sim.setups import setups_of
from sim.suites import SUITES


class UsageError(Exception):
    """The arguments are well formed, but cannot be carried out."""


def main(words: Sequence[str]) -> int:
    """Run the command, and return its exit code."""
    arguments = parse(words)
    suites = [arguments.suite]
    if arguments.suite in (CI, ALL):
        suites = [name for name, suite in SUITES.items() if suite.ci]
    prepare_process(suites)
    try:
        passed = _run_campaign(arguments, suites)
    except (UsageError, AnotherCampaign) as error:
        print(f"./dev sim: {error}", file=sys.stderr)
        return 2
    return 0 if passed else 1


def _select_runs(arguments: Namespace, suites: Sequence[str]) -> Iterable[Run]:
    """Return a list, or with `--minutes` an iterator that ends at the deadline."""
    if arguments.suite == CI or arguments.ci:
        if not (runs := ci_runs(suites)):
            raise UsageError(f"the suite {arguments.suite} has no runs in CI")
        return runs
    if arguments.regressions:
        return [Run(arguments.suite, options) for options in saved_regressions()]
    options = _options(arguments)
    mix = ci_runs(suites) if arguments.suite == ALL else [Run(arguments.suite, options)]
    endless = with_seeds_from(options.seed, mix)
    if arguments.minutes:
        deadline_s = time.monotonic() + 60 * arguments.minutes
        return takewhile(lambda _: time.monotonic() < deadline_s, islice(endless, arguments.seeds))
    return list(islice(endless, arguments.seeds or len(mix)))


def _options(arguments: Namespace) -> Options:
    given = {name: value for name, value in vars(arguments).items() if value is not None}
    options = Options(**{name: given[name] for name in Options._fields if name in given})
    if arguments.hours:
        options = options._replace(duration_s=arguments.hours * 3600 / (arguments.seeds or 1))
    try:
        features_of(options)
        draw_bounds(options)
        setups_of(options)
        if options.kinds:
            _check_kinds(arguments.suite, options.kinds)
    except ValueError as error:
        raise UsageError(error) from None
    return options


def _check_kinds(suite: str, kinds: str) -> None:
    known = import_module(SUITES[suite].module).KINDS
    if unknown := sorted(set(kinds.split(",")).difference(known)):
        raise ValueError(f"unknown fault type: {', '.join(unknown)}")


def _run_campaign(arguments: Namespace, suites: Sequence[str]) -> bool:
    runs, log = _select_runs(arguments, suites), None
    if arguments.log:
        log = CampaignLog(arguments.log, [run.options for run in runs], simulated_commit())
        runs = [Run(arguments.suite, options) for options in log.left()]
    reporter = Reporter(len(runs) if isinstance(runs, list) else 0)
    for outcome in _outcomes(runs, arguments, suites):
        reporter.add(outcome)
        if arguments.situations:
            print(counts_line(outcome), flush=True)
        if log:
            log.add(outcome)
        if reporter.failures == arguments.max_failures:
            break
    reporter.finish()
    passed = not reporter.failures
    # A campaign that was stopped early has not had the chance to produce every situation.
    if (arguments.suite == CI or arguments.ci) and reporter.failures != arguments.max_failures:
        passed &= reporter.check_situations()
    if arguments.reach:
        _print_reach()
    if log:
        print(log.total())
    return passed and not (log and any(row.violations for row in log.rows))


def _outcomes(
    runs: Iterable[Run], arguments: Namespace, suites: Sequence[str]
) -> Iterable[Outcome]:
    if not arguments.reach:
        work = partial(execute, history_path=arguments.history or "")
        return map_unordered(work, runs, arguments.jobs, suites)
    from sim.reach import measurement  # only this option needs the development dependencies

    if measurement.is_compiled():
        raise UsageError(f"--reach cannot trace the compiled modules in {measurement.PACKAGE}")
    traced = map_unordered(measurement.execute_traced, runs, arguments.jobs, suites)
    return measurement.record(traced)


def _print_reach() -> None:
    from sim.reach import measurement, report

    print(*report.report_lines(measurement.missing_by_module(), report.load_reasons()), sep="\n")
