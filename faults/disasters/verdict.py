"""Compares the outcome of a sequence with the outcomes of the references.

Writes are compared by the step in which they were acknowledged. Elections make outcomes vary, so a
reference counts as better only if it is better in each of `RUNS` runs.
"""

import json
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from testkit.releases import LAST_RELEASE

ETCD = "etcd-3.7"
RUNS = 3
CRASH_LOOP = 2  # crashes in one run


class Outcome(NamedTuple):
    """The end of one run. The sets contain step numbers."""

    acknowledged: frozenset[int]
    lost: frozenset[int] = frozenset()  # missing from a linearizable read, or from every disk
    given_up: frozenset[int] = frozenset()  # lost only because a step erased or discarded them
    covered: frozenset[int] = frozenset()  # lost, and stored only below a volume that mounted late
    elsewhere: frozenset[int] = frozenset()  # lost, but served by the other of two clusters
    destroyed: frozenset[int] = frozenset()  # on no disk, although no step erased the last copy
    is_split: bool = False
    serving: tuple[str, ...] = ()
    crashes: int = 0

    def __str__(self) -> str:
        state = f"served by {', '.join(self.serving)}" if self.serving else "down"
        parts = [
            f"two clusters, {state}" if self.is_split else state,
            self.lost and f"lost writes of {_steps(self.lost)}",
            self.destroyed and f"destroyed writes of {_steps(self.destroyed)}",
            self.crashes and f"{self.crashes} crashes",
        ]
        return "; ".join(str(part) for part in parts if part)

    def encode(self) -> str:
        return json.dumps(self._asdict(), default=sorted)


def decode_outcome(text: str) -> Outcome:
    fields = json.loads(text)
    sets = {name: frozenset(each) for name, each in fields.items() if isinstance(each, list)}
    return Outcome(**fields | sets | {"serving": tuple(fields["serving"])})


class Verdict(NamedTuple):
    failures: list[str]
    notes: list[str]  # differences from a reference that are accepted


# Returns the outcome of a reference's run with the given index. Runs happen on demand.
Reference = Callable[[str, int], Outcome]


def _steps(numbers: Iterable[int]) -> str:
    ordered = sorted(numbers)
    return f"step{'s' * (len(ordered) > 1)} {', '.join(map(str, ordered))}"


def _harm_beyond(outcome: Outcome, other: Outcome) -> str:
    """Describe the losses and the split that `outcome` has and `other` lacks, if any."""
    # If the sequence gave up a write that `other` never accepted, there is nothing to compare.
    lost = outcome.lost - other.lost - (outcome.given_up - other.acknowledged)
    split = ["runs two clusters"] if outcome.is_split and not other.is_split else []
    return " and ".join([*split, *([f"loses writes of {_steps(lost)}"] if lost else [])])


def judge(
    outcome: Outcome, names: Sequence[str], reference: Reference, *, has_wiped_half: bool = False
) -> Verdict:
    """Judge `outcome` against the references `names`, which run only if they are needed.

    `has_wiped_half` is the result of `Sequence.wipes_half`.
    """
    verdict = Verdict([], [])
    if outcome.destroyed:
        verdict.failures.append(f"no copy is left of writes of {_steps(outcome.destroyed)}")
    if outcome.crashes >= CRASH_LOOP:
        verdict.failures.append(f"members crashed {outcome.crashes} times")
    elif outcome.crashes:
        verdict.notes.append("a member crashed once")
    if outcome.lost or outcome.is_split:
        _judge_harm(outcome, names, reference, verdict)
    if not outcome.serving and ETCD in names:
        _judge_outage(outcome, reference, verdict, has_wiped_half)
    return verdict


def _judge_harm(
    outcome: Outcome, names: Sequence[str], reference: Reference, verdict: Verdict
) -> None:
    better = []
    for name in names:
        matches = (n for n in range(RUNS) if not _harm_beyond(outcome, reference(name, n)))
        if (index := next(matches, None)) is None:
            better.append(name)
        elif index:
            verdict.notes.append(f"the outcome of {name} varies, and run {index + 1} is as bad")
    for name in better:
        runs = [reference(name, index) for index in range(RUNS)]
        harm = f"{_harm_beyond(outcome, runs[0])}, unlike {name}"
        # No server can keep two histories. The choice must match another reference, or prefer the
        # data on the volumes to what the members wrote while the volumes were missing.
        choice = f"{harm}, which loses writes of {_steps(runs[0].lost - outcome.lost)}"
        uncovered = outcome._replace(lost=outcome.lost - outcome.covered)
        served = outcome._replace(lost=outcome.lost - outcome.elsewhere)
        if all(run.is_split and not _harm_beyond(served, run) for run in runs):
            verdict.notes.append(f"runs two clusters as {name} does, but one of them {harm}")
        elif not all(run.lost - outcome.lost for run in runs):
            verdict.failures.append(harm)
        elif len(better) < len(names):
            verdict.notes.append(f"the references conflict: {choice}")
        elif not any(_harm_beyond(uncovered, run) for run in runs):
            verdict.notes.append(f"prefers the late volumes: {choice}")
        else:
            verdict.failures.append(harm)


def _judge_outage(
    outcome: Outcome, reference: Reference, verdict: Verdict, has_wiped_half: bool
) -> None:
    runs = []
    for index in range(RUNS):
        runs.append(reference(ETCD, index))
        if not runs[-1].serving:
            if index:
                verdict.notes.append(f"the outcome of {ETCD} varies, and run {index + 1} is down")
            return
    if harm := next(filter(None, (_harm_beyond(run, outcome) for run in runs)), ""):
        verdict.notes.append(f"is down, while {ETCD} serves but {harm}")
    elif has_wiped_half and not all(reference(LAST_RELEASE, n).serving for n in range(RUNS)):
        # The members cannot tell this case from the sequence `one-of-two-is-late`, in which the
        # vote of the empty member loses writes.
        verdict.notes.append(f"is down, while {ETCD} serves after the loss of half of the disks")
    else:
        verdict.failures.append(f"is down, while {ETCD} serves and loses no more")
