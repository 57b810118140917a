"""The cluster's side of `--join` and `--remove-dead-members-after`, in simulated time."""

import pytest

from petcd.core.cluster import MemberInfo, TooManyLearners
from petcd.core.cluster.join_rules import are_others_a_quorum, is_meant_to_vote
from petcd.server.autopilot.reconciler import REPLACE_PATH
from petcd.wire.join_request import JoinRequest
from tests.support.members.operations import change

FIVE = ("a", "b", "c", "d", "e")


def ask(cluster, asked, name, *, url="", replaces=0, wants_vote=True):
    request = JoinRequest(
        peerURLs=[url or f"http://{name}:2380"],
        isLearner=True,
        name=name,
        replaces=replaces,
        wants_vote=wants_vote,
    )
    outcome = change(cluster[asked].engine, "join", request)
    cluster.run_until(lambda: outcome, 10.0)
    return outcome[0]


def names(cluster):
    members = cluster[cluster.leader()].member.membership.members()
    return sorted(member.name for member in members)


def count(cluster, name, action):
    (family,) = cluster[name].engine.context.actions.families()
    return dict(family.samples)[(action,)]


@pytest.fixture
def trio(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(8.0)
    return cluster


@pytest.mark.parametrize("wants_vote", [True, False])
def test_the_id_of_a_learner_shows_whether_the_learner_wants_to_vote(trio, wants_vote):
    added, _ = ask(trio, "a", "d", wants_vote=wants_vote)
    assert added.is_learner and is_meant_to_vote(added) == wants_vote
    assert count(trio, "a", "add-learner") == 1
    assert isinstance(ask(trio, "a", "e", wants_vote=wants_vote), TooManyLearners)


def test_the_cluster_promotes_no_learner_by_itself(trio):
    added, members = ask(trio, "a", "d")
    trio.join("d", added, members)
    trio.run(20.0)
    assert trio["d"].published and trio["d"].member.membership.local.is_learner


@pytest.mark.parametrize("through_leader", [True, False])
def test_an_old_id_is_removed_only_after_the_leader_has_not_heard_from_it(trio, through_leader):
    leader, (wiped, follower) = trio.leader(), trio.followers()
    asked, old_id = leader if through_leader else follower, trio[wiped].id
    assert "must not have heard" in str(ask(trio, asked, wiped, replaces=old_id))
    trio.stop(wiped)
    trio.run(4.5)
    assert "must not have heard" in str(ask(trio, asked, wiped, replaces=old_id))
    trio.run(2.0)
    outcome = ask(trio, asked, wiped, replaces=old_id)
    added, members = outcome
    assert added.is_learner and old_id not in [member.id for member in members]
    assert count(trio, leader, "replace-member") == 1


def test_a_follower_that_misses_a_member_cannot_have_it_removed(trio, monkeypatch):
    running, follower = trio.followers()
    monkeypatch.setattr(trio[follower].port, "active_since_s", lambda member_id: None)
    trio.run(20.0)
    assert "must not have heard" in str(ask(trio, follower, running, replaces=trio[running].id))


def test_the_name_and_the_peer_urls_must_both_match(trio):
    leader, wiped = trio.leader(), trio.followers()[0]
    trio.stop(wiped)
    trio.run(10.0)
    for name, url in (("x", f"http://{wiped}:2380"), (wiped, "http://x:2380")):
        assert "differ" in str(ask(trio, leader, name, url=url, replaces=trio[wiped].id))
    assert names(trio) == ["a", "b", "c"]


def test_a_new_leader_counts_the_silence_from_zero(in_memory_cluster):
    cluster = in_memory_cluster(*FIVE)
    cluster.run(8.0)
    first, (wiped, second, *_) = cluster.leader(), cluster.followers()
    cluster.stop(wiped)
    cluster.run(10.0)
    for source, target in ((first, second), (second, first)):
        change(cluster[source].engine, "move_leader", cluster[target].id)
        cluster.run(0.5)
    assert cluster.leader() == first
    assert "must not have heard" in str(ask(cluster, first, wiped, replaces=cluster[wiped].id))


def test_nothing_is_replaced_without_a_quorum_of_the_others(trio):
    leader, (wiped, other) = trio.leader(), trio.followers()
    trio.stop(wiped)
    trio.run(10.0)
    trio.stop(other)
    trio.run(3.0)
    assert isinstance(ask(trio, leader, wiped, replaces=trio[wiped].id), Exception)
    trio.start(other)
    trio.run(5.0)
    assert names(trio) == ["a", "b", "c"]


def test_neither_the_removed_member_nor_a_learner_counts_toward_the_quorum():
    members = [MemberInfo(number, (), is_learner=number == 5) for number in range(1, 6)]
    assert are_others_a_quorum(members, 1, {2, 3, 4})
    assert not are_others_a_quorum(members, 1, {1, 2, 3, 5})


def test_nothing_is_replaced_while_another_member_runs_etcd(trio):
    leader, (wiped, other) = trio.leader(), trio.followers()
    trio.stop(wiped)
    trio.run(10.0)
    trio[leader].member.membership.publish(trio[other].id, other, ["http://x:2379"], "")
    for asked in (leader, other):
        assert "are off" in str(ask(trio, asked, wiped, replaces=trio[wiped].id))


def test_a_malformed_peer_request_is_rejected(trio):
    statuses = []
    handle = trio[trio.leader()].engine.peer_requests.handle
    for body in (b"\xff", b""):
        handle(REPLACE_PATH, body, lambda status, text: statuses.append(status))
    assert statuses == [400, 409]


@pytest.mark.parametrize(
    ("settings", "removed"),
    [
        ({}, 0),
        ({"remove_dead_members_after_s": 10.0}, 2),
        ({"remove_dead_members_after_s": 10.0, "min_cluster_size": 4}, 1),
        (
            {
                "remove_dead_members_after_s": 10.0,
                "min_cluster_size": 4,
                "strict_reconfig_check": 0,
            },
            1,
        ),
    ],
)
def test_dead_members_are_removed_on_request_down_to_the_minimum_size(
    in_memory_cluster, settings, removed
):
    cluster = in_memory_cluster(*FIVE, **settings)
    cluster.run(3.0)
    dead = cluster.followers()[:2]
    for name in dead:
        cluster.stop(name)
    cluster.run(9.5)
    assert names(cluster) == list(FIVE)
    cluster.run(20.0)
    assert len(names(cluster)) == 5 - removed and set(FIVE) - set(names(cluster)) <= set(dead)
    assert count(cluster, cluster.leader(), "remove-dead-member") == removed


def test_retired_members_are_removed_once_they_stop_and_down_to_the_minimum(in_memory_cluster):
    cluster = in_memory_cluster(*FIVE)
    cluster.run(3.0)
    leader, retired = cluster[cluster.leader()], cluster.followers()[:3]
    ids = leader.engine.management.cluster_view.retired = [cluster[name].id for name in retired]
    for name, size in zip(retired, (4, 3, 3), strict=True):
        cluster.stop(name)
        cluster.run(10.0)
        assert len(names(cluster)) == size
    assert all(map(leader.member.membership.was_removed_automatically, ids[:2]))


def test_a_dead_learner_is_removed_at_the_minimum_size(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c", remove_dead_members_after_s=10.0)
    cluster.run(8.0)
    ask(cluster, "a", "d")
    cluster.run(9.0)
    assert names(cluster) == ["", "a", "b", "c"]
    cluster.run(4.0)
    assert names(cluster) == ["a", "b", "c"]


def test_a_leader_that_was_suspended_removes_no_member(in_memory_cluster):
    cluster = in_memory_cluster(*FIVE, remove_dead_members_after_s=10.0)
    cluster.run(3.0)
    for name in FIVE:
        cluster[name].pause()
    cluster.run(60.0)
    for name in FIVE:
        cluster[name].resume()
    cluster.run(5.0)
    assert names(cluster) == list(FIVE)
