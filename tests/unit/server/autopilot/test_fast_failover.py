"""Elections that start before the election timeout, because the leader's peer port refuses.

All times are simulated. A message takes 1 ms, and the election timeout is 1 s.
"""

import itertools

import pytest

from petcd.core.cluster import MemberInfo
from petcd.core.raft.kinds import MessageType
from petcd.server.autopilot import fast_failover
from petcd.wire.fast.hot import internal_request
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest

LEASE_GRANT, LEASE_REVOKE = 8, 9
FAST_S = 0.2
# No election timeout can expire this soon after the leader's last heartbeat.
BEFORE_TIMEOUT_S = 0.75


def settled(cluster):
    cluster.run_until(lambda: all(node.published for node in cluster.nodes.values()))
    cluster.run(1.0)
    return cluster


@pytest.fixture
def trio(in_memory_cluster):
    return settled(in_memory_cluster("a", "b", "c"))


def followers_by_id(cluster):
    return sorted(cluster.followers(), key=lambda name: cluster[name].id)


def hint(cluster, names, leader, delays_s=()):
    for name, delay_s in itertools.zip_longest(names, delays_s, fillvalue=0.0):
        cluster.loop.call_later(
            delay_s, cluster[name].engine.replication.mailbox.refused, cluster[leader].id
        )


def kill_leader(cluster, delays_s=()):
    """Kill the leader, and let each follower see the refused port after its delay."""
    leader, followers = cluster.leader(), followers_by_id(cluster)
    cluster.stop(leader)
    hint(cluster, followers, leader, delays_s)
    return followers


def depose_running_leader(cluster):
    """Put a firewall around the leader. Returns the old and the new leader."""
    old, followers = cluster.leader(), cluster.followers()
    cluster.net.cut(old)
    hint(cluster, followers, old)
    write(cluster, followers[0], FAST_S)
    assert cluster[old].member.is_primary
    return old, cluster.leader(besides=old)


def write(cluster, name, limit_s):
    cluster.run(0.0001)
    outcome = cluster.put(name, b"key", b"new")
    cluster.run_until(lambda: outcome, limit_s)
    assert not isinstance(outcome[0], Exception), outcome


def propose(cluster, name, field_number, request):
    outcome, runtime = [], cluster[name].engine.runtime
    request_id = runtime.next_request_id()
    data = internal_request(request_id, field_number, request.encode())
    runtime.propose(request_id, data, lambda context, what: outcome.append(what), None)
    cluster.run_until(lambda: outcome)


def term(cluster):
    return max(node.member.term for node in cluster.nodes.values())


def failovers(cluster, names):
    return [cluster[name].engine.replication.failover.action.total for name in names]


# -- speed -----------------------------------------------------------------------------------------


def test_a_write_waits_for_the_successor_and_each_follower_records_the_failover(trio):
    before = term(trio)
    followers = kill_leader(trio)
    trio.run(0.0001)
    assert all(trio[name].engine.runtime.expects_leader for name in followers)
    write(trio, followers[1], 0.02)
    assert (term(trio), failovers(trio, followers)) == (before + 1, [1, 1])
    assert not any(trio[name].engine.runtime.expects_leader for name in followers)


@pytest.mark.parametrize("ahead", [None, 0, 1])
@pytest.mark.parametrize("sync_s", [0.0, 0.015])
def test_one_election_suffices_whenever_the_followers_see_the_hint(trio, ahead, sync_s):
    """The skews include those at which the two pre-votes cross."""
    for node in trio.nodes.values():
        node.slow_sync_s = sync_s
    for skew_s in (-0.15, -0.021, -0.002, 0.0, 0.002, 0.019, 0.02, 0.021, 0.06, 0.15):
        leader, followers, before = trio.leader(), followers_by_id(trio), term(trio)
        if ahead is not None:  # only one follower gets the leader's last entry
            trio.net.cut(followers[1 - ahead])
            write(trio, leader, 1.0)
            trio.run(0.002)
            trio.net.heal()
        kill_leader(trio, (max(0.0, skew_s), max(0.0, -skew_s)))
        trio.run(abs(skew_s))
        write(trio, followers[0], 0.05 + 5 * sync_s)
        assert term(trio) == before + 1, skew_s
        trio.start(leader)
        trio.run(1.1)


