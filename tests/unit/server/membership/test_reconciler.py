"""The leader's reconciler and the learner limit, on production engines in simulated time."""

import re
from dataclasses import replace

import pytest

from petcd.base.member_names import with_names
from petcd.core.cluster import TooManyLearners
from petcd.core.cluster.reconciling import EXEMPT_LEARNERS_MAX
from petcd.server.autopilot import cluster_view
from petcd.server.peers.links import LINKS_PATH
from petcd.wire.join_request import JoinRequest
from tests.support.members.operations import change


def outcome_of(cluster, engine, method, argument):
    outcome = change(engine, method, argument)
    cluster.run_until(lambda: outcome, 10.0)
    return outcome[0]


def leader(cluster):
    return cluster[cluster.leader()].engine


def join(cluster, name, *, wants_vote=True, replaces=0):
    request = JoinRequest(
        peerURLs=[f"http://{name}:2380"], name=name, wants_vote=wants_vote, replaces=replaces
    )
    outcome = outcome_of(cluster, leader(cluster), "join", request)
    if not isinstance(outcome, Exception):
        cluster.join(name, *outcome)
        cluster.run(3.0)
    return outcome


def add_only(cluster, name, engine):
    request = JoinRequest(peerURLs=[f"http://{name}:2380"], name=name, wants_vote=True)
    return outcome_of(cluster, engine, "join", request)


def promote(cluster, name):
    return isinstance(outcome_of(cluster, leader(cluster), "promote", cluster[name].id), list)


def names(engine):
    return sorted(member.name for member in engine.member.membership.members())


