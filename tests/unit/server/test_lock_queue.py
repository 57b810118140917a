"""Locks and elections in a cluster: waiting, ownership, and clients that leave."""

import random

import pytest

from petcd.api.errors import UNAVAILABLE, UNKNOWN
from petcd.api.v3.election import ElectionService
from petcd.api.v3.lock import LockService
from petcd.api.v3.lock_queue import LEASE_TTL_S, Queues
from petcd.api.v3.observation import Observations
from petcd.transport.http2.request_headers import RequestHeaders
from petcd.transport.router import Router
from petcd.wire import election as e
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import DeleteRangeRequest, RangeRequest
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from petcd.wire.lock import LockRequest, LockResponse, UnlockRequest

DELETE_RANGE, LEASE_GRANT, LEASE_REVOKE = 5, 8, 9
LOCK, CAMPAIGN = b"/v3lockpb.Lock/Lock", b"/v3electionpb.Election/Campaign"
UNLOCK, OBSERVE = b"/v3lockpb.Lock/Unlock", b"/v3electionpb.Election/Observe"


class Call:
    """A client's call; `answer` is a message's bytes or (code, text)."""

    def __init__(self):
        self.identity = self.answer = self.on_cancel = self.on_message = self.on_drain = None
        self.has_ended = self.cancelled = False
        self.head = RequestHeaders([])
        self.queued_bytes = 0
        self.sent = []

    def reply(self, body):
        assert self.answer is None
        if not self.has_ended:
            self.answer = body

    def fail(self, code, text):
        self.reply((code, text))

    finish = fail

    def send(self, body):
        self.sent.append(e.LeaderResponse.decode(body).kv.value)

    def leave(self):
        self.has_ended = self.cancelled = True
        if self.on_cancel is not None:
            self.on_cancel()