def test_five_members_elect_a_successor_in_one_election(in_memory_cluster):
    cluster = settled(in_memory_cluster(*"abcde"))
    for delays_s in ((), (0.06, 0.04, 0.02, 0.0), (0.1, 0.1, 0.0, 0.0), (0.0, 0.0, 0.1, 0.1)):
        leader, before = cluster.leader(), term(cluster)
        followers = kill_leader(cluster, delays_s)
        cluster.run(max(delays_s, default=0.0))
        write(cluster, followers[0], FAST_S)
        assert term(cluster) == before + 1, delays_s
        cluster.start(leader)
        cluster.run(1.1)


def test_a_follower_that_grants_a_pre_vote_postpones_its_own(trio):
    trio.net.dropped_kinds.add(MessageType.PRE_VOTE_RESP)
    first, second = kill_leader(trio)
    trio.run(0.035)  # the second follower's pre-vote was due after 20 ms
    states = [trio[name].member.state_name for name in (first, second)]
    assert states == ["StatePreCandidate", "StateFollower"]


def test_a_split_vote_is_repeated_before_the_election_timeout(trio, monkeypatch):
    monkeypatch.setattr(fast_failover.FastFailover, "admits", lambda self, pre_vote: True)
    before, leader, followers = term(trio), trio.leader(), followers_by_id(trio)
    trio.stop(leader)
    hint(trio, followers, leader)
    trio.run(0.0001)
    trio[followers[1]].member.node.campaign()
    trio[followers[1]].engine.context.trigger.request()
    write(trio, followers[0], FAST_S)
    assert term(trio) == before + 2


def test_lost_pre_votes_are_repeated(trio):
    trio.net.dropped_kinds.add(MessageType.PRE_VOTE)
    followers = kill_leader(trio)
    trio.run(0.05)
    trio.net.dropped_kinds.clear()
    write(trio, followers[0], FAST_S)


def test_a_retry_does_not_interrupt_an_election_on_slow_disks(trio):
    before = term(trio)
    for node in trio.nodes.values():
        node.slow_sync_s = 0.15
    followers = kill_leader(trio)
    write(trio, followers[0], 1.0)
    assert term(trio) == before + 1


def test_a_forwarded_write_succeeds_soon_and_is_applied_once(trio):
    leader, followers = trio.leader(), followers_by_id(trio)
    trio.stop(leader)
    outcome = trio.put(followers[0], b"lost", b"x")
    trio.run(0.002)
    hint(trio, followers, leader)
    trio.run_until(lambda: outcome, 0.025)
    assert not isinstance(outcome[0], Exception), outcome
    revision = trio[followers[0]].member.store.revision
    trio.run(3.0)
    assert trio[followers[0]].member.store.revision == revision == 2


# -- when there must be no early election ----------------------------------------------------------


@pytest.mark.parametrize("position", [0, 1])
def test_one_follower_alone_cannot_depose_the_leader(trio, position):
    leader, before = trio.leader(), term(trio)
    follower = followers_by_id(trio)[position]
    for _ in range(25):
        hint(trio, [follower], leader)
        trio.run(0.1)
    assert (trio.leader(), term(trio)) == (leader, before)
    assert failovers(trio, [follower]) == [6]  # at most two per election timeout
    write(trio, follower, FAST_S)


def test_the_last_messages_of_the_leader_do_not_undo_the_hint(trio):
    leader, followers = trio.leader(), followers_by_id(trio)
    trio.put(leader, b"last", b"x")
    trio.run(0.0001)
    trio.stop(leader)
    hint(trio, followers, leader, (0.0009, 0.0009))  # in the same cycle as the entry
    trio.run(0.002)
    write(trio, followers[0], FAST_S)


def test_a_message_that_arrives_after_the_hint_delays_the_failover_until_the_next_hint(trio):
    leader, followers = trio.leader(), followers_by_id(trio)
    trio.put(leader, b"last", b"x")
    trio.run(0.0001)
    kill_leader(trio)
    trio.run(0.01)
    assert all(trio[name].member.leader_id == trio[leader].id for name in followers)
    hint(trio, followers, leader)
    write(trio, followers[0], FAST_S)


def test_connection_refused_from_a_follower_causes_no_failover(trio):
    leader, (one, other) = trio.leader(), trio.followers()
    trio.stop(other)
    hint(trio, [leader, one], other)
    trio.run(0.5)
    assert (trio.leader(), failovers(trio, [leader, one])) == (leader, [0, 0])


