"""Applies a unified diff that may have been written for an earlier commit.

A hunk that matches exactly at its line number applies there. Otherwise, the lines that it removes
must exist unchanged at one place that matches some context, and more than every other place.
`patch --fuzz` does not fit, because it chooses the nearest of several equally good places.

contributing/simulation.md describes the `Runs:`, `Violation:` and `Caught by:` lines before a diff.
"""

import itertools
import re
from pathlib import Path
from typing import NamedTuple

from devtools.mutation.mutant import Mutant, MutationError
from sim.campaign import Run
from sim.options import Options
from sim.suites import SUITES

MOVED_CONTEXT_MIN = 2  # the lines of context that must match in another module
CAUGHT_BY = re.compile(r"(?m)^Caught by: (.*)\n")
RUNS = re.compile(r"(?m)^Runs: (.*)$")
VIOLATION = re.compile(r"(?m)^Violation: (.+)$")
HUNK_HEADER = re.compile(r"@@ -(\d+)(?:,(\d+))? \+\d+(?:,(\d+))? @@")
# `Violation: DIVERGED` stands for the violations that report diverged members or lost writes.
DIVERGED = (
    "members hold different data",
    "members have different leases",
    "bucket",
    "hashes differ",
    "has a wrong response",
    "a revision has no write",
    "a change has no request",
    "two writes have one revision",
    "a session goes back",
    "went back in time",
    "a stale read",
    "a write should have changed nothing",
    "a revision was seen before its write",
)


class Change(NamedTuple):
    """Adjacent changed lines, with the old lines of the hunk that are `above` and `below` them."""

    line: int
    above: list[str]
    removed: list[str]
    added: list[str]
    below: list[str]


def read_patch(patch: Path, root: Path) -> Mutant:
    """Returns the result of applying `patch` to the checkout `root`, or raises `MutationError`."""
    try:
        text = patch.read_text()
    except (OSError, UnicodeDecodeError) as error:
        raise MutationError(f"cannot read the patch: {error}") from None
    sources: dict[str, str] = {}
    for path, changes in parse(text).items():
        file = (root / path).resolve()
        if not any(file.is_relative_to(root.resolve() / top) for top in ("src", "sim")):
            raise MutationError(
                f"a patch may change only existing files in src/ or sim/, not {path}"
            )
        path = current_path(changes, root, path)
        if not (root / path).is_file():
            raise MutationError(f"the patch is stale: {path} does not exist")
        sources[path] = apply(changes, sources.get(path) or (root / path).read_text(), path)
    if all(source == (root / path).read_text() for path, source in sources.items()):
        raise MutationError("the file has no changes in the unified diff format of `git diff`")
    names = VIOLATION.findall(text)
    return Mutant(
        str(patch),
        sources,
        tuple(CAUGHT_BY.findall(text)),
        is_patch=True,
        runs=tuple(run for line in RUNS.findall(text) for run in parse_runs(line)),
        violations=tuple(v for name in names for v in (DIVERGED if name == "DIVERGED" else [name])),
    )


def parse_runs(line: str) -> list[Run]:
    """Returns the runs that `./dev sim` executes with the arguments in `line`."""
    found = re.fullmatch(r"(\S+) --seeds ([1-9]\d*)( .*)?", line)
    if found is None or found[1] not in SUITES:
        raise MutationError(f"expected `Runs: SUITE --seeds N [OPTIONS]`, got `Runs: {line}`")
    try:
        options = Options.parse((found[3] or "").split())
    except ValueError as error:
        raise MutationError(f"invalid options in `Runs: {line}`: {error}") from None
    seeds = range(options.seed, options.seed + int(found[2]))
    return [Run(found[1], options._replace(seed=seed)) for seed in seeds]


def current_path(changes: list[Change], root: Path, path: str) -> str:
    """Returns `path`, or the one module of the same package to which the changed code has moved."""

    def match(file: Path) -> int:
        lines = file.read_text().splitlines() if file.is_file() else []
        return min((max(places(each, lines).values(), default=-1) for each in changes), default=0)

    if match(root / path) >= 0:
        return path
    moved = [file for file in (root / path).parent.glob("*.py") if match(file) >= MOVED_CONTEXT_MIN]
    return str(moved[0].relative_to(root)) if len(moved) == 1 else path


