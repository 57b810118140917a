"""`./dev sim`: simulates clusters from a seed and checks the results.

```
./dev sim                          one run of two simulated minutes, with seed 1
./dev sim --seed 7                 one run with seed 7
./dev sim --seeds 100 --hours 8    100 runs with seeds 1 to 100, 8 simulated hours in total
./dev sim --seeds 5000 --hours 500 --jobs 2 --log FILE
                                   a campaign that can be stopped, and resumes from FILE
./dev sim --museum                 enable each seeded bug in turn; all must be detected
./dev sim --bug "stale log wins"   one seeded bug; an unknown name prints the list
```
"""

from __future__ import annotations

import argparse
import shlex
import sys
import time
from pathlib import Path

from sim.campaign import (
    Outcome,
    Summary,
    campaign,
    failure_lines,
    run_seed,
    saved_regressions,
    undecided_line,
)
from sim.campaign_log import AnotherCampaign, CampaignLog, commit_of_worlds
from sim.museum import main as museum
from sim.options import HELP, Options
from testkit.results import CannotRecord, ResultSection

BAR_CELLS = 30


def arguments(words: list[str]) -> argparse.Namespace:
    """The command line."""
    parser = argparse.ArgumentParser(prog="./dev sim", description=__doc__.split("\n")[0])
    for name, meaning in HELP.items():
        default = Options._field_defaults[name]
        flag = "--" + name.replace("_", "-")
        parser.add_argument(
            flag, type=type(default), default=default, help=f"{meaning} ({default})"
        )
    parser.add_argument(
        "--no-faults", dest="faults", action="store_false", help="do not inject faults"
    )
    parser.add_argument(
        "--seeds", type=int, default=1, help="number of runs, with consecutive seeds (1)"
    )
    parser.add_argument("--hours", type=float, help="total simulated hours across all runs")
    parser.add_argument("--jobs", type=int, default=1, help="number of parallel runs (1)")
    parser.add_argument(
        "--regressions", action="store_true", help="run the saved regression seeds instead"
    )
    parser.add_argument(
        "--museum", action="store_true", help="check that every seeded bug is detected"
    )
    parser.add_argument(
        "--bug", action="append", metavar="NAME", help="check that this seeded bug is detected"
    )
    parser.add_argument(
        "--log",
        type=Path,
        metavar="FILE",
        help="log the campaign to FILE, and resume it from there",
    )
    parser.add_argument(
        "--history", metavar="FILE", help="write the history of a single run to FILE"
    )
    parser.add_argument(
        "--docs", action="store_true", help="write the summary and the commit into the manual"
    )
    chosen = parser.parse_args(words)
    if chosen.docs and (chosen.museum or chosen.bug or chosen.history or chosen.log):
        parser.error("--docs cannot be combined with seeded bugs, --history or --log")
    return chosen


def worlds_of(chosen: argparse.Namespace) -> list[Options]:
    """The worlds that were asked for."""
    if chosen.regressions:
        return saved_regressions()
    options = Options(**{name: getattr(chosen, name) for name in Options._fields})
    if chosen.hours:
        options = options._replace(duration_s=chosen.hours * 3600 / chosen.seeds)
    return [options._replace(seed=options.seed + number) for number in range(chosen.seeds)]


class Reporter:
    """Tells how far it is, on one line of a terminal."""

    def __init__(self, worlds: int) -> None:
        self._worlds = worlds
        self._started_s = time.monotonic()

    def __call__(self, summary: Summary, outcome: Outcome) -> None:
        self._clear()
        if outcome.failure:
            print("\n".join(failure_lines(outcome)), flush=True)
        elif self._worlds == 1:
            print(f"{outcome.options.text()}\n{outcome.story}\ndigest {outcome.digest:x}")
        if outcome.undecided:
            print(undecided_line(outcome), flush=True)
        if sys.stderr.isatty() and summary.worlds < self._worlds:
            print(f"\r{self._line(summary)}", end="", file=sys.stderr, flush=True)

    def _line(self, summary: Summary) -> str:
        done = summary.worlds / self._worlds
        left_s = (time.monotonic() - self._started_s) * (1 - done) / done
        cells = int(done * BAR_CELLS)
        return (
            f"[{'#' * cells}{'.' * (BAR_CELLS - cells)}] {summary.worlds}/{self._worlds} runs, "
            f"{summary.simulated_s / 3600:.2f} h at {summary.speed:.0f}x, "
            f"{len(summary.failures)} failed, {left_s:.0f} s left"
        )

    def _clear(self) -> None:
        if sys.stderr.isatty():
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)


def main(words: list[str]) -> int:
    """Run what the words ask for; 1 when a promise was broken."""
    chosen = arguments(words)
    if chosen.museum or chosen.bug:
        return museum(chosen.bug or (), chosen.jobs)
    worlds = worlds_of(chosen)
    if chosen.history:
        return write_history(worlds[0], chosen.history)
    if chosen.log:
        return logged_campaign(worlds, chosen.jobs, chosen.log)
    command = shlex.join(["./dev", "sim", *words])
    section = ResultSection("reference/simulation.md", "results", command) if chosen.docs else None
    summary = campaign(worlds, chosen.jobs, Reporter(len(worlds)))
    print("\n".join(summary.lines()))
    print(f"faults by kind      {summary.faults_by_kind()}")
    if section:
        section.write(summary.lines())
    return 1 if summary.failures else 0


def logged_campaign(worlds: list[Options], jobs: int, path: Path) -> int:
    """Run the worlds that are not in the log yet, and tell what all of them together came to."""
    try:
        log = CampaignLog(path, worlds, commit_of_worlds())
    except AnotherCampaign as error:
        print(f"./dev sim: {error}; use another file or the original options", file=sys.stderr)
        return 2
    left = log.left()
    report = Reporter(len(left))

    def tell(summary: Summary, outcome: Outcome) -> None:
        log.add(outcome)
        report(summary, outcome)

    campaign(left, jobs, tell)
    print(log.total())
    return 1 if any(row.violations for row in log.rows) else 0


def write_history(options: Options, path: str) -> int:
    """Run one world and write all that its clients saw."""
    outcome = run_seed(options, path)
    if outcome.failure:
        print("\n".join(failure_lines(outcome)))
    return 1 if outcome.failure else 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except CannotRecord as error:
        sys.exit(f"./dev sim: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