class World:
    """A cluster whose members have the services."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.queues, self._routers = {}, {}
        for name in cluster.nodes:
            self.serve(name)

    def serve(self, name):
        engine = self.cluster[name].engine
        queues = self.queues[name] = Queues(engine.watches.hub, engine.runtime)
        router = self._routers[name] = Router()
        LockService(queues).register(router)
        ElectionService(queues, Observations(queues)).register(router)

    def call(self, name, path, request):
        call = Call()
        self._routers[name].find(path).handler(call, request.encode())
        return call

    def lock(self, name, lease, lock=b"l"):
        return self.call(name, LOCK, LockRequest(name=lock, lease=lease))

    def observe(self, name, election):
        call = Call()
        self._routers[name].find(OBSERVE).handler(call)
        call.on_message(e.LeaderRequest(name=election).encode())
        return call

    def propose(self, name, kind, request):
        outcome = []
        runtime = self.cluster[name].engine.runtime
        request_id = runtime.next_request_id()
        data = internal_request(request_id, kind, request.encode())
        runtime.propose(request_id, data, lambda _, what: outcome.append(what), None)
        self.cluster.run_until(lambda: outcome)
        assert not isinstance(outcome[0], Exception), outcome

    def grant(self, *leases, ttl_s=600):
        for lease in leases:
            self.propose("a", LEASE_GRANT, LeaseGrantRequest(ID=lease, TTL=ttl_s))

    def delete(self, key, name="a"):
        self.propose(name, DELETE_RANGE, DeleteRangeRequest(key=key))

    def answer(self, call, limit_s=10.0):
        self.cluster.run_until(lambda: call.answer is not None, limit_s)
        return call.answer

    def keys(self, prefix=b"l/"):
        self.cluster.run(0.5)
        request = RangeRequest(key=prefix, range_end=prefix[:-1] + b"0")
        return self.cluster["a"].member.store.range(request).count


@pytest.fixture
def trio(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run_until(lambda: all(cluster[name].published for name in "abc"))
    return World(cluster)


def test_waiters_at_any_member_get_the_lock_in_order(trio):
    trio.grant(*range(1, 31))
    calls = []
    for lease in range(1, 31):
        calls.append(trio.lock("abc"[lease % 3], lease))
        trio.cluster.run(0.02)
    for lease, call in enumerate(calls, 1):
        assert LockResponse.decode(trio.answer(call)).key == b"l/%x" % lease
        trio.cluster.run(0.1)
        assert [one.answer is None for one in calls].count(True) == 30 - lease
        trio.delete(b"l/%x" % lease)


def test_a_deleted_key_wakes_only_one_waiter(trio):
    """Each waiter watches only its predecessor, so the others get no event."""
    trio.grant(*range(1, 101))
    for lease in range(1, 101):
        trio.lock("b", lease)
        trio.cluster.run(0.02)
    hub = trio.cluster["b"].engine.watches.hub
    before = hub.events_total
    trio.delete(b"l/1")
    trio.cluster.run(0.5)
    assert hub.events_total - before == 1


def test_the_key_of_a_client_that_left_is_deleted_and_the_next_one_waits_on(trio):
    trio.grant(1, 2, 3)
    first, second, third = [trio.lock("b", lease) for lease in (1, 2, 3)]
    trio.answer(first)
    second.leave()
    assert trio.keys() == 2 and third.answer is None
    trio.delete(b"l/1")
    assert LockResponse.decode(trio.answer(third)).key == b"l/3"


def test_a_lease_made_for_a_client_that_left_is_revoked(trio):
    trio.grant(1)
    trio.answer(trio.lock("b", 1))
    waits = trio.lock("b", 0)
    assert trio.keys() == 2
    waits.leave()
    assert trio.keys() == 1 and trio.cluster["a"].member.lessor.leases() == [1]
    gone = trio.lock("b", 0, b"other")  # before the member knows whether it has the lock
    gone.leave()
    trio.cluster.run(0.5)
    assert trio.cluster["a"].member.lessor.leases() == [1]


def test_a_client_that_leaves_while_its_ownership_is_confirmed_keeps_nothing(trio):
    trio.grant(1)
    follower, other = trio.cluster.followers()
    trio.answer(trio.lock(follower, 1))
    waits = trio.lock(follower, 0)
    trio.cluster.run(0.5)
    trio.delete(b"l/1", other)
    trio.cluster.run_until(lambda: not trio.queues[follower].waiting)
    assert waits.answer is None
    waits.leave()
    assert trio.keys() == 0


def test_a_waiter_fails_immediately_when_its_lease_is_lost(trio):
    trio.grant(1, 2, 3)
    trio.answer(trio.lock("a", 1))
    waits = trio.lock("b", 2)
    campaign = trio.call("c", CAMPAIGN, e.CampaignRequest(name=b"l", lease=3))
    trio.cluster.run(0.5)
    trio.propose("a", LEASE_REVOKE, LeaseRevokeRequest(ID=2))
    assert trio.answer(waits, 0.5) == (UNKNOWN, "mutex: session is expired")
    trio.propose("a", LEASE_REVOKE, LeaseRevokeRequest(ID=3))
    assert trio.answer(campaign, 0.5) == (UNKNOWN, "election: not leader")
    waits = trio.lock("b", 0)  # no client renews its implicit lease
    assert trio.answer(waits, LEASE_TTL_S + 5) == (UNKNOWN, "mutex: session is expired")


def test_a_waiter_keeps_waiting_across_a_leader_change(trio):
    trio.grant(1, 2)
    leader = trio.cluster.leader()
    follower, other = trio.cluster.followers()
    trio.answer(trio.lock(follower, 1))
    waits = trio.lock(follower, 2)
    trio.cluster.run(0.5)
    trio.cluster.stop(leader)
    trio.cluster.run_until(lambda: trio.cluster.leader() not in (None, leader))
    assert waits.answer is None
    trio.delete(b"l/1", other)
    assert LockResponse.decode(trio.answer(waits)).key == b"l/2"


def test_a_partitioned_member_grants_no_lock(trio):
    """It may not know that the key of its client went with the lease."""
    trio.grant(1)
    trio.grant(2, ttl_s=5)
    follower, other = trio.cluster.followers()
    trio.answer(trio.lock(follower, 1))
    waits = trio.lock(follower, 2)
    trio.cluster.run(0.5)
    trio.cluster.net.cut(follower)
    trio.delete(b"l/1", other)
    trio.cluster.run(20.0)
    assert waits.answer is None
    trio.cluster.net.heal()
    assert trio.answer(waits) == (UNKNOWN, "mutex: session is expired")


def test_lock_ownership_is_confirmed_by_the_cluster(trio):
    """The member sees its waiter reach the front, and is partitioned before the key is deleted."""
    trio.grant(1, 2)
    follower, other = trio.cluster.followers()
    trio.answer(trio.lock(follower, 1))
    waits = trio.lock(follower, 2)
    trio.cluster.run(0.5)
    trio.delete(b"l/1", other)
    store = trio.cluster[follower].member.store
    trio.cluster.run_until(lambda: store.get(b"l/1") is None)
    trio.cluster.net.cut(follower)
    trio.delete(b"l/2", other)
    assert waits.answer is None
    trio.cluster.net.heal()
    assert trio.answer(waits) == (UNKNOWN, "mutex: session is expired")


def test_a_lock_is_not_lost_because_its_client_had_waited_elsewhere_before(trio):
    """That member learns late that the client has left, and later still that it is first."""
    trio.grant(1, 2)
    follower, other = trio.cluster.followers()
    trio.answer(trio.lock(other, 1))
    waits = trio.lock(follower, 2)
    trio.cluster.run(0.5)
    trio.cluster.net.cut(follower)
    trio.delete(b"l/1", other)
    assert LockResponse.decode(trio.answer(trio.lock(other, 2))).key == b"l/2"
    trio.cluster.net.heal()
    waits.leave()
    trio.cluster.run(5.0)
    assert trio.cluster[other].member.store.get(b"l/2") is not None


def test_a_waiter_keeps_its_queue_position_when_its_member_stops(trio):
    trio.grant(1, 2, 3)
    trio.answer(trio.lock("a", 1))
    waits = trio.lock("b", 2)
    trio.cluster.run(0.5)
    behind = trio.lock("c", 3)
    trio.cluster.run(0.5)
    trio.queues["b"].close()
    assert trio.answer(waits) == (UNAVAILABLE, "etcdserver: server stopped")
    again = trio.lock("c", 2)
    trio.cluster.run(0.5)
    trio.delete(b"l/1")
    assert LockResponse.decode(trio.answer(again)).key == b"l/2"
    assert behind.answer is None


def test_an_observer_receives_each_leader_and_each_value(trio):
    trio.grant(1, 2)
    observer = trio.observe("c", b"l")
    trio.cluster.run(0.5)
    answer = trio.answer(
        trio.call("a", CAMPAIGN, e.CampaignRequest(name=b"l", lease=1, value=b"one"))
    )
    leader = e.CampaignResponse.decode(answer).leader
    second = trio.call("b", CAMPAIGN, e.CampaignRequest(name=b"l", lease=2, value=b"two"))
    proclaim = e.ProclaimRequest(leader=leader, value=b"more")
    trio.answer(trio.call("b", b"/v3electionpb.Election/Proclaim", proclaim))
    trio.cluster.run(0.5)
    assert second.answer is None
    resign = e.ResignRequest(leader=leader)
    trio.answer(trio.call("b", b"/v3electionpb.Election/Resign", resign))
    trio.answer(second)
    trio.cluster.run(0.5)
    assert observer.sent == [b"one", b"more", b"two"]
    hub = trio.cluster["c"].engine.watches.hub
    assert hub.watcher_count == 1
    observer.leave()
    assert hub.watcher_count == 0


def test_an_observer_that_reads_slowly_gets_the_latest_value(trio):
    trio.grant(1)
    campaign = e.CampaignRequest(name=b"l", lease=1, value=b"0")
    trio.answer(trio.call("a", CAMPAIGN, campaign))
    observer = trio.observe("c", b"l")
    trio.cluster.run(0.5)
    observer.queued_bytes = 1 << 30
    for value in (b"1", b"2", b"3"):
        trio.answer(trio.call("a", CAMPAIGN, e.CampaignRequest(name=b"l", lease=1, value=value)))
    trio.cluster.run(0.5)
    observer.queued_bytes = 0
    observer.on_drain()
    assert observer.sent == [b"0", b"3"]


def test_an_observer_that_reads_slowly_gets_no_older_value_after_the_latest(trio):
    trio.grant(1)
    observer = trio.observe("c", b"l")
    trio.cluster.run(0.5)
    for value, queued_bytes in ((b"1", 1 << 30), (b"2", 1 << 10)):  # half of it is taken meanwhile
        observer.queued_bytes = queued_bytes
        trio.answer(trio.call("a", CAMPAIGN, e.CampaignRequest(name=b"l", lease=1, value=value)))
        trio.cluster.run(0.5)
    observer.on_drain()
    assert observer.sent == [b"2"]


def test_a_cancelled_unlock_does_not_release_the_clients_next_hold(trio):
    """The Unlock is lost with a partitioned leader, which must not propose it again."""
    cluster = trio.cluster
    trio.grant(1, 2)
    old, (other, _) = cluster.leader(), cluster.followers()
    trio.answer(trio.lock(other, 1))
    waiter = trio.lock(other, 2)
    cluster.run(0.1)
    cluster.net.cut(old)
    unlock = trio.call(old, UNLOCK, UnlockRequest(key=b"l/1"))
    cluster.run(0.5)
    unlock.leave()
    cluster.run_until(lambda: cluster.leader(besides=old))
    assert LockResponse.decode(trio.answer(trio.lock(other, 1))).key == b"l/1"
    cluster.net.heal()
    cluster.run(2.0)
    assert waiter.answer is None and trio.keys() == 2


class Client:
    """Requests the lock repeatedly, with short timeouts, at any member."""

    def __init__(self, trio, lease, chance):
        self._trio, self._lease, self._chance = trio, lease, chance
        self._call = self._unlock = None
        self._until_s = 0.0
        self.turns = 0
        self.holds = False

    def step(self, now_s):
        """Whether the client holds the lock now."""
        chance, trio = self._chance, self._trio
        if self.holds:
            if now_s >= self._until_s:
                self.holds = False
                names = [name for name in "abc" if trio.cluster[name].running]
                unlock = UnlockRequest(key=b"l/%x" % self._lease)
                self._unlock = trio.call(chance.choice(names), UNLOCK, unlock)
                self._until_s = now_s + 0.5
        elif self._call is None:
            if now_s >= self._until_s:
                if self._unlock is not None and self._unlock.answer is None:
                    self._unlock.leave()
                names = [name for name in "abc" if trio.cluster[name].running]
                self._call = trio.lock(chance.choice(names), self._lease)
                self._until_s = now_s + chance.choice((0.05, 0.2, 3.0))
        elif self._call.answer is not None:
            self.holds = isinstance(self._call.answer, bytes)
            self.turns += self.holds
            self._call = None
            self._until_s = now_s + chance.uniform(0.0, 0.3)
        elif now_s >= self._until_s:
            self._call.leave()
            self._call = None
            self._until_s = now_s + chance.choice((0.0, 0.1))


@pytest.mark.parametrize("seed", range(3))
def test_the_lock_is_mutually_exclusive_across_retries_and_leader_changes(trio, seed):
    """Clients time out and retry at other members.

    A client that got the lock has the oldest key.
    """
    chance = random.Random(seed)
    trio.grant(*range(1, 6), ttl_s=3600)
    clients = [Client(trio, lease, chance) for lease in range(1, 6)]
    cluster = trio.cluster
    for round_number in range(600):
        cluster.run(0.02)
        for client in clients:
            client.step(cluster.loop.now_s)
        assert [client.holds for client in clients].count(True) <= 1, f"seed {seed}"
        if round_number % 200 == 100:
            cluster.net.cut(cluster.leader())
        elif round_number % 200 == 150:
            cluster.net.heal()
    assert sum(client.turns for client in clients) > 8
