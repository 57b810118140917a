"""How proposals reach Raft: batches, rejections, leader changes and v2 writes that must wait."""

from unittest.mock import Mock

import pytest

from petcd.base.memory_budget import Account
from petcd.base.steps import STEP_REQUESTS, finish
from petcd.core.cluster import kinds
from petcd.core.member.apply import PUT, TXN, V2
from petcd.core.member.errors import (
    NoLeader,
    NoSpace,
    Stopped,
    TimedOut,
    TimedOutByLeaderFailure,
    V2NotWritable,
)
from petcd.core.raft.types import ConfChange
from petcd.server.cycle.pending_requests import PendingRequests, is_essential
from petcd.server.cycle.proposal_queue import (
    BATCH_BYTES_MAX,
    BATCH_PROPOSALS_MAX,
    GUARANTEED_BYTES,
    OVERHEAD_BYTES,
    STANDING_S,
)
from petcd.server.cycle.proposals import Proposals
from petcd.wire.fast.hot import internal_request
from petcd.wire.internal import Request
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from tests.support.harness.isolated import isolated

A_PUT = internal_request(1, PUT, b"")
WAYS = ("propose", "propose_change", "decide_as_leader")


class Rig:
    def __init__(self):
        self.outcomes, self.tasks, self.now_s, self.last_id = [], [], 0, 0
        memory, loop = Account("requests"), Mock(time=lambda: self.now_s)
        memory.limit_bytes = 1 << 30
        self.pending, self.of_pending = isolated(
            PendingRequests, memory=memory, now_s=loop.time, timeout_s=7, late=lambda _: TimedOut()
        )
        self.of_pending.scheduler.run.side_effect = lambda steps, *_, **__: self.tasks.append(steps)
        self.proposals, mocks = isolated(Proposals, pending=self.pending, loop=loop)
        mocks.member.is_entry_unfinished = False
        self.disks = mocks.disks
        self.disks.holds_writes = self.disks.is_cluster_full = False
        self.trigger, self.member, self.queue = mocks.trigger, mocks.member, self.pending.queue
        self.trigger.is_stopped = mocks.transfer.may_still_come.return_value = False
        self.member.leader_id = self.member.term = self.member.applied_term = 1
        self.member.membership.v2_writes, mocks.ids.stamp.return_value = kinds.OPEN, b""

    def submit(self, way="propose", data=A_PUT, **caller):
        self.last_id += 1
        is_change = way == "propose_change"
        request = [ConfChange(0, 2, b"", self.last_id)] if is_change else [self.last_id, data]
        getattr(self.proposals, way)(*request, self.record, None, **caller)

    def record(self, context, outcome):
        self.outcomes.append(type(outcome))

    def tick(self):
        self.proposals.tick()
        self.proposals.settle()
        while self.tasks:
            finish(self.tasks.pop())

    def flush(self) -> int:
        """Returns the number of entries that Raft has got since the last call."""
        self.proposals.flush()
        count = sum(len(call.args[0]) for call in self.member.propose.mock_calls)
        count += self.member.propose_conf_change.call_count
        self.member.reset_mock()
        return count


@pytest.fixture
def rig():
    return Rig()


@pytest.mark.parametrize("way", WAYS)
def test_a_stopped_member_rejects_proposals(rig, way):
    rig.trigger.is_stopped = True
    rig.submit(way)
    assert (rig.outcomes, rig.pending.by_id, rig.flush()) == ([Stopped], {}, 0)


@pytest.mark.parametrize("way", WAYS)
def test_an_unbound_proposal_fails_once_the_first_entry_of_another_leader_is_applied(rig, way):
    rig.member.is_leader = way == "decide_as_leader"  # Otherwise the leader is an etcd member.
    rig.member.node.can_propose_in_term = False
    rig.submit(way)
    assert rig.trigger.request.called and rig.flush() == 1
    rig.tick()
    rig.member.leader_id = rig.member.term = 2
    rig.tick()
    assert not rig.outcomes
    rig.member.applied_term = 2
    rig.tick()
    assert (rig.outcomes, rig.pending.failed_total) == ([TimedOutByLeaderFailure], 1)


def test_a_decision_of_the_leader_is_never_forwarded(rig):
    rig.member.is_leader = False
    rig.submit("decide_as_leader")
    rig.proposals.propose_as_leader([A_PUT])
    assert (rig.outcomes, rig.flush()) == ([NoLeader], 0)


