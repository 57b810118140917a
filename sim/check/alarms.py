"""Checks the NOSPACE alarm, and which operations are allowed while it is active.

    applied index ----+---------[ alarm ]-----------+------->
    revision          r         r + 1 ... r + n: deletes only

* Alarms and the revision are replicated state. They are equal on all members at the same applied
  index, including after restarts and snapshots.
* While the alarm is active, no put is applied, and requests that free space are never rejected.
* In a run without a quota, no request is rejected for lack of space.
* A backend does not grow much beyond its quota.

`linear` checks that a write which is rejected for lack of space was not applied.

Source: etcd's quota and alarm appliers.
"""

from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from sim.check.history import (
    NO_SPACE,
    Event,
    Grant,
    Operation,
    Put,
    Refused,
    Txn,
    Violation,
)
from sim.check.invariants import broken
from sim.check.v2_records import V2Set

# What a member writes in one cycle, plus what deletes and leases add during the alarm.
EXCESS_BYTES_MAX = 16 * 1024


class _State(NamedTuple):
    """A member's state at one applied index."""

    revision: int
    raised: tuple[int, ...]


class AlarmRecord:
    """Records the alarms and the revision of the members at each applied index."""

    def __init__(self, quota_bytes: int) -> None:
        self._quota_bytes = quota_bytes
        self._states: dict[int, _State] = {}
        self._seen: dict[int, int] = {}

    def observe(
        self, member: int, applied: int, revision: int, raised: tuple[int, ...], in_use_bytes: int
    ) -> None:
        """Check a member after a step.

        `raised` are the members with an alarm. Raises InvariantViolation.
        """
        state = _State(revision, raised)
        known = self._states.setdefault(applied, state)
        if known != state:
            detail = f"{member:x} has {state} at {applied}, others had {known}"
            broken("members differ at one applied index", detail)
        # A member that has still to compact what others have compacted holds the quota twice.
        if in_use_bytes > 2 * self._quota_bytes + EXCESS_BYTES_MAX:
            detail = f"{member:x} holds {in_use_bytes} bytes with a quota of {self._quota_bytes}"
            broken("a backend grew beyond its quota", detail)

    def has_moved(self, member: int, applied: int) -> bool:
        """Whether the member's state has changed since the previous call."""
        before = self._seen.get(member)
        self._seen[member] = applied
        return before != applied

    def raised(self) -> list[tuple[int, int]]:
        """The revision ranges during which the alarm was certainly active."""
        found: list[tuple[int, int]] = []
        before: set[int] = set()
        for applied in sorted(self._states):
            state = self._states[applied]
            if not before.isdisjoint(state.raised):
                found[-1] = (found[-1][0], state.revision)
            elif state.raised:  # possibly after an unobserved moment without an alarm
                found.append((state.revision, state.revision))
            before = set(state.raised)
        return found


class AlarmEvidence:
    """The revisions at which no put was possible, as evidence for `linear`."""

    def __init__(self, record: AlarmRecord | None) -> None:
        self._spans = [] if record is None else record.raised()
        self._firsts = [first for first, _ in self._spans]

    def denies(self, revision: int, changes: Iterable[Event]) -> bool:
        """Whether one of the changes is a put while the alarm was raised."""
        place = bisect_left(self._firsts, revision) - 1
        if place < 0 or revision > self._spans[place][1]:
            return False
        return any(event.kind == "put" for event in changes)


def check(
    operations: Iterable[Operation],
    changes: Mapping[int, Sequence[Event]] | None,
    record: AlarmRecord | None,
) -> list[Violation]:
    """Check which requests got a quota error. `record` is None if the run has no quota."""
    violations: list[Violation] = []
    for op in operations:
        if type(op.response) is Refused and op.response.reason == NO_SPACE:
            if record is None:
                return [Violation("NOSPACE without a quota", str(op))]
            if not takes_space(op.request):
                return [Violation("NOSPACE for a request that needs no space", str(op))]
    if record is None or changes is None:
        return violations
    for first, last in record.raised():
        for revision in range(first + 1, last + 1):
            put = next((e for e in changes.get(revision, ()) if e.kind == "put"), None)
            if put is not None:
                detail = f"{put} while it was raised from revision {first} to {last}"
                violations.append(Violation("a write during a NOSPACE alarm", detail))
                break
    return violations


def takes_space(request: Any) -> bool:
    """Whether a request may be rejected with a quota error."""
    if type(request) is Txn:
        return any(takes_space(one) for one in request.then + request.otherwise)
    return type(request) in (Put, Grant, V2Set)
