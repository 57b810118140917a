"""Runs all checkers on a history, in order. Each checker's results are evidence for later ones.

```
rejected requests ---> alarms ---> linear
watch events ----> linear ----> replayed changes ----> watching, alarms, v2_checker
                      |-------> ended leases --------> leases
members' auth state, replayed changes ---------------> rights
hashes, member states -------------------------------> hashes
the Raft log ----------------------------------------> linear, leases
```
"""

from collections.abc import Collection, Mapping, Sequence
from math import inf
from typing import NamedTuple

from sim.check import alarms, hashes, leases, linear, permissions, v2_checker, watching
from sim.check.alarms import AlarmEvidence, AlarmRecord
from sim.check.history import Compact, Event, History, Violation, Watcher
from sim.check.lease_ends import Step
from sim.check.model import FIRST_REVISION, has_written
from sim.check.silence import Silence
from sim.check.user_record import UsersRecord
from sim.check.v2_evidence import V2Evidence


class CheckResult(NamedTuple):
    """The result of all checkers.

    `undecided` means that too many outcomes are unknown to check the key-value operations, and
    therefore the watches. `revisions` is the number of replayed revisions.
    """

    violations: list[Violation]
    undecided: bool
    revisions: int


def check_history(
    history: History,
    drift: float = 0.0,
    healed_since_s: float = inf,
    lease_slack_s: float = 5.0,
    alive: Collection[int] = (),
    final_revision: int = 0,
    alarm_record: AlarmRecord | None = None,
    v2_resting: Collection[int] = (),
    search_factor: int = 1,
    lease_ends: Mapping[int, Step] | None = None,
    observers: Sequence[Watcher] = (),
    users: UsersRecord | None = None,
    first_revision: int = FIRST_REVISION,
    give_up_at_s: float = inf,
) -> CheckResult:
    """Check the history of a cluster that started empty, at `first_revision`.

    See `leases` for `drift`, `healed_since_s` and `lease_slack_s`, `watching` for `alive` and
    `final_revision`, `v2_checker.check_watches` for `v2_resting`, and `linear.check` for
    `search_factor` and `give_up_at_s`. `alarm_record` is for runs with a quota, and `users` for
    runs with authentication. `lease_ends` is `LeaseEnds.wanted`, or None if the Raft log was not
    observed. `observers` are watchers that are not clients; their events are evidence, and are not
    checked.
    """
    operations, watchers = history.operations, [*history.watchers, *observers]
    answered = {op.revision for op in history.operations if has_written(op.response)}
    seen = watching.seen_events(watchers, answered)
    v2 = V2Evidence(history.v2_watches, history.operations, v2_resting)
    silence, alarm_evidence = Silence(watchers, alive, final_revision), AlarmEvidence(alarm_record)

    def denies(revision: int, changes: Sequence[Event]) -> bool:
        return any(evidence.denies(revision, changes) for evidence in (silence, alarm_evidence))

    verdict = linear.check(
        operations, seen, denies, v2, search_factor, lease_ends, first_revision, give_up_at_s
    )
    violations = list(verdict.violations)
    truth = None if verdict.violations or verdict.undecided else verdict.changes
    compacted = max(
        [op.request.revision for op in history.operations if type(op.request) is Compact],
        default=0,
    )
    violations += watching.check(history.watchers, truth, compacted, alive, final_revision)
    violations += leases.check(
        history.operations,
        history.watchers,
        verdict.ended_leases,
        drift,
        healed_since_s,
        lease_slack_s,
        lease_ends,
    )
    if truth is not None:
        happened = v2_checker.expected_events(truth, verdict.v2)
        violations += v2_checker.check_watches(history.v2_watches, happened, compacted, v2_resting)
    seen_s = leases.first_seen(history.operations, history.watchers)
    violations += v2_checker.check_times(history, truth, verdict.v2, seen_s, seen, healed_since_s)
    violations += alarms.check(history.operations, truth, alarm_record)
    violations += permissions.check(history.operations, history.watchers, truth, users)
    violations += hashes.check_hashes(history.hashes)
    violations += hashes.check_monotone(history.members)
    return CheckResult(violations, verdict.undecided, len(verdict.changes))