@pytest.mark.parametrize("way", WAYS[:2])
def test_a_withdrawn_proposal_never_reaches_raft(rig, way):
    rig.submit(way)
    rig.proposals.withdraw({1, 99})
    assert (rig.flush(), rig.outcomes) == (0, [])


def test_only_the_rejected_proposal_is_repeated_and_not_in_a_busy_loop(rig):
    rig.member.propose_conf_change.side_effect = [NoLeader, None]
    rig.submit()
    rig.submit("propose_change")
    assert rig.flush() == 2 and not rig.proposals.can_flush
    assert rig.flush() == 1
    rig.submit()
    assert rig.proposals.can_flush


@pytest.mark.parametrize(
    ("state", "proposed", "outcomes"), [(kinds.OPEN, 1, []), (kinds.REFUSED, 0, [V2NotWritable])]
)
def test_a_v2_write_waits_until_the_kinds_of_the_members_are_known(rig, state, proposed, outcomes):
    rig.member.membership.v2_writes = kinds.WAITING
    rig.submit(data=internal_request(1, V2, Request(Method="PUT", Path="/1/a").encode()))
    assert rig.flush() == 0
    rig.tick()
    rig.member.membership.v2_writes = state
    assert (rig.flush(), rig.flush(), rig.outcomes) == (proposed, 0, outcomes)


@pytest.mark.parametrize(
    ("size_bytes", "count"), [(1, BATCH_PROPOSALS_MAX), (BATCH_BYTES_MAX // 2, 2)]
)
def test_a_batch_is_limited_in_count_and_size(rig, size_bytes, count):
    for _ in range(count + 1):
        rig.submit(data=bytes(size_bytes))
    assert (rig.flush(), rig.flush()) == (count, 1)


def test_a_connection_beyond_its_share_waits_until_the_backlog_is_applied(rig):
    for rig.now_s in (0, STANDING_S):
        rig.queue.applied(is_lagging=True)
    for _ in range(2):
        rig.submit(data=bytes(GUARANTEED_BYTES - OVERHEAD_BYTES), caller=Mock(share=1, cancelled=0))
    rig.now_s += 2
    assert (rig.flush(), rig.queue.longest_wait_s()) == (1, 2)
    rig.queue.applied(is_lagging=False)
    assert rig.flush() + rig.flush() == 1
    lane = rig.queue.lane_of(1)
    rig.proposals.withdraw({1, 2})
    assert rig.queue.lane_of(1) is not lane


def test_a_request_fails_exactly_at_its_timeout(rig):
    rig.submit()
    rig.now_s = 7
    rig.tick()
    assert (rig.outcomes, rig.pending.failed_total) == ([TimedOut], 1)


def test_a_leader_change_fails_the_lost_requests_once_and_in_steps(rig):
    rig.member.node.can_propose_in_term = False
    for _ in range(2 * STEP_REQUESTS + 1):
        rig.submit()
    while rig.flush():
        pass
    rig.member.leader_id = rig.member.term = rig.member.applied_term = 2
    rig.proposals.settle()
    rig.proposals.settle()
    assert [len(list(steps)) for steps in rig.tasks] == [2]
    assert rig.outcomes == [TimedOutByLeaderFailure] * (2 * STEP_REQUESTS + 1)


def test_an_error_while_requests_fail_is_fatal(rig):
    rig.submit()
    rig.pending.stop()
    ended = rig.of_pending.scheduler.run.call_args.args[1]
    ended(None, ValueError())
    assert rig.of_pending.die.called


def test_v2_deletions_and_the_members_own_attributes_are_essential():
    put, delete = (Request(ID=1, Method=method).encode() for method in ("PUT", "DELETE"))
    assert is_essential(internal_request(1, V2, delete)) and is_essential(put)
    assert not is_essential(internal_request(1, V2, put))


def test_of_the_requests_that_have_waited_for_the_alarm_only_puts_fail(rig):
    put = RequestOp(request_put=PutRequest(key=b"key"))
    delete = RequestOp(request_delete_range=DeleteRangeRequest(key=b"key"))
    rig.disks.holds_writes = rig.disks.is_cluster_full = True
    rig.submit()
    for operations in ([put], [delete], [delete] * 10_000):
        rig.submit(data=internal_request(1, TXN, TxnRequest(success=operations).encode()))
    assert (rig.proposals.can_flush, rig.flush(), rig.outcomes) == (False, 0, [])
    rig.disks.holds_writes = False
    assert (rig.flush(), rig.outcomes) == (2, [NoSpace, NoSpace])