@pytest.fixture
def trio(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c", remove_dead_members_after_s=10.0)
    cluster.run(8.0)
    return cluster


def test_a_new_machine_is_swapped_for_a_dead_voter(trio):
    dead, other = trio.followers()
    trio.stop(dead)
    trio.run(3.0)
    assert not leader(trio).autopilot.reconciler.pending
    join(trio, "d")
    assert (
        not promote(trio, "d") and "unresponsive voter" in leader(trio).autopilot.reconciler.pending
    )
    trio.run(8.0)
    assert promote(trio, "d")
    trio.run(8.0)
    assert dead not in names(leader(trio)) and not leader(trio).autopilot.reconciler.waiting
    outcome_of(trio, leader(trio), "remove", trio[other].id)
    membership = leader(trio).member.membership
    assert membership.was_removed_automatically(trio[dead].id)
    assert membership.is_removed(trio[other].id)
    assert not membership.was_removed_automatically(trio[other].id)


@pytest.mark.parametrize("is_loopback", [False, True])
@pytest.mark.parametrize("link", ["ad", "bd", "cd", "da", "db", "dc"])
def test_one_broken_direction_prevents_a_promotion(trio, link, is_loopback):
    ask = trio.net.ask

    def broken(sender, to, target, body, done):
        if target != LINKS_PATH or sender + trio.net.nodes[to].name != link:
            ask(sender, to, target, body, done)
        else:
            ask(sender, trio[sender].id if is_loopback else 0, target, body, done)

    trio.net.ask = broken
    join(trio, "d")
    assert not promote(trio, "d") and "has not reached" in leader(trio).autopilot.reconciler.waiting
    waiting, members = (
        leader(trio).autopilot.reconciler.waiting,
        leader(trio).member.membership.members(),
    )
    assert not re.search(r"http|\b[abcd]\b", waiting)  # the metrics publish this text
    named = with_names(waiting, [(m.id, m.name, m.peer_urls) for m in members])
    assert named == f"d: {link[0]} has not reached {link[1]} at http://{link[1]}:2380"
    trio.net.ask = ask
    trio.run(1.0)
    assert promote(trio, "d")


def test_a_standby_learner_blocks_no_replacement_and_is_never_removed(trio):
    wiped = trio.followers()[0]
    join(trio, "s", wants_vote=False)
    trio.stop("s"), trio.stop(wiped)
    trio.run(15.0)
    join(trio, wiped, replaces=trio[wiped].id)
    assert promote(trio, wiped) and names(leader(trio)) == ["a", "b", "c", "s"]


def test_a_member_is_not_removed_if_its_replacement_would_be_rejected(trio):
    wiped = trio.followers()[0]
    trio.stop(wiped)
    trio.run(8.0)
    add_only(trio, "d", leader(trio))
    assert "another learner" in str(join(trio, wiped, replaces=trio[wiped].id))
    assert wiped in names(leader(trio))


def test_a_learner_that_waits_for_a_wiped_voter_does_not_block_that_voter(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(8.0)
    wiped = cluster.followers()[0]
    cluster.stop(wiped)
    cluster.run(8.0)
    join(cluster, "d")
    assert not promote(cluster, "d")
    join(cluster, wiped, replaces=cluster[wiped].id)
    assert promote(cluster, wiped)


@pytest.mark.parametrize("is_reachable", [True, False])
def test_a_lagging_learner_holds_the_slot_only_if_the_leader_reaches_it(
    trio, is_reachable, monkeypatch
):
    ask, follower = trio.net.ask, trio[trio.followers()[0]].engine
    if not is_reachable:
        trio.net.ask = lambda sender, to, *rest: ask(
            sender, 0 if trio.net.nodes[to].name == "d" else to, *rest
        )
    monkeypatch.setattr(cluster_view, "is_lagging", lambda leader, member_id: True)
    join(trio, "d")
    assert isinstance(add_only(trio, "e", follower), TooManyLearners) == is_reachable


def test_abandoned_joins_do_not_pile_up_without_bound(in_memory_cluster):
    cluster = in_memory_cluster("a")
    for number in range(EXEMPT_LEARNERS_MAX + 3):
        cluster.run(7.0)
        add_only(cluster, f"n{number}", leader(cluster))
    assert names(leader(cluster)).count("") == 1 + EXEMPT_LEARNERS_MAX


def test_an_abandoned_join_expires_without_dead_member_removal(in_memory_cluster):
    cluster = in_memory_cluster("a")
    cluster.run(1.0)
    join(cluster, "d")
    cluster.stop("d")
    cluster.run(290.0)
    assert names(leader(cluster)) == ["a", "d"]
    cluster.run(15.0)
    assert names(leader(cluster)) == ["a"]


def test_members_with_different_learner_limits_agree(trio):
    raised = trio[trio.followers()[0]]
    trio.stop(raised.name)
    raised.config = replace(raised.config, max_learners=2)
    trio.start(raised.name)
    trio.run(8.0)
    join(trio, "s", wants_vote=False)
    for engine, size in ((leader(trio), 4), (raised.engine, 5)):
        change(engine, "add", ["http://t:2380"], True)
        trio.run(2.0)
        assert {len(names(trio[name].engine)) for name in "abcs"} == {size}


def test_an_etcd_member_gets_a_snapshot_in_place_of_an_entry_it_would_reject(trio, monkeypatch):
    join(trio, "s", wants_vote=False)
    join(trio, "d")
    assert promote(trio, "d")
    monkeypatch.setattr("petcd.server.membership.publication.kind_of_petcd", lambda version: "")
    monkeypatch.setattr("petcd.core.member.membership_changes.annotation", lambda *_: None)
    outcome_of(trio, leader(trio), "remove", trio["s"].id)
    trio.stop("s")
    join(trio, "old")
    trio.run(5.0)
    assert names(trio["old"].engine) == ["a", "b", "c", "d", "old"]


@pytest.mark.parametrize("remove_after_s", [0.0, 10.0])
@pytest.mark.parametrize("outcome", ["responds", "saturates the link", "dies"])
def test_a_joiner_is_kept_during_a_slow_transfer(in_memory_cluster, outcome, remove_after_s):
    flags = {"snapshot_count": 2, "snapshot_catchup_entries": 1, "election_ms": 500}
    cluster = in_memory_cluster("a", remove_dead_members_after_s=remove_after_s, **flags)
    for _ in range(10):
        cluster.run(0.5)
        cluster.put("a", b"k", b"v")
    post, transfers = cluster.net.post_snapshot, []
    cluster.net.post_snapshot = lambda *transfer: transfers.append(transfer)
    join(cluster, "d")
    if outcome != "responds":
        cluster.net.cut("d")
    cluster.run(160.0)
    assert len(transfers) == 1 and len(names(leader(cluster))) == 2
    post(*transfers[0])
    if outcome == "dies":
        cluster.run_until(lambda: names(leader(cluster)) == ["a"], 160.0)
    else:
        cluster.net.heal()
        cluster.run(10.0)
        assert promote(cluster, "d")


@pytest.mark.parametrize(
    ("settings", "name", "stays_out"),
    [
        ({}, "c", True),
        ({}, "other", False),
        ({"statefulset_credentials_dir": "/pod"}, "c", False),
    ],
)
def test_only_the_same_member_stays_out_after_an_operator_has_removed_it(
    in_memory_cluster, settings, name, stays_out
):
    cluster = in_memory_cluster("a", "b", "c", **settings)
    cluster.run(8.0)
    urls = list(cluster["c"].member.membership.local.peer_urls)
    cluster.stop("c")
    cluster.run(8.0)
    outcome_of(cluster, leader(cluster), "remove", cluster["c"].id)
    follower = next(each for each in "ab" if each != cluster.leader())
    cluster.stop(follower), cluster.start(follower), cluster.run(8.0)
    request = JoinRequest(peerURLs=urls, name=name, wants_vote=True)
    outcome = outcome_of(cluster, cluster[follower].engine, "join", request)
    assert ("an operator has removed" in str(outcome)) is stays_out
    assert isinstance(outcome, tuple) is not stays_out
