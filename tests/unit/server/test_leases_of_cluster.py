"""Leases when the member that is asked is not the one that keeps their time."""

import pytest

from petcd.core.lease import LeaseNotFound
from petcd.core.member.errors import NoLeader
from petcd.wire.fast.hot import internal_request
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from tests.support.members.operations import change

LEASE_GRANT = 8
LEASE_REVOKE = 9


@pytest.fixture
def trio(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run_until(lambda: all(cluster[name].published for name in "abc"))
    return cluster


def grant(cluster, name, lease_id, ttl_s):
    outcome = []
    runtime = cluster[name].engine.runtime
    request_id = runtime.next_request_id()
    body = LeaseGrantRequest(ID=lease_id, TTL=ttl_s).encode()
    data = internal_request(request_id, LEASE_GRANT, body)
    runtime.propose(request_id, data, lambda context, what: outcome.append(what), None)
    cluster.run_until(lambda: outcome)


def ask(cluster, name, method, *args, limit_s=10.0):
    outcome = []
    leases = cluster[name].engine.requests.leases
    getattr(leases, method)(*args, lambda context, what: outcome.append(what), None)
    cluster.run_until(lambda: outcome, limit_s)
    return outcome[0]


def test_a_lease_is_renewed_at_any_member(trio):
    grant(trio, "a", 7, 5)
    for _ in range(4):
        for name in "abc":
            trio.run(1.0)
            assert ask(trio, name, "renew", 7) == 5
    assert all(trio[name].member.lessor.exists(7) for name in "abc")


def test_any_member_reports_the_remaining_ttl(trio):
    grant(trio, "a", 7, 50)
    trio.run(10.0)
    for name in "abc":
        (left_s, granted_s), keys = ask(trio, name, "time_to_live", 7, True)
        assert (granted_s, keys) == (50, []) and 38 <= left_s <= 40


def test_an_unknown_lease_is_unknown_at_any_member(trio):
    for name in "abc":
        assert ask(trio, name, "renew", 99) == 0
        assert isinstance(ask(trio, name, "time_to_live", 99, False), LeaseNotFound)


def test_an_unrenewed_lease_expires_on_all_members(trio):
    grant(trio, "a", 7, 3)
    trio.run(2.5)
    assert all(trio[name].member.lessor.exists(7) for name in "abc")
    trio.run(2.0)
    assert not any(trio[name].member.lessor.exists(7) for name in "abc")


def test_a_new_leader_resets_a_lease_to_its_full_ttl(trio):
    grant(trio, "a", 7, 6)
    trio.run(5.0)
    first = trio.leader()
    trio.stop(first)
    trio.run_until(lambda: trio.leader() not in (None, first))
    trio.run(4.0)
    assert trio[trio.leader()].member.lessor.exists(7)
    trio.run(5.0)
    assert not trio[trio.leader()].member.lessor.exists(7)


def test_a_deposed_leader_expires_no_lease(trio):
    """It is partitioned while the lease expires by its clock; the others have renewed it."""
    grant(trio, "a", 7, 3)
    old = trio.leader()
    trio.net.cut(old)
    trio.run(2.0)
    trio.run_until(lambda: trio.leader(besides=old))
    while trio.loop.now_s < 12.0:
        trio.run(0.5)
        assert ask(trio, trio.leader(besides=old), "renew", 7) == 3
    trio.net.heal()
    trio.run(1.5)
    assert all(trio[name].member.lessor.exists(7) for name in "abc")


def test_a_leader_deposed_during_a_pause_acknowledges_no_renewal_itself(trio):
    """While it was paused another one took over, and the lease was revoked there."""
    grant(trio, "a", 7, 60)
    old = trio.leader()
    trio[old].pause()
    trio.run_until(lambda: trio.leader() not in (None, old))
    new = trio.leader()
    runtime, revoked = trio[new].engine.runtime, []
    request_id = runtime.next_request_id()
    data = internal_request(request_id, LEASE_REVOKE, LeaseRevokeRequest(ID=7).encode())
    runtime.propose(request_id, data, lambda context, what: revoked.append(what), None)
    trio.run_until(lambda: revoked)
    answer = []
    trio[old].engine.requests.leases.renew(7, lambda context, what: answer.append(what), None)
    assert trio[old].member.is_leader  # as far as it knows
    trio[old].resume()
    trio.run_until(lambda: answer, 10.0)
    assert answer == [0]


def renew(cluster, name, answers):
    cluster[name].engine.requests.leases.renew(7, list.append, answers)


def kept_in_the_socket(trio, name, monkeypatch):
    """What others send to a member from now on; it gets none of it until `monkeypatch.undo`."""
    kept, post = [], trio.net.post

    def keep_or_post(sender, message):
        if message.to == trio[name].id:
            kept.append(message)
        else:
            post(sender, message)

    monkeypatch.setattr(trio.net, "post", keep_or_post)
    return kept


def test_a_deposed_leader_does_not_forward_an_expiry_to_its_successor(trio, monkeypatch):
    """The old leader reads of its successor after it decided, and must not pass that on."""
    grant(trio, "a", 7, 3)
    old = trio.leader()
    in_its_socket = kept_in_the_socket(trio, old, monkeypatch)
    trio[old].pause()
    trio.run_until(lambda: trio.leader() not in (None, old))
    new = trio.leader()
    for _ in range(3):
        assert ask(trio, new, "renew", 7) == 3
        trio.run(1.0)
    trio[old].resume()
    trio[old].engine.timers._expire_leases(trio.loop.now_s)
    for message in in_its_socket:
        trio[old].engine.replication.mailbox.received(message)
    monkeypatch.undo()
    trio.run(1.0)
    assert not trio[old].member.is_leader and trio[new].member.lessor.exists(7)


def test_a_leader_deposed_during_a_pause_reports_no_stale_ttl(trio, monkeypatch):
    """The confirmation that it had asked for lay in its socket; the lease is renewed elsewhere."""
    grant(trio, "a", 7, 3)
    old, answers = trio.leader(), []
    in_its_socket = kept_in_the_socket(trio, old, monkeypatch)
    leases = trio[old].engine.requests.leases
    leases.time_to_live(7, False, lambda context, what: answers.append(what), None)
    trio.run(0.05)
    trio[old].pause()
    confirmation = list(in_its_socket)
    trio.run_until(lambda: trio.leader() not in (None, old))
    for _ in range(3):
        assert ask(trio, trio.leader(), "renew", 7) == 3
        trio.run(1.0)
    trio[old].resume()
    for message in confirmation:
        trio[old].engine.replication.mailbox.received(message)
    monkeypatch.undo()
    trio.run_until(lambda: answers)
    (left_s, _), _ = answers[0]
    assert left_s > 0


@pytest.mark.parametrize("sync_s", [0.5, 0.95, 1.5])
@pytest.mark.parametrize("names", ["a", "abc"])
def test_a_lease_is_renewed_while_a_slow_disk_is_written_to(in_memory_cluster, names, sync_s):
    """A read is served a sync or two after it was confirmed, and its leader leads all the time."""
    cluster = in_memory_cluster(*names)
    cluster.run_until(lambda: all(cluster[name].published for name in names))
    grant(cluster, "a", 7, 6)
    leader, answers = cluster.leader(), []
    cluster[leader].slow_sync_s = sync_s
    for number in range(200):
        cluster.put(leader, b"k", b"%d" % number)
        if number % 10 == 0:
            renew = cluster[leader].engine.requests.leases.renew
            renew(7, lambda context, what: answers.append(what), None)
        cluster.run(0.1)
    assert set(answers) == {6} and len(answers) >= 15


def test_without_a_leader_a_renewal_waits_for_one(trio):
    grant(trio, "a", 7, 60)
    first = trio.leader()
    other = trio.followers()[0]
    trio.stop(first)
    assert ask(trio, other, "renew", 7) == 60
    assert trio.leader() not in (None, first)


def test_requests_that_time_out_waiting_for_a_leader_fail_with_no_leader(trio):
    grant(trio, "a", 7, 60)
    trio.stop(trio.leader())
    left = trio.followers()[0]
    trio.stop(trio.followers()[1])
    assert isinstance(ask(trio, left, "renew", 7), NoLeader)
    assert isinstance(ask(trio, left, "time_to_live", 7, False), NoLeader)
    promotion = change(trio[left].engine, "promote", 7)
    trio.run_until(lambda: promotion, 10.0)
    assert isinstance(promotion[0], NoLeader)


# -- checkpoints ------------------------------------------------------------------------------


@pytest.fixture
def checkpointed(in_memory_cluster):
    """Members that note what is left of a lease twice a second; lease 7 has ten seconds."""
    cluster = in_memory_cluster("a", "b", "c", lease_checkpoint=True)
    for name in "abc":
        cluster[name].member.lessor._checkpoint_interval_s = 0.5
    cluster.run_until(lambda: all(cluster[name].published for name in "abc"))
    grant(cluster, cluster.leader(), 7, 10)
    return cluster


def at_the_first_checkpoint(cluster, do):
    """Do it when a checkpoint was put into the log and is not applied."""
    timers = cluster[cluster.leader()].engine.timers
    plain = timers._propose_as_leader

    def propose(payloads):
        plain(payloads)
        timers._propose_as_leader = plain
        do()

    timers._propose_as_leader = propose
    cluster.run_until(lambda: timers._propose_as_leader is plain)


def remainders(cluster):
    return [cluster[name].member.lessor.remainder(7) for name in "abc"]


def test_a_checkpoint_in_flight_does_not_shorten_a_renewed_ttl(checkpointed):
    answers = []
    at_the_first_checkpoint(
        checkpointed, lambda: renew(checkpointed, checkpointed.leader(), answers)
    )
    checkpointed.run(0.3)
    assert answers == [10] and remainders(checkpointed) == [0, 0, 0]


def test_no_checkpoint_is_proposed_while_a_renewal_clears_the_last_one(checkpointed):
    answers, leader = [], checkpointed.leader()
    checkpointed.run_until(lambda: all(remainders(checkpointed)))
    checkpointed.net.delay_s = 0.4  # each round trip outlasts the interval between checkpoints
    renew(checkpointed, leader, answers)
    checkpointed.run_until(lambda: answers)
    assert answers == [10] and not checkpointed[leader].member.lessor.is_checkpointed(7)
