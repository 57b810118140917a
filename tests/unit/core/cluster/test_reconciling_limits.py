"""The reconciler's decisions on both sides of each limit. The election timeout is one second."""

import pytest

from petcd.core.cluster import MemberInfo
from petcd.core.cluster.join_rules import Applicant, marked_for_promotion
from petcd.core.cluster.reconciling import (
    EXPIRE,
    PROMOTE,
    REMOVE,
    REPLACE,
    WAIT,
    Observed,
    decide,
    learner_limit,
    replacement,
    step_for,
)

JOINER, STANDBY = marked_for_promotion(1 << 60), 1 << 61


def info(number):
    return MemberInfo(number, (f"u{number}",), f"m{number}", is_learner=number > 9)


def observed(silent_s, ids=(1, 2, 3), **changes):
    silent_s = dict.fromkeys(ids, 0) | silent_s
    links = dict.fromkeys(silent_s, tuple(silent_s))
    cluster = Observed([*map(info, silent_s)], 1, silent_s, links, (), (), 1, 1000, 2, 1)
    return cluster._replace(**changes)


@pytest.mark.parametrize(
    ("cluster", "action"),
    [
        (observed({3: 0.9}), None),
        (observed({3: 1}), WAIT),
        (observed({3: 999}), WAIT),
        (observed({3: 1000}), REMOVE),
        (observed({3: 1000}, remove_after_s=0), WAIT),
        (observed({3: 1000}, voters_min=3), WAIT),
        (observed({3: 1000}, blockers=[2]), WAIT),
        (observed({3: 1000, 2: 1}), WAIT),
        (observed({3: 4.9}, retired=[3]), WAIT),
        (observed({3: 5}, retired=[3]), REMOVE),
        (observed({JOINER: 299}), WAIT),
        (observed({JOINER: 300}), EXPIRE),
        (observed({STANDBY: 1000}), None),
    ],
)
def test_a_member_is_removed_only_after_its_limit_and_with_a_quorum(cluster, action):
    step = decide(cluster)
    assert (step and step.action) == action
    if action == REMOVE:
        assert ("scale-down" in step.reason) == bool(cluster.retired)


@pytest.mark.parametrize(
    ("cluster", "action"),
    [
        (observed({JOINER: 0}), PROMOTE),
        (observed({JOINER: 0}, ids=[1]), PROMOTE),
        (observed({JOINER: 0}, links=None), PROMOTE),
        (observed({JOINER: 0}, ids=[1], links={1: [JOINER]}), WAIT),
        (observed({JOINER: 0, 3: 1}), WAIT),
        (observed({JOINER: 0, 3: 1000}), PROMOTE),
    ],
)
def test_a_promotion_needs_links_in_both_directions_and_no_voter_in_doubt(cluster, action):
    assert step_for(cluster, info(JOINER)).action == action


@pytest.mark.parametrize(
    ("cluster", "name", "action"),
    [
        (observed({3: 5}, blockers=[3]), "m3", REPLACE),
        (observed({3: 5}, blockers=[2]), "m3", WAIT),
        (observed({3: 5}), "other", WAIT),
        (observed({3: 4.9}), "m3", WAIT),
        (observed({3: 5, STANDBY: 0}), "m3", WAIT),
    ],
)
def test_only_a_silent_member_with_the_same_name_and_url_is_replaced(cluster, name, action):
    assert replacement(cluster, info(3), Applicant(name, ("u3",)), 1).action == action


@pytest.mark.parametrize(
    ("cluster", "limit"),
    [
        (observed({STANDBY: 0}), 2),
        (observed({STANDBY: 0}, links=None), 1),
        (observed({JOINER: 0}), 2),
        (observed({JOINER: 4.9}, lagging=[JOINER]), 1),
        (observed({JOINER: 5}, lagging=[JOINER]), 2),
        (observed({JOINER: 0}, lagging=[JOINER], links={1: []}), 2),
    ],
)
def test_only_learners_that_are_catching_up_count_toward_the_limit(cluster, limit):
    assert learner_limit(cluster, wants_vote=True, old_id=0) == limit