def assert_waits_for_the_timeout(cluster):
    before = term(cluster)
    followers = kill_leader(cluster)
    cluster.run(BEFORE_TIMEOUT_S)
    assert (term(cluster), failovers(cluster, followers)) == (before, [0, 0])
    cluster.run_until(cluster.leader, 10.0)


def test_without_pre_vote_the_followers_wait_for_the_timeout(in_memory_cluster):
    assert_waits_for_the_timeout(settled(in_memory_cluster("a", "b", "c", pre_vote=False)))


def test_an_etcd_leader_is_replaced_only_after_the_timeout(trio):
    leader = trio[trio.leader()]
    for node in trio.nodes.values():
        node.member.membership.publish(leader.id, leader.name, ["http://leader:2379"], "")
    assert_waits_for_the_timeout(trio)


def test_an_etcd_learner_turns_fast_failover_off(trio):
    for node in trio.nodes.values():
        node.member.membership.add(MemberInfo(9, ("http://d:2380",), is_learner=True))
        node.member.membership.publish(9, "d", ["http://d:2379"], "")
    assert_waits_for_the_timeout(trio)


def test_a_leader_of_unknown_kind_is_replaced_only_after_the_timeout(trio, monkeypatch):
    for name in trio.followers():
        assert trio[name].engine.context.gate.is_open
        monkeypatch.setattr(trio[name].member.membership, "kind_of", lambda member_id: None)
    assert_waits_for_the_timeout(trio)


def test_a_follower_without_a_quorum_stops_expecting_a_leader(trio):
    leader, (one, other) = trio.leader(), trio.followers()
    trio.stop(other)
    trio.stop(leader)
    hint(trio, [one], leader)
    sent = trio.net.sent_of(one)
    trio.run(1.05)
    assert not trio[one].engine.runtime.expects_leader
    assert trio.net.sent_of(one) - sent <= 2 * 7  # the retries back off


# -- a deposed leader that is still running --------------------------------------------------------


def test_a_deposed_leader_serves_no_stale_read(trio):
    write(trio, trio.leader(), 1.0)
    confirmed = trio.read(trio.leader(), b"key")
    trio.run_until(lambda: confirmed)
    old, new = depose_running_leader(trio)
    outcome = trio.read(old, b"key")
    trio.run(0.5)
    assert outcome == []
    trio.net.heal()
    trio.run_until(lambda: outcome)
    assert outcome == [trio[new].member.store.get(b"key")] != confirmed


def test_a_deposed_leader_does_not_reuse_its_last_confirmation_for_a_renewal(trio):
    propose(trio, "a", LEASE_GRANT, LeaseGrantRequest(ID=7, TTL=60))
    outcomes, leases = [], trio[trio.leader()].engine.requests.leases
    leases.renew(7, lambda context, what: outcomes.append(what), None)
    trio.run_until(lambda: outcomes)
    _, new = depose_running_leader(trio)
    propose(trio, new, LEASE_REVOKE, LeaseRevokeRequest(ID=7))
    leases.renew(7, lambda context, what: outcomes.append(what), None)
    trio.run(0.5)
    trio.net.heal()
    trio.run_until(lambda: len(outcomes) == 2)
    assert outcomes == [60, 0]


@pytest.mark.parametrize("late_s", [0.0, 0.9, 2.5])
def test_a_lease_outlives_a_renewal_that_a_deposed_leader_acknowledges_late(trio, late_s):
    """The renewal was confirmed just before the election, and its response is delayed."""
    ttl_s = 3
    propose(trio, "a", LEASE_GRANT, LeaseGrantRequest(ID=7, TTL=ttl_s))
    trio.run(2.5)
    leases, confirmed, outcomes = trio[trio.leader()].engine.requests.leases, [], []
    respond, leases._confirmed = leases._confirmed, lambda *of: confirmed.append(of)
    sent_s = trio.loop.now_s
    leases.renew(7, list.append, outcomes)
    trio.run_until(lambda: confirmed)
    old, new = depose_running_leader(trio)
    trio[old].pause()
    trio.run(late_s)
    respond(*confirmed[0])
    assert outcomes == [ttl_s]
    trio.run(sent_s + ttl_s + 1.0 - trio.loop.now_s)  # the successor adds an election timeout
    assert trio[new].member.lessor.exists(7) and not trio[new].member.lessor.expiring(7, sent_s + 4)
