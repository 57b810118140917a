"""A lease or v2 key lives while its renewals reach the leader, and as long as it was promised."""

import random
from collections import deque
from functools import partial
from types import SimpleNamespace

import pytest

from petcd.core.member.apply import LEASE_GRANT, LEASE_REVOKE, V2
from petcd.core.raft.kinds import MessageType
from petcd.server.peers.renewal_batches import BATCH, RENEW_PATH
from petcd.transport.http1.client import IDLE_CONNECTIONS_MAX
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from petcd.wire.v2request import Request
from tests.support.raft.nodes import follow_in_next_term
from tests.unit.server.cycle.test_apply_queue import LongEntry, propose, renew

TTL_S = 3


def start(in_memory_cluster, *, checkpoints=False):
    cluster = in_memory_cluster("a", "b", "c", lease_checkpoint=checkpoints)
    for name in "abc":
        cluster[name].member.lessor._checkpoint_interval_s = 0.7
    cluster.run_until(lambda: all(cluster[name].published for name in "abc"))
    cluster.run(1.0)
    return cluster


@pytest.fixture
def trio(in_memory_cluster):
    return start(in_memory_cluster)


def grant(cluster, lease_id, ttl_s=TTL_S):
    request = LeaseGrantRequest(ID=lease_id, TTL=ttl_s)
    outcome = propose(cluster[cluster.leader()], LEASE_GRANT, request)
    cluster.run_until(lambda: outcome)


def holders(cluster, lease_id):
    return [name for name in "abc" if cluster[name].member.lessor.exists(lease_id)]


def congest(cluster, delay_s, *, links=None, rng=None):
    """Raise the delay of the (sender, receiver) `links` slowly enough for the leader to stay."""
    began_s = cluster.loop.now_s

    def extra_delay_s(sender, receiver):
        if links is not None and (sender, receiver) not in links:
            return 0.0
        reached_s = min(delay_s, (cluster.loop.now_s - began_s) / 3)
        return reached_s * (rng.uniform(0.7, 1.0) if rng else 1.0)

    cluster.net.extra_delay_s = extra_delay_s


def test_an_idle_leader_sends_only_heartbeats_and_still_expires_a_lease_on_time(trio):
    trio.run(11.0)
    before = trio.net.sent_of(trio.leader())
    trio.run(2.0)
    assert trio.net.sent_of(trio.leader()) - before == pytest.approx(40, abs=2)
    grant(trio, 7, ttl_s=15)
    trio.run(14.9)
    assert len(holders(trio, 7)) == 3
    trio.run(0.7)
    assert not holders(trio, 7)


@pytest.mark.parametrize("seed", range(12))
def test_a_renewed_lease_survives_any_latency_and_an_abandoned_lease_expires(
    in_memory_cluster, seed
):
    rng = random.Random(seed)
    cluster = start(in_memory_cluster, checkpoints=seed % 2 == 1)
    leader, followers = cluster.leader(), cluster.followers()
    outward, inward = [(leader, f) for f in followers], [(f, leader) for f in followers]
    delay_s = (0.45, 0.7, 1.2, 2.0, 3.0, 4.5)[seed % 6]  # the last outlasts the request timeout
    links = rng.choice([outward, inward, outward + inward, [outward[0], inward[1]]])
    for lease_id in (1, 2, 3):
        grant(cluster, lease_id)
    congest(cluster, delay_s, links=links, rng=rng.choice([None, rng]))
    cluster[rng.choice("abc")].slow_sync_s = rng.choice([0.0, 0.3, 0.6])
    outcomes = []
    for _ in range(25):
        outcomes += [renew(cluster[leader], 1), renew(cluster[followers[0]], 2)]
        cluster.run(1.0)
    assert holders(cluster, 1) == holders(cluster, 2) == list("abc")
    assert [0] not in outcomes
    if delay_s < 1:
        assert outcomes[:40] == [[TTL_S]] * 40 and not holders(cluster, 3)
    cluster.net.extra_delay_s = lambda sender, receiver: 0.0
    cluster.run(20.0)
    assert not any(len(cluster[name].member.lessor) for name in "abc")


def test_a_client_that_waits_for_each_response_keeps_a_lease_shorter_than_the_round_trip(trio):
    grant(trio, 1)
    congest(trio, 2.0)
    for _ in range(12):
        outcome = renew(trio[trio.leader()], 1)
        trio.run_until(lambda outcome=outcome: outcome, 10.0)
        assert outcome == [TTL_S]
        trio.run(1.0)


def limit_connections(cluster, count):
    """Queue the requests to peer ports that exceed `count` at a time, as `PeerPort` does."""
    ask, waiting, free = cluster.net.ask, deque(), [count]

    def send():
        while waiting and free[0]:
            *request, done = waiting.popleft()
            free[0] -= 1
            ask(*request, partial(answered, done))

    def answered(done, status, body):
        free[0] += 1
        done(status, body)
        send()

    cluster.net.ask = lambda *request: (waiting.append(request), send())


