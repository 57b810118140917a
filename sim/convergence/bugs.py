"""Seeded bugs, each of which removes one safeguard of joining, startup or the reconciler."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from petcd.core.cluster import Membership, reconciling, startup
from petcd.core.cluster.startup import (
    Action,
    Candidate,
    Decision,
    Report,
    Responses,
    Standing,
    Stored,
)
from petcd.core.member import timeline
from petcd.server.start import joining
from sim.bugs.switch import Patch

_check_add, _decide_bootstrap = Membership.check_add, startup.decide_bootstrap
_decide_identity = startup.decide_identity


class Bug(NamedTuple):
    """A patch, the violation that must reveal it, and the seed at which the search starts."""

    patch: Patch
    violation: str
    first_seed: int


def _bootstrap_when_alone(own: Candidate, expected: int, responses: Responses) -> Decision:
    if own.name != "m1" and sum(isinstance(each, Report) for each in responses.values()) == 1:
        return Decision(Action.BOOTSTRAP, initial=(own,))
    return _decide_bootstrap(own, expected, responses)


def _always_run(
    stored: Stored, reports: Sequence[Report], *, joins: bool, confirmed: Standing | None = None
) -> Decision:
    return Decision(Action.RUN)


def _trust_has_leader(
    stored: Stored, reports: Sequence[Report], *, joins: bool, confirmed: Standing | None = None
) -> Decision:
    if stored.standing is Standing.OTHER and any(report.has_leader for report in reports):
        confirmed = Standing.OTHER
    return _decide_identity(stored, reports, joins=joins, confirmed=confirmed)


def _local_limit(cluster: reconciling.Observed, wants_vote: bool, old_id: int) -> int:
    return cluster.learners_max


BUGS = {
    "links are not checked": Bug(
        Patch(reconciling, "_broken_links", lambda cluster, learner: iter(())),
        "an unreachable member votes",
        first_seed=11,
    ),
    "every learner holds the learner slot": Bug(
        Patch(reconciling, "learner_limit", _local_limit),
        "no convergence",
        first_seed=33,
    ),
    "a dead voter is never swapped": Bug(
        Patch(reconciling.Observed, "is_dead", lambda self, member: False),
        "no convergence",
        first_seed=1,
    ),
    "a standby learner counts as an abandoned join": Bug(
        Patch(reconciling, "is_meant_to_vote", lambda member: True),
        "a standby learner is gone",
        first_seed=74,
    ),
    "the local learner limit applies to entries": Bug(
        Patch(Membership, "check_add", lambda self, member, learners_max: _check_add(self, member)),
        "configuration",
        first_seed=3,
    ),
    "a wiped member takes its old ID": Bug(
        Patch(joining, "has_never_run", lambda member, record: True),
        "an ID is used twice",
        first_seed=3,
    ),
    "a clone runs with the original's ID": Bug(
        Patch(startup, "decide_identity", _always_run),
        "an ID is used twice",
        first_seed=3,
    ),
    "a cached has_leader counts as a quorum": Bug(
        Patch(startup, "decide_identity", _trust_has_leader),
        "no convergence",
        first_seed=6,
    ),
    "a removed member never rejoins": Bug(
        Patch(Membership, "was_removed_automatically", lambda self, member_id: False),
        "no convergence",
        first_seed=66,
    ),
    "timelines are not compared": Bug(
        Patch(timeline, "are_conflicting", lambda one, other: False),
        "another history is accepted",
        first_seed=2,
    ),
    "an isolated empty member bootstraps": Bug(
        Patch(startup, "decide_bootstrap", _bootstrap_when_alone),
        "two clusters",
        first_seed=2,
    ),
}