def record(patch: Path, runs: list[str]) -> None:
    """Replaces the `Caught by:` lines, which directly precede the diff."""
    lines = "".join(f"Caught by: {run}\n" for run in dict.fromkeys(runs))
    text = CAUGHT_BY.sub("", patch.read_text())
    patch.write_text(re.sub(r"(?m)^(?=diff |--- )", lines, text, count=1))


def parse(text: str) -> dict[str, list[Change]]:
    """Returns the changes by file. Text outside the hunks is a comment."""
    files: dict[str, list[Change]] = {}
    lines, path = iter(text.splitlines()), ""
    for line in lines:
        if line.startswith("+++ "):
            path = line[4:].split("\t")[0].removeprefix("b/")
        elif path and (header := HUNK_HEADER.match(line)):
            start, old_left, new_left = (int(number) for number in header.groups("1"))
            hunk = []
            while old_left > 0 or new_left > 0:
                body = next(lines, "@") or " "  # editors strip the space of an empty line
                if body[0] in " -+":
                    old_left, new_left = old_left - (body[0] != "+"), new_left - (body[0] != "-")
                    hunk.append(body)
                elif body[0] != "\\":
                    raise MutationError(f"the hunk {header[0]} is shorter than its header says")
            files.setdefault(path, []).extend(changes_of(hunk, start))
        elif path and line.startswith(("+", "-")) and not line.startswith("--"):
            raise MutationError(f"a hunk is longer than its header says: {line}")
    return files


def changes_of(hunk: list[str], start: int) -> list[Change]:
    old = [line[1:] for line in hunk if line[0] != "+"]
    changes, position = [], 0
    for is_context, group in itertools.groupby(hunk, key=lambda line: line[0] == " "):
        lines = list(group)
        added = [line[1:] for line in lines if line[0] == "+"]
        end = position + len(lines) - len(added)
        if not is_context:
            removed = old[position:end]
            changes.append(Change(start + position, old[:position], removed, added, old[end:]))
        position = end
    return changes


def apply(changes: list[Change], source: str, path: str) -> str:
    lines = source.splitlines()
    limit = len(lines)
    for start, change in sorted([(locate(each, lines, path), each) for each in changes])[::-1]:
        if start + len(change.removed) > limit:
            raise MutationError(f"the patch is stale: two changes match {path}:{start + 1}")
        lines[start : start + len(change.removed)] = change.added
        limit = start
    return "".join(f"{line}\n" for line in lines)


def places(change: Change, lines: list[str]) -> dict[int, int]:
    """Returns the number of matching context lines for each index at which `change` may apply."""
    size = len(change.removed)
    scores = {
        start: matching(change.above[::-1], lines[:start][::-1])
        + matching(change.below, lines[start + size :])
        for start in range(len(lines) - size + 1)
        if lines[start : start + size] == change.removed
    }
    return {start: score for start, score in scores.items() if score}


def locate(change: Change, lines: list[str], path: str) -> int:
    """Returns the index in `lines` at which `change` applies."""
    old, first = change.above + change.removed + change.below, change.line - 1 - len(change.above)
    if old and lines[first : first + len(old)] == old:
        return change.line - 1
    scores = places(change, lines)
    highest = max(scores.values(), default=0)
    best = [start for start, score in scores.items() if score == highest]
    if len(best) == 1:
        return best[0]
    problem = f"matches {len(best)} places in" if best else "matches nothing in"
    quoted = "".join(f"\n{line}" for line in change.removed or change.above)
    raise MutationError(
        f"the patch is stale: its change of line {change.line} {problem} {path}. "
        f"Rewrite the patch for the current code. It expects:{quoted}"
    )


def matching(context: list[str], lines: list[str]) -> int:
    """Counts the lines before the first difference, without the blank ones."""
    equal = itertools.takewhile(lambda pair: pair[0] == pair[1], zip(context, lines, strict=False))
    return sum(1 for line, _ in equal if line.strip())