def test_a_follower_renews_more_leases_over_slow_links_than_it_has_connections(trio):
    leases = range(1, 4 * IDLE_CONNECTIONS_MAX)
    for lease_id in leases:
        propose(trio[trio.leader()], LEASE_GRANT, LeaseGrantRequest(ID=lease_id, TTL=6))
    limit_connections(trio, IDLE_CONNECTIONS_MAX)
    congest(trio, 0.45)
    trio.run(1.5)
    follower, outcomes = trio[trio.followers()[0]], []
    for _ in range(4):
        outcomes += [renew(follower, lease_id) for lease_id in (*leases, 9_999)]
        trio.run(3.0)
    assert len(follower.member.lessor) == len(leases)
    trio.run(2.0)
    assert outcomes == ([[6]] * len(leases) + [[0]]) * 4


def test_batched_renewals_are_retried_if_the_leader_does_not_know_batches(trio):
    grant(trio, 1, 60)
    requests = trio[trio.leader()].engine.peer_requests
    requests.handle = lambda target, body, respond: requests._renew(body, respond)
    outcomes = [renew(trio[trio.followers()[0]], 1) for _ in range(200)]
    trio.run(1.0)
    assert outcomes == [[60]] * 200


@pytest.mark.parametrize("parts", [b"", b"\x05\x08", b"\x02\x08\x01" * 129])
def test_a_malformed_batch_of_renewals_is_rejected(trio, parts):
    statuses, requests = [], trio[trio.leader()].engine.peer_requests
    requests.handle(RENEW_PATH, BATCH + parts, lambda status, body: statuses.append(status))
    assert statuses == [400]


def test_waiting_renewals_go_to_the_next_leader(trio):
    grant(trio, 1, 60)
    old, follower, unanswered = trio.leader(), trio[trio.followers()[0]], []
    ask, trio.net.ask = trio.net.ask, lambda *request: unanswered.append(request[-1])
    outcomes = [renew(follower, 1) for _ in range(200)]
    trio.net.cut(old)
    trio.run_until(lambda: follower.member.leader_id not in (0, trio[old].id))
    trio.net.ask = ask
    for done in unanswered:
        done(0, b"")
    trio.run(1.0)
    assert outcomes == [[60]] * 200


def test_the_remaining_ttl_is_reported_over_slow_links(trio):
    grant(trio, 1, 60)
    congest(trio, 1.0)
    trio.run(5.5)
    outcome = []
    trio[trio.leader()].engine.requests.leases.time_to_live(1, False, list.append, outcome)
    trio.run_until(lambda: outcome, 10.0)
    assert outcome == [((54, 60), [])]


def test_a_renewal_that_waits_for_the_apply_queue_keeps_its_lease(in_memory_cluster):
    cluster = start(in_memory_cluster, checkpoints=True)
    leader = cluster[cluster.leader()]
    grant(cluster, 1)
    cluster.run_until(lambda: leader.member.lessor.remainder(1))
    entry = LongEntry(cluster, leader.name)
    outcome = renew(leader, 1)  # waits until its checkpoint is cleared
    cluster.run(2 * TTL_S)
    entry.end()
    cluster.run(1.0)
    assert outcome == [TTL_S] and holders(cluster, 1) == list("abc")


@pytest.mark.parametrize("seed", range(8))
def test_an_acknowledged_renewal_holds_across_leader_changes(in_memory_cluster, seed):
    rng = random.Random(seed)
    cluster = start(in_memory_cluster, checkpoints=seed % 2 == 1)
    promised_s = {}

    def acknowledged(sent, ttl_s):
        if type(ttl_s) is int and ttl_s:
            promised_s[sent[0]] = max(promised_s.get(sent[0], 0.0), sent[1] + ttl_s)

    for lease_id in range(1, 9):
        grant(cluster, lease_id)
    congest(cluster, rng.uniform(0.0, 0.35), rng=rng)
    gone_s = {}
    for step in range(300):
        leader = cluster.leader()
        if step % 50 == 10 and leader:
            fault = rng.choice(["pause", "cut", "transfer"])
            if fault == "pause":
                cluster[leader].pause()
                cluster.loop.call_later(rng.uniform(0.5, 4.5), cluster[leader].resume)
            elif fault == "cut":
                cluster.net.cut(leader)
                cluster.loop.call_later(rng.uniform(0.5, 4.5), cluster.net.heal)
            else:
                cluster[leader].member.node.transfer_leader(cluster[cluster.followers()[0]].id)
        node, lease_id = cluster[rng.choice("abc")], rng.randrange(1, 9)
        if node.running:
            node.engine.requests.leases.renew(
                lease_id, acknowledged, (lease_id, cluster.loop.now_s)
            )
        cluster.run(0.1)
        for lease_id in range(1, 9):
            if step > 10 and len(holders(cluster, lease_id)) < 3:
                gone_s.setdefault(lease_id, cluster.loop.now_s)
    assert promised_s
    assert not [i for i, time_s in gone_s.items() if time_s < promised_s.get(i, 0.0)]


