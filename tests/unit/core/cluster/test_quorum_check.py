"""The strict check against the plain reading of its rule, for all small clusters."""

from itertools import product

import pytest

from petcd.core.cluster import MemberInfo, is_promotion, promotion
from petcd.core.cluster.quorum_check import (
    checked_with,
    is_outdated,
    may_add_voter,
    may_promote,
    may_remove_voter,
    quorum,
)


def clusters():
    """Every mix of started and unstarted voters, up to five, with and without a learner."""
    for count in range(1, 6):
        for started in product((True, False), repeat=count):
            voters = [MemberInfo(i, (), "x" if up else "") for i, up in enumerate(started, 1)]
            yield voters
            yield [*voters, MemberInfo(99, (), "x", is_learner=True)]


def voters_of(members):
    return [member for member in members if not member.is_learner]


@pytest.mark.parametrize(("voters", "needed"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (7, 4)])
def test_more_than_half_decide(voters, needed):
    assert quorum(voters) == needed


def test_a_voter_is_added_if_the_started_ones_still_decide():
    for members in clusters():
        voters = voters_of(members)
        started = sum(member.is_started for member in voters)
        alone = len(voters) == 1 and started == 1
        assert may_add_voter(members) == (alone or started > (len(voters) + 1) // 2), members


def test_a_promoted_learner_counts_as_started():
    for members in clusters():
        voters = voters_of(members)
        started = sum(member.is_started for member in voters) + 1
        assert may_promote(members) == (started > (len(voters) + 1) // 2), members


def test_a_voter_is_removed_if_the_rest_decides():
    for members in clusters():
        for gone in voters_of(members):
            rest = [member for member in voters_of(members) if member is not gone]
            started = sum(member.is_started for member in rest)
            assert may_remove_voter(members, gone.id) == (started > len(rest) // 2), members


def test_a_change_is_outdated_once_others_vote():
    voters = [MemberInfo(2**64 - 1, ("http://a:1",), "a"), MemberInfo(2, (), "b")]
    learner = MemberInfo(3, ("http://c:1",), "c", is_learner=True)
    for body in (b"", learner.to_json(), promotion(3)):
        change = checked_with(body, voters)
        assert not is_outdated(change, [*reversed(voters), learner])
        assert is_outdated(change, voters[:1])
        assert is_outdated(change, [*voters, MemberInfo(3, (), "c")])
        assert not is_outdated(body, voters)  # as etcd's members write it


def test_what_is_said_of_voters_changes_nothing_else():
    learner = MemberInfo(3, ("http://c:1",), "c", is_learner=True)
    assert MemberInfo.from_json(checked_with(learner.to_json(), [])) == learner
    assert is_promotion(checked_with(promotion(3), []))


@pytest.mark.parametrize("start", [b"", b"[", b"[" * 100_000])
@pytest.mark.parametrize("end", [b"", b"]"])
def test_what_is_no_json_object_is_not_judged(start, end):
    assert not is_outdated(start + b'"checkedWithVoters"' + end, [])
