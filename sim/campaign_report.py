"""The output of a campaign: progress, failures with the commands that repeat them, and totals."""

import json
import sys
import time
from collections import Counter, defaultdict

from sim.options import Options
from sim.outcome import DEFAULT_SUITE, Outcome
from sim.situations.table import Situation, required_of

# The suggested increase of the checker's search limit for an undecided history.
RETRY_SEARCH_FACTOR = 20
BRIEF_FAILURE_CHARS = 300


class Summary:
    """The totals of one suite."""

    def __init__(self) -> None:
        self.runs = 0
        self.simulated_s = 0.0
        self.cpu_s = 0.0
        self.answered = 0
        self.revisions = 0
        self.undecided = 0
        self.failures = 0
        self.faults: Counter[str] = Counter()
        self.counts: Counter[str] = Counter()
        self.situations: Counter[str] = Counter()
        self.runs_by_situation: Counter[str] = Counter()

    def add(self, outcome: Outcome) -> None:
        """Count one run."""
        self.runs += 1
        self.simulated_s += outcome.simulated_s
        self.cpu_s += outcome.cpu_s
        self.answered += outcome.answered
        self.revisions += outcome.revisions
        self.undecided += outcome.undecided
        self.failures += bool(outcome.failure)
        self.faults.update(outcome.faults)
        self.counts.update(outcome.counts)
        self.situations.update(outcome.situations)
        self.runs_by_situation.update(outcome.situations.keys())

    def lines(self) -> list[str]:
        """Return the totals."""
        lines = [f"runs                {self.runs}", f"CPU time            {self.cpu_s:.0f} s"]
        if self.simulated_s:
            per_s = self.answered / self.simulated_s
            lines += [
                f"simulated           {self.simulated_s / 3600:.2f} h",
                f"speed               {self.simulated_s / self.cpu_s:.0f} x real time on one core",
                f"requests completed  {self.answered} ({per_s:.0f} per simulated second)",
                f"revisions replayed  {self.revisions}; undecided histories {self.undecided}",
                f"faults              {self.faults.total()} of {len(self.faults)} kinds",
            ]
        return [*lines, f"violations          {self.failures}"]

    def count_lines(self) -> list[str]:
        """Return how often each fault and each of the suite's own events occurred."""
        return [
            f"{title:20}" + ", ".join(f"{name} {count}" for name, count in sorted(counts.items()))
            for title, counts in (("faults by kind", self.faults), ("events", self.counts))
            if counts
        ]

    def situation_lines(self, suite: str, situations: list[Situation]) -> list[str]:
        """Return a table of how often these situations occurred, and in how many runs."""
        rows = [
            f"  {each.name:24}{self.situations[each.name]:8}"
            f"{self.runs_by_situation[each.name]:6}  {each.description}"
            for each in situations
        ]
        return [f"{'situations of ' + suite:26}{'count':>8}{'runs':>6}", *rows]


class Reporter:
    """Prints outcomes as they arrive. `runs` is 0 if the number of runs is not known.

    Only a single run is described in full. In a campaign, each failure takes one line.
    """

    def __init__(self, runs: int) -> None:
        self._runs = runs
        self._started_s = time.monotonic()
        self._summaries: dict[str, Summary] = defaultdict(Summary)

    @property
    def failures(self) -> int:
        """The number of runs that have failed."""
        return sum(summary.failures for summary in self._summaries.values())

    def add(self, outcome: Outcome) -> None:
        """Count and print one run."""
        self._summaries[outcome.suite].add(outcome)
        _show_progress("")
        if outcome.failure:
            lines = failure_lines(outcome) if self._runs == 1 else [_brief_failure(outcome)]
            print(*lines, sep="\n", flush=True)
        elif self._runs == 1 and outcome.description:
            print(f"{outcome.options.text()}\n{outcome.description}\ndigest {outcome.digest:x}")
        if outcome.undecided:
            longer = outcome.options._replace(
                search_factor=RETRY_SEARCH_FACTOR * outcome.options.search_factor
            )
            print(f"UNDECIDED; give the checker more time: {command_of(longer)}", flush=True)
        done = sum(summary.runs for summary in self._summaries.values())
        left_s = (time.monotonic() - self._started_s) * (self._runs - done) / done
        rest = f", {self._runs - done} runs and {left_s:.0f} s left" if self._runs else ""
        _show_progress(f"{done} runs, {self.failures} failed{rest}")

    def finish(self) -> None:
        """Print one paragraph of totals for each suite."""
        _show_progress("")
        lines = []
        for suite, summary in sorted(self._summaries.items()):
            lines += ["", f"suite               {suite}", *summary.lines()]
            lines += summary.count_lines()
        print(*lines[1:], sep="\n")

    def check_situations(self) -> bool:
        """Print the rare situations of each suite. Return whether all of them occurred."""
        missing = []
        for suite, summary in sorted(self._summaries.items()):
            if required := required_of(suite):
                print("", *summary.situation_lines(suite, required), sep="\n")
            missing += [(suite, each) for each in required if not summary.situations[each.name]]
        for suite, situation in missing:
            print(f"MISSING: no run of {suite} produced {situation.name}: {situation.description}")
        return not missing


def counts_line(outcome: Outcome) -> str:
    """Return a run's command, CPU time and rare situations as one line of JSON."""
    command = command_of(outcome.options, outcome.suite)
    return json.dumps({"run": command, "cpu_s": round(outcome.cpu_s, 2), **outcome.situations})


def command_of(options: Options, suite: str = DEFAULT_SUITE) -> str:
    """Return the command that repeats a run."""
    return f"./dev sim {'' if suite == DEFAULT_SUITE else suite + ' '}{options.text()}"


def failure_lines(outcome: Outcome) -> list[str]:
    """Return the full description of a failure."""
    when = f" after {outcome.simulated_s:.3f} s" if outcome.simulated_s else ""
    return [
        f"FAILED{when}: {outcome.failure}",
        *(f"  {line}" for line in outcome.description.splitlines()),
        *(f"    {line}" for line in outcome.details),
        f"  repeat with: {command_of(outcome.options, outcome.suite)}",
    ]


def _brief_failure(outcome: Outcome) -> str:
    failure = " ".join(outcome.failure.split())[:BRIEF_FAILURE_CHARS]
    return f"FAILED: {failure}; repeat with: {command_of(outcome.options, outcome.suite)}"


def _show_progress(line: str) -> None:
    if sys.stderr.isatty():
        print(f"\r\x1b[K{line}", end="", file=sys.stderr, flush=True)
