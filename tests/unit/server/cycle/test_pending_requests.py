"""Pending proposals: their limits, their order between connections, and how they fail."""

import itertools
from types import SimpleNamespace

import pytest

from petcd.base.errors import Overloaded
from petcd.base.memory_budget import Account
from petcd.base.scheduler import Scheduler
from petcd.base.steps import STEP_REQUESTS
from petcd.core.member.apply import DELETE_RANGE, LEASE_REVOKE, PUT, TXN
from petcd.core.member.errors import Stopped, TimedOut, TimedOutByLeaderFailure, TooManyRequests
from petcd.server.cycle.pending_requests import PendingRequests
from petcd.server.cycle.proposal_queue import (
    GUARANTEED_BYTES,
    OVERHEAD_BYTES,
    PROPOSED,
    STANDING_S,
    WINDOW_BYTES_MAX,
    Proposal,
)
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from tests.support.members.in_memory_cluster import Loop

A_PUT = internal_request(1, PUT, PutRequest(key=b"k").encode())


class Rig:
    def __init__(self):
        self.loop, self.memory = Loop(), Account("requests")
        self.memory.limit_bytes = 1 << 30
        self.outcomes, self.given_up, self._ids = {}, [], itertools.count(1)
        self.pending = PendingRequests(
            scheduler=Scheduler(self.loop, self.loop.time),
            memory=self.memory,
            now_s=self.loop.time,
            timeout_s=7.0,
            late=lambda arrived_s: TimedOut(),
            gave_up=lambda *told: self.given_up.append(told),
            die=pytest.fail,
        )
        self.queue = self.pending.queue

    def ask(self, connection=None, data=A_PUT):
        number, caller = next(self._ids), SimpleNamespace(share=connection)
        finish, now_s = self.outcomes.__setitem__, self.loop.now_s
        proposal = Proposal(
            number, data, finish=finish, context=number, caller=caller, arrived_s=now_s
        )
        self.pending.enqueue(proposal)
        return proposal

    def lag(self, span_s):
        self.queue.applied(True)
        self.loop.now_s += span_s
        self.queue.applied(True)

    def apply_batch(self, is_lagging=False):
        self.queue.widen()
        batch = self.queue.take_batch()
        self.queue.applied(is_lagging)
        for proposal in batch:
            proposal.stage = PROPOSED
        self.pending.deliver([(proposal.id, proposal.data, None) for proposal in batch])
        return batch


@pytest.fixture
def rig():
    return Rig()


def test_requests_time_out_in_order_of_arrival(rig):
    for rig.loop.now_s in (0.0, 1.0, 5.0):
        rig.ask()
    for rig.loop.now_s in (7.5, 8.0):
        rig.pending.expire()
    assert list(rig.outcomes) == [1, 2] and isinstance(rig.outcomes[1], TimedOut)
    assert rig.pending.failed_total == 2 and list(rig.pending.by_id) == [3]
    assert rig.given_up == [(7.5, 1), (8.0, 2)]


def test_only_requests_that_were_sent_to_an_earlier_leader_fail_with_it(rig):
    for leader_number in (1, 2, 3):
        proposal = rig.ask()
        proposal.stage, proposal.leader_number = PROPOSED, leader_number
    rig.ask()
    rig.pending.fail_orphans(3)
    assert list(rig.outcomes) == [1, 2] and isinstance(rig.outcomes[1], TimedOutByLeaderFailure)


def test_a_callback_may_withdraw_another_request_that_has_timed_out(rig):
    first, second, _ = rig.ask(), rig.ask(), rig.ask()
    first.finish = lambda context, outcome: rig.pending.forget(second)
    rig.loop.now_s = 8.0
    rig.pending.expire()
    assert list(rig.outcomes) == [3] and rig.pending.failed_total == 2


@pytest.mark.parametrize(
    ("fail", "error"),
    [
        (PendingRequests.expire, TimedOut),
        (lambda pending: pending.fail_orphans(1), TimedOutByLeaderFailure),
        (PendingRequests.stop, Stopped),
    ],
)
def test_many_requests_fail_in_bounded_steps_and_release_their_memory(rig, fail, error):
    for number in range(20_000):
        if error is TimedOutByLeaderFailure:
            rig.ask().stage = PROPOSED
        else:
            rig.ask(number % 3)
    rig.loop.now_s = 8.0
    fail(rig.pending)
    before = 0
    while rig.pending.by_id:
        assert len(rig.outcomes) - before <= STEP_REQUESTS
        before = len(rig.outcomes)
        rig.loop.step()
    assert {type(outcome) for outcome in rig.outcomes.values()} == {error}
    assert rig.memory.used_bytes == 0 and not rig.queue._lanes


