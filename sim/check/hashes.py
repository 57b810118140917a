"""Checks that members have the same data and that their counters never decrease.

* Hashes are equal at equal (revision, compact revision), on every member and at any time.
* Between restarts, a member's revision, applied index, compact revision and term never decrease.
* A member's term never decreases, even across restarts, because it is persisted before it is sent.

A restarted member may reapply entries that its backend had not synced, so its revision and applied
index may start lower than before. `linear` checks that no acknowledged write is lost.
"""

from collections.abc import Iterable

from sim.check.history import HashSample, MemberSample, Violation

_IN_A_RUN = ("revision", "applied_index", "compact_revision")


def check_hashes(samples: Iterable[HashSample]) -> list[Violation]:
    """Check that the hashes are equal at equal revisions."""
    first: dict[tuple[int, int], HashSample] = {}
    violations = []
    for sample in samples:
        other = first.setdefault((sample.revision, sample.compact_revision), sample)
        if other.hash != sample.hash:
            violations.append(Violation("members hold different data", f"{other}\n  and {sample}"))
    return violations


def check_monotone(samples: Iterable[MemberSample]) -> list[Violation]:
    """Check that each member's counters never decrease over time."""
    violations = []
    before: dict[int, MemberSample] = {}
    for sample in sorted(samples, key=lambda sample: sample.time_s):
        last = before.get(sample.member)
        before[sample.member] = sample
        if last is None:
            continue
        fallen = [] if sample.term >= last.term else ["term"]
        if sample.run == last.run:
            fallen += [name for name in _IN_A_RUN if getattr(sample, name) < getattr(last, name)]
        if fallen:
            detail = f"{', '.join(fallen)}: {last}\n  then {sample}"
            violations.append(Violation("a member goes back", detail))
    return violations
