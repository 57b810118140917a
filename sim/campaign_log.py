"""The log of a long campaign: a Markdown table with one row per batch of 50 runs.

    ./dev sim --seed 1 --seeds 5000 --hours 500 --jobs 2 --log FILE

Logged batches are not repeated. A campaign can therefore be stopped at any time and resumed later,
even on another machine, and loses only the batches in progress. Each row names the last commit that
changed the simulated code or the checkers, because runs of different commits are weaker evidence
than runs of one commit.
"""

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from sim.campaign_report import command_of
from sim.options import Options
from sim.outcome import Outcome

BATCH = 50
# The parts of `sim/` that cannot change the result of a run.
NOT_SIMULATED = ("__main__.py", "campaign*", "command*", "mutations", "reach", "*.txt")
HEAD = (
    "| seeds | commit | simulated hours | requests answered | revisions replayed | faults "
    "| undecided | violations |\n| --- | --- | ---: | ---: | ---: | ---: | --- | --- |"
)


class AnotherCampaign(Exception):
    """The file is not the log of this campaign."""


class Row(NamedTuple):
    """A batch. `undecided` and `violations` are seeds."""

    first: int
    last: int
    commit: str
    hours: float
    answered: int
    revisions: int
    faults: int
    undecided: tuple[int, ...]
    violations: tuple[int, ...]

    def text(self) -> str:
        """The line of the table."""
        counts = f"{self.answered:,} | {self.revisions:,} | {self.faults:,}"
        seeds = f"{_named(self.undecided)} | {_named(self.violations)}"
        batch = f"{self.first} to {self.last} | {self.commit} | {self.hours:.2f}"
        return f"| {batch} | {counts} | {seeds} |"

    @classmethod
    def parse(cls, line: str) -> Row:
        """The inverse of `text`."""
        seeds, commit, hours, *counts, undecided, violations = line.strip("| \n").split(" | ")
        first, last = map(int, seeds.split(" to "))
        answered, revisions, faults = (int(count.replace(",", "")) for count in counts)
        lists = (_seeds(undecided), _seeds(violations))
        return cls(first, last, commit, float(hours), answered, revisions, faults, *lists)

    @classmethod
    def of(cls, outcomes: Sequence[Outcome], commit: str) -> Row:
        """Return the totals of a complete batch."""
        seeds = sorted(each.options.seed for each in outcomes)
        return cls(
            seeds[0],
            seeds[-1],
            commit,
            sum(each.simulated_s for each in outcomes) / 3600,
            sum(each.answered for each in outcomes),
            sum(each.revisions for each in outcomes),
            sum(sum(each.faults.values()) for each in outcomes),
            tuple(sorted(each.options.seed for each in outcomes if each.undecided)),
            tuple(sorted(each.options.seed for each in outcomes if each.failure)),
        )


def _named(seeds: tuple[int, ...]) -> str:
    return ", ".join(map(str, seeds)) or "0"


def _seeds(text: str) -> tuple[int, ...]:
    return () if text == "0" else tuple(map(int, text.split(", ")))


class CampaignLog:
    """The rows of a file, and the batches that are not complete yet.

    Raises AnotherCampaign when the file exists and is not the log of these runs.
    """

    def __init__(self, path: Path, runs: Sequence[Options], commit: str) -> None:
        self._path = path
        self._runs = runs
        self._commit = commit
        self._open: dict[int, list[Outcome]] = {}  # by the number of the batch
        self.rows: list[Row] = []
        if path.exists():
            text = path.read_text(encoding="utf-8")
            if self._title() not in text:
                raise AnotherCampaign(f"{path} is not the log of {self._title()}; use another file")
            lines = text.partition(HEAD)[2].splitlines()
            self.rows = [Row.parse(line) for line in lines if line]

    def left(self) -> list[Options]:
        """The runs that are not in the log."""
        done = {seed for row in self.rows for seed in range(row.first, row.last + 1)}
        return [options for options in self._runs if options.seed not in done]

    def add(self, outcome: Outcome) -> None:
        """Record one run. The file is written when its batch is complete."""
        first = self._runs[0].seed
        number = (outcome.options.seed - first) // BATCH
        outcomes = self._open.setdefault(number, [])
        outcomes.append(outcome)
        if len(outcomes) == min(BATCH, len(self._runs) - number * BATCH):
            self.rows.append(Row.of(self._open.pop(number), self._commit))
            self.rows.sort()
            self._write()

    def _title(self) -> str:
        return f"`{command_of(self._runs[0])} --seeds {len(self._runs)} --log FILE`"

    def total(self) -> str:
        """All rows together, in a sentence."""
        rows = self.rows
        return (
            f"{sum(row.last - row.first + 1 for row in rows):,} of {len(self._runs):,} runs, "
            f"{sum(row.hours for row in rows):,.1f} simulated hours, "
            f"{sum(row.answered for row in rows):,} requests answered, "
            f"{sum(row.revisions for row in rows):,} revisions replayed, "
            f"{sum(row.faults for row in rows):,} faults: "
            f"{sum(len(row.undecided) for row in rows)} histories undecided, "
            f"{sum(len(row.violations) for row in rows)} violations."
        )

    def _write(self) -> None:
        parts = [
            f"# A campaign of simulated clusters\n\nTo resume it, run {self._title()}.",
            self.total(),
            "\n".join([HEAD, *(row.text() for row in self.rows)]) + "\n",
        ]
        part = self._path.with_name(f"{self._path.name}.part")
        part.write_text("\n\n".join(parts), encoding="utf-8")
        os.replace(part, self._path)


def simulated_commit() -> str:
    """Return the last commit of the simulated code, with a + if it has uncommitted changes."""

    def git(*words: str) -> str:
        paths = [":/src/petcd", ":/sim", ":/testkit/conditions.py"]
        paths += [f":(top,exclude)sim/{name}" for name in NOT_SIMULATED]
        command = ["git", "-C", str(Path(__file__).parent), *words, "--", *paths]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()

    commit = git("log", "-1", "--format=%h")
    return f"{commit}+" if git("status", "--porcelain") else commit or "unknown"