def test_a_confirmation_from_before_a_pause_expires_nothing_that_was_alive_then(trio):
    grant(trio, 1)
    leader = trio[trio.leader()]
    timers, confirmed = leader.engine.timers, []
    expire, timers._expire = timers._expire, lambda *of: confirmed.append(of)
    trio.run_until(lambda: confirmed)
    last_index = leader.member.log.last
    leader.pause()
    trio.run(2 * TTL_S)
    expire(*confirmed[0])
    assert leader.member.log.last == last_index


@pytest.mark.parametrize("is_renewed", [False, True])
def test_the_expiry_of_a_lease_does_not_revoke_a_new_lease_with_the_same_id(trio, is_renewed):
    leader = trio[trio.leader()]
    grant(trio, 1)
    trio.run(TTL_S - 0.1)
    trio.net.dropped_kinds.add(MessageType.APP_RESP)  # reads are confirmed, but nothing commits
    propose(leader, LEASE_REVOKE, LeaseRevokeRequest(ID=1))
    granted = propose(leader, LEASE_GRANT, LeaseGrantRequest(ID=1, TTL=60))
    trio.run(0.2)
    if is_renewed:
        renew(leader, 1)
    trio.run(1.0)
    trio.net.dropped_kinds.clear()
    trio.run(5.0)
    assert granted[0][:2] == (1, 60) and holders(trio, 1) == list("abc")


def test_repeated_grants_of_its_id_do_not_keep_a_lease(trio):
    grant(trio, 1)
    trio.net.delay_s, outcomes = 0.1, []
    for _ in range(20 * (TTL_S + 2)):
        outcomes.append(propose(trio[trio.leader()], LEASE_GRANT, LeaseGrantRequest(ID=1, TTL=60)))
        trio.run(0.05)
    assert sum(type(each[0]) is tuple for each in outcomes if each) == 1


def test_a_lease_expires_although_the_log_has_more_entries_than_one_step_examines(
    trio, monkeypatch
):
    monkeypatch.setattr("petcd.core.member.unapplied_leases.ENTRIES_MAX", 1)
    grant(trio, 1)
    trio.net.delay_s = 0.1
    for _ in range(20 * (TTL_S + 2)):
        trio.put(trio.leader(), b"k", b"v")
        trio.run(0.05)
    assert not holders(trio, 1)


# -- v2 keys ---------------------------------------------------------------------------------------


def set_v2_key(cluster, name, *, refresh, caller=None):
    now_ns = cluster.wall_start_ns + int(cluster.loop.now_s * 1e9)
    request = Request(
        Method="PUT",
        Path="/1/key",
        Expiration=now_ns + TTL_S * 10**9,
        Time=now_ns,
        Refresh=refresh,
        PrevExist=refresh,
    )
    return propose(cluster[name], V2, request, caller)


def has_v2_key(cluster):
    return len(cluster[cluster.leader()].member.applier.v2.expiries) == 1


def test_a_v2_key_expires_on_time_in_an_idle_cluster(trio, monkeypatch):
    monkeypatch.setattr("petcd.server.timers.IDLE_AFTER_S", 0.0)
    set_v2_key(trio, trio.leader(), refresh=False)
    trio.run(TTL_S - 0.1)
    assert has_v2_key(trio)
    trio.run(0.7)
    assert not has_v2_key(trio)


@pytest.mark.parametrize("delay_s", [0.45, 1.2, 2.5])
def test_a_v2_key_that_is_refreshed_through_a_follower_survives_slow_links(trio, delay_s):
    follower = trio.followers()[0]
    set_v2_key(trio, follower, refresh=False)
    congest(trio, delay_s)
    for _ in range(12):
        trio.run(2.0)
        set_v2_key(trio, follower, refresh=True)
    assert has_v2_key(trio)
    trio.run(20.0)
    assert not has_v2_key(trio)


def test_the_expiry_of_a_v2_key_does_not_overtake_a_queued_refresh(trio):
    leader = trio[trio.leader()]
    set_v2_key(trio, leader.name, refresh=False)
    trio.run(TTL_S - 0.1)
    queue = leader.engine.requests.proposals.pending.queue
    queue._admits = lambda *_: False  # as for a connection with a backlog
    refreshed = set_v2_key(trio, leader.name, refresh=True, caller=SimpleNamespace(share=object()))
    del queue._admits
    trio.run(1.5)
    assert has_v2_key(trio) and not refreshed


def test_a_deposed_leader_expires_no_v2_key(trio):
    old = trio.leader()
    set_v2_key(trio, old, refresh=False)
    trio.run(0.1)
    trio[old].pause()
    trio.run_until(lambda: trio.leader() not in (None, old))
    trio.wall_start_ns += 100 * 10**9  # only the old leader looks at the clock meanwhile
    trio[old].engine.timers._run_periodic_checks()
    trio.wall_start_ns -= 100 * 10**9
    set_v2_key(trio, trio.leader(), refresh=True)
    trio[old].resume()
    follow_in_next_term(trio[old].member.node, trio[trio.leader()].id)
    trio.run(1.0)
    assert has_v2_key(trio)
