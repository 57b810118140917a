"""What a member keeps doing, and what must wait, while an entry takes many steps to apply."""

from types import SimpleNamespace

import pytest

from petcd.base import steps as step_sizes
from petcd.base.scheduler import CallerGone
from petcd.core.member.apply import LEASE_GRANT, LEASE_REVOKE, PUT
from petcd.core.member.errors import TimedOut
from petcd.core.member.meta import load_applied
from petcd.core.member.unfinished import Unfinished
from petcd.core.member.v2.expiry import LEASE_BASE
from petcd.core.raft.types import ConfChange, ConfChangeType
from petcd.server import timers
from petcd.server.cycle import pending_requests
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import PutRequest
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from tests.support.members.lagging import put_many


@pytest.fixture
def trio(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c", snapshot_count=20, snapshot_catchup_entries=5)
    cluster.run_until(lambda: all(cluster[name].published for name in "abc"))
    cluster.run(1.0)
    return cluster


class LongEntry:
    """Makes a member's put of the key `long` take steps of 5 ms until `end` is called."""

    def __init__(self, cluster, name):
        self.node, self._is_over = cluster[name], False
        applier, trigger = self.node.member.applier, self.node.engine.context.trigger
        apply, run_now = applier.apply, trigger.run_now

        def steps(outcome):
            while not self._is_over:
                yield
            return outcome

        def apply_slowly(data, index):
            request_id, outcome = apply(data, index)
            return request_id, Unfinished(steps(outcome)) if b"long" in data else outcome

        def run_later():
            if self.node.member.is_entry_unfinished:
                trigger._started += 1
                self.node.process.call_later(0.005, run_now)
            else:
                run_now()

        applier.apply, trigger.run_now = apply_slowly, run_later
        self.outcome = cluster.put(name, b"long", b"v")
        cluster.run_until(lambda: self.node.member.is_entry_unfinished)

    def end(self):
        self._is_over = True


def propose(node, field_number, request, caller=None):
    runtime, outcome = node.engine.runtime, []
    request_id = runtime.next_request_id()
    data = internal_request(request_id, field_number, request.encode())
    runtime.propose(request_id, data, list.append, outcome, caller)
    return outcome


def renew(node, lease_id):
    outcome = []
    node.engine.requests.leases.renew(lease_id, list.append, outcome)
    return outcome


def test_the_leader_keeps_leading_and_committing_but_its_database_does_not_commit(trio):
    leader, follower = trio.leader(), trio.followers()[0]
    term, entry = trio[leader].member.term, LongEntry(trio, leader)
    trio.run(0.1)
    synced, applied = (
        entry.node.engine.storage.committer.synced_index,
        entry.node.member.applied_index,
    )

    async def sync():
        await entry.node.engine.storage.committer.synced()
        entry.outcome.append("synced")

    entry.node.engine.tasks.start(sync())
    put, read = trio.put(follower, b"k", b"v"), trio.read(leader, b"long")
    trio.run(4.0)
    assert type(put[0]) is int and not read and not entry.outcome
    assert trio.leader() == leader and trio[leader].member.term == term
    assert entry.node.member.applied_index == applied
    assert entry.node.engine.storage.committer.synced_index == synced
    entry.end()
    trio.run(0.1)
    assert entry.outcome == [put[0] - 1, "synced"] and read[0]


def test_a_renewal_waits_only_for_entries_about_its_own_lease(trio):
    leader, follower = trio[trio.leader()], trio[trio.followers()[0]]
    for lease_id in (1, 2):
        propose(leader, LEASE_GRANT, LeaseGrantRequest(ID=lease_id, TTL=60))
    trio.run(0.1)
    entry = LongEntry(trio, leader.name)
    revoked = propose(follower, LEASE_REVOKE, LeaseRevokeRequest(ID=2))
    granted = propose(follower, LEASE_GRANT, LeaseGrantRequest(ID=3, TTL=30))
    trio.run_until(lambda: revoked and granted)
    renewals = [renew(follower, lease_id) for lease_id in (1, 2, 3, 4, LEASE_BASE | 9)]
    trio.run(2.0)
    assert renewals == [[60], [], [], [0], []]
    entry.end()
    trio.run(0.2)
    assert renewals == [[60], [0], [30], [0], [0]]


def test_a_member_does_not_campaign_with_an_unapplied_membership_change(trio):
    leader, entry = trio[trio.leader()], LongEntry(trio, trio.followers()[0])
    change = ConfChange(
        ConfChangeType.REMOVE_NODE, 99, b"", leader.engine.requests.proposals.ids.take()
    )
    leader.engine.requests.proposals.propose_change(change, list.append, [])
    trio.run(0.5)
    entry.node.member.node.campaign()
    assert entry.node.member.state_name == "StateFollower"
    entry.end()
    trio.run(0.1)
    entry.node.member.node.campaign()
    assert entry.node.member.state_name != "StateFollower"


def test_a_snapshot_waits_for_the_apply_queue(trio):
    name = trio.followers()[0]
    entry = LongEntry(trio, name)
    trio.net.cut(name)
    put_many(trio, 100)
    trio.run(1.0)
    trio.net.heal()
    trio.run_until(lambda: entry.node.engine.snapshots.receiver.is_busy)
    trio.run(1.0)
    assert entry.node.engine.snapshots.receiver.is_busy
    entry.end()
    trio.run(1.0)
    assert entry.node.member.store.revision == trio[trio.leader()].member.store.revision


def test_a_clean_stop_finishes_the_entry(trio):
    entry = LongEntry(trio, trio.leader())
    engine, index = entry.node.engine, entry.node.member.applied_index + 1
    engine.stop()
    trio.run_until(lambda: not engine.is_busy)
    entry.end()
    engine.finish()
    assert engine.storage.committer.synced_index == load_applied(engine.opened.backend)[0] == index


def test_many_small_entries_are_applied_in_bounded_steps(trio):
    node, applied = trio[trio.leader()], []
    node.member.entries_per_step, first = 10, node.member.applied_index
    node.engine.cycles.hooks.append(lambda: applied.append(node.member.applied_index))
    outcomes = [trio.put(node.name, b"k", b"v") for _ in range(100)]
    trio.run_until(lambda: all(outcomes))
    assert set(applied) == set(range(first, first + 101, 10))


def test_a_write_whose_caller_has_gone_is_not_proposed(trio):
    node, caller = trio[trio.leader()], SimpleNamespace(cancelled=False)
    outcome = propose(node, PUT, PutRequest(key=b"gone"), caller)
    caller.cancelled = True
    trio.run(0.5)
    assert isinstance(outcome[0], CallerGone) and node.member.store.get(b"gone") is None
    assert node.engine.memory.requests.used_bytes == 0


def test_expired_leases_are_revoked_in_steps_within_one_interval(trio, monkeypatch):
    monkeypatch.setattr(step_sizes, "STEP_ROWS", 4)
    leader = trio[trio.leader()]
    for lease_id in range(1, 11):
        propose(leader, LEASE_GRANT, LeaseGrantRequest(ID=lease_id, TTL=60))
    lessor, batches = leader.member.lessor, []
    trio.run_until(lambda: len(lessor) == 10)
    expired = lessor.expired
    lessor.expired = lambda *of: batches.append(expired(*of)) or batches[-1]
    lessor.skip(61.0)
    trio.run_until(lambda: batches)
    trio.run(timers.LEASE_INTERVAL_S / 2)
    assert [len(batch) for batch in batches] == [4, 4, 2] and not len(lessor)


@pytest.mark.parametrize(("entry_s", "outcome_type"), [(12.0, int), (18.0, TimedOut)])
def test_writes_wait_for_a_large_entry_up_to_a_limit(trio, monkeypatch, entry_s, outcome_type):
    monkeypatch.setattr(pending_requests, "PAUSE_S_MAX", 10.0)
    entry = LongEntry(trio, trio.leader())
    put = trio.put(trio.leader(), b"k", b"v")
    trio.run(entry_s)
    entry.end()
    trio.run(0.5)
    assert type(put[0]) is type(entry.outcome[0]) is outcome_type