def test_while_applying_lags_a_flood_keeps_its_order_and_waits_in_its_own_lane(rig):
    rig.lag(STANDING_S)
    flood = [rig.ask("flooder") for _ in range(20_000)]
    applied = []
    while len(applied) < len(flood):
        others = [rig.ask("other") for _ in range(200)]
        assert rig.queue.ready[-200:] == others
        assert len(rig.queue.ready) - 200 <= GUARANTEED_BYTES // OVERHEAD_BYTES
        applied += rig.apply_batch(is_lagging=True)[:-200]
    assert applied == flood


def test_an_entry_of_a_few_steps_holds_no_proposal_back(rig):
    for _ in range(10):
        rig.queue.applied(False)
        rig.lag(STANDING_S / 2)
    assert [rig.ask("busy") for _ in range(5_000)] == rig.queue.ready


def test_the_window_reopens_without_waiting_for_a_commit(rig):
    rig.lag(STANDING_S)
    waiting = [rig.ask("busy") for _ in range(5_000)]
    assert not rig.queue.can_widen
    rig.queue.applied(False)
    while rig.queue.can_widen:
        rig.queue.widen()
    assert rig.queue.ready == waiting


def test_a_rise_of_the_commit_latency_holds_no_proposal_back(rig):
    for latency_s in [0.001] * 20 + [0.4] * 5:
        asked = [rig.ask("other"), *[rig.ask("busy") for _ in range(int(2_000 * latency_s))]]
        rig.loop.now_s += latency_s
        assert rig.apply_batch() == asked


def test_many_connections_share_one_large_batch(rig):
    for _ in range(6):
        for number in range(1_000):
            rig.ask(f"connection {number % 100}")
        last = rig.apply_batch()
        while rig.pending.by_id:
            rig.apply_batch()
    assert len(last) == 1_000


def test_large_proposals_of_one_connection_fill_only_half_of_the_window(rig):
    for _ in range(10):
        rig.ask("flooder", bytes(WINDOW_BYTES_MAX // 4))
    assert len(rig.queue.ready) == 2


def test_a_flood_is_rejected_before_it_uses_the_memory_of_other_connections(rig):
    rig.memory.limit_bytes = 1 << 20
    while not rig.outcomes:
        last = rig.ask("flooder")
    assert isinstance(rig.outcomes[last.id], Overloaded) and last.id not in rig.pending.by_id
    assert rig.ask("other").id in rig.pending.by_id


def test_a_flood_is_rejected_before_it_reaches_the_count_limit(rig, monkeypatch):
    monkeypatch.setattr("petcd.server.cycle.pending_requests.PENDING_MAX", 10)
    for _ in range(6):
        rig.ask("flooder")
    rig.ask("other")
    assert list(rig.outcomes) == [6] and isinstance(rig.outcomes[6], TooManyRequests)


DELETE = DeleteRangeRequest(key=b"k")


@pytest.mark.parametrize(
    ("field_number", "request_", "is_accepted"),
    [
        (PUT, PutRequest(key=b"k"), False),
        (TXN, TxnRequest(failure=[RequestOp(request_put=PutRequest(key=b"k"))]), False),
        (TXN, TxnRequest(success=[RequestOp(request_delete_range=DELETE)]), True),
        (DELETE_RANGE, DELETE, True),
        (LEASE_REVOKE, DELETE, True),
    ],
)
def test_deleting_stays_possible_without_memory(rig, field_number, request_, is_accepted):
    rig.memory.limit_bytes = 0
    rig.ask("a", internal_request(1, field_number, request_.encode()))
    assert bool(rig.pending.by_id) == is_accepted


def test_a_proposal_that_is_dropped_while_it_waits_never_reaches_raft(rig):
    rig.lag(STANDING_S)
    first, dropped, last = (rig.ask("a", bytes(GUARANTEED_BYTES)) for _ in range(3))
    rig.pending.forget(dropped)
    assert [rig.apply_batch(is_lagging=True) for _ in range(3)] == [[first], [last], []]


def test_a_pause_extends_only_the_timeouts_of_the_requests_that_waited(rig):
    rig.ask()
    rig.loop.now_s = 20.0
    rig.pending.pause(19.0)
    rig.ask()
    for rig.loop.now_s, expired in ((25.9, []), (26.0, [1]), (27.0, [1, 2])):
        rig.pending.expire()
        assert list(rig.outcomes) == expired
