"""Rounds of linearizable reads."""

import itertools
from types import SimpleNamespace

import pytest

from petcd.base.scheduler import CallerGone, Scheduler
from petcd.base.steps import STEP_REQUESTS
from petcd.core.member.errors import TimedOut
from petcd.server.cycle.linear_reads import ASKING_MAX, RETRY_S, SPACING_S, LinearReads
from petcd.server.cycle.read_serving import ReadServing
from tests.support.members.in_memory_cluster import Loop


class FakeNode:
    def __init__(self):
        self.asked = []

    def read_index(self, context):
        self.asked.append(context)


class FakeMember:
    def __init__(self):
        self.node = FakeNode()
        self.applied_index = 10
        self.leader_id = 1
        self.is_leader = self.is_primary = self.is_entry_unfinished = False

    def read_is_confirmed(self):
        return False


class FakeSlowRequests:
    apply_s = 0.1

    def __init__(self):
        self.told = []

    def read_index_late(self, took_s, contexts, refusal):
        self.told.append(("late", took_s, contexts, type(refusal)))

    def read_index_retried(self, request_id, after_s):
        self.told.append(("retried", request_id, after_s))

    def read_index_failed(self, timeout_s):
        self.told.append(("failed", timeout_s))


class Rig:
    def __init__(self):
        self.slow_requests = FakeSlowRequests()
        self.member = FakeMember()
        self.loop = Loop()
        self.scheduler = Scheduler(self.loop, self.loop.time)
        self.queue = LinearReads(
            loop=self.loop,
            member=self.member,
            trigger=SimpleNamespace(is_stopped=False, request=lambda: None),
            ids=SimpleNamespace(take=itertools.count(1).__next__, read_context=b"%d".__mod__),
            serving=ReadServing(self.member, self.scheduler, pytest.fail),
            request_timeout_s=7.0,
            slow_requests=self.slow_requests,
        )
        self.served = []

    def serve(self, context, error):
        self.served.append((context, error))

    def add(self, name, caller=None):
        self.queue.read(self.serve, name, caller)

    def new_caller(self):
        return SimpleNamespace(share=self.scheduler.new_share(), cancelled=False)

    def confirm(self, index=10):
        self.queue.advance(0)
        self.queue.confirmed(self.asked[-1], index)
        self.queue.advance(0)

    @property
    def asked(self):
        return self.member.node.asked


@pytest.fixture
def rig():
    return Rig()


def test_reads_of_one_turn_share_one_round(rig):
    rig.add("a")
    rig.add("b")
    rig.queue.advance(0)
    assert len(rig.asked) == 1 and rig.served == []
    rig.queue.confirmed(rig.asked[0], 10)
    rig.queue.advance(0)
    assert rig.served == [("a", None), ("b", None)]
    assert not rig.queue.has_work


def test_a_read_that_comes_during_a_round_waits_for_the_next(rig):
    rig.add("a")
    rig.queue.advance(0)
    rig.add("late")
    rig.queue.confirmed(rig.asked[0], 10)
    rig.queue.advance(0)
    assert rig.served == [("a", None)]
    assert len(rig.asked) == 2
    rig.queue.confirmed(rig.asked[1], 10)
    rig.queue.advance(0)
    assert rig.served[1:] == [("late", None)]


def test_an_answer_to_an_earlier_round_confirms_nothing(rig):
    rig.add("a")
    rig.queue.advance(0)
    first = rig.asked[0]
    rig.queue.confirmed(first, 10)
    rig.queue.advance(0)
    rig.add("b")
    rig.queue.advance(0)
    rig.queue.confirmed(first, 10)
    rig.queue.advance(0)
    assert rig.served == [("a", None)]


def test_a_read_waits_until_the_index_is_applied(rig):
    rig.add("a")
    rig.queue.advance(0)
    rig.queue.confirmed(rig.asked[0], 12)
    rig.queue.advance(0)
    assert rig.served == []
    rig.member.applied_index = 12
    rig.queue.advance(0)
    assert rig.served == [("a", None)]


def test_a_round_is_asked_again_under_a_new_id(rig):
    rig.add("a")
    rig.queue.advance(0)
    rig.queue.advance(RETRY_S)
    assert len(set(rig.asked)) == 2
    rig.queue.confirmed(rig.asked[0], 10)
    rig.queue.advance(RETRY_S)
    assert rig.served == [("a", None)]


def test_a_new_leader_is_asked_at_once(rig):
    rig.add("a")
    rig.queue.advance(0)
    rig.member.leader_id = 0
    rig.queue.advance(0.1)
    assert len(rig.asked) == 1
    rig.member.leader_id = 2
    rig.queue.advance(0.2)
    assert len(set(rig.asked)) == 2 and rig.served == []
    rig.queue.confirmed(rig.asked[1], 10)
    rig.queue.advance(0.2)
    assert rig.served == [("a", None)]


def test_without_an_answer_the_reads_time_out(rig):
    rig.add("a")
    rig.queue.advance(0)
    for step in range(16):
        rig.queue.advance(step * RETRY_S)
    assert isinstance(rig.served[0][1], TimedOut)
    assert rig.queue.failed_total == rig.queue.slow_total == 1
    assert rig.slow_requests.told[-2:] == [("failed", 7.0), ("late", 7.5, ["a"], TimedOut)]


def test_when_the_index_is_not_reached_the_reads_time_out(rig):
    rig.add("a")
    rig.queue.advance(0)
    rig.queue.confirmed(rig.asked[0], 11)
    rig.queue.advance(7.0)
    assert len(rig.asked) == 1 and rig.served == []
    rig.queue.advance(7.1)
    assert [(name, type(refusal)) for name, refusal in rig.served] == [("a", TimedOut)]
    assert rig.queue.failed_total == 0  # it was confirmed
    rig.add("b")
    rig.queue.advance(7.2)
    assert len(rig.asked) == 2


def test_it_is_told_when_nobody_answers_for_a_while_but_not_when_a_new_leader_is_asked(rig):
    rig.add("a")
    rig.queue.advance(0)
    rig.member.leader_id = 2
    rig.queue.advance(0.25)
    assert rig.slow_requests.told == []
    rig.queue.advance(0.25 + RETRY_S)
    assert rig.slow_requests.told == [("retried", 2, RETRY_S)]
    assert rig.queue.slow_total == 0


def test_reads_that_waited_long_are_told_of_when_they_are_served(rig):
    rig.add("a")
    rig.queue.advance(0)
    rig.queue.confirmed(rig.asked[0], 10)
    rig.queue.advance(0.09)
    rig.add("b")
    rig.queue.advance(1.0)
    rig.queue.confirmed(rig.asked[1], 10)
    rig.queue.advance(1.25)
    assert rig.slow_requests.told == [("late", 0.25, ["b"], type(None))]


def test_an_answer_that_comes_too_late_for_its_round_counts_as_slow(rig):
    rig.add("a")
    rig.queue.advance(0)
    rig.queue.confirmed(rig.asked[0], 10)
    rig.queue.advance(0)
    rig.queue.confirmed(rig.asked[0], 10)
    assert rig.queue.slow_total == 0  # nobody waits for another one
    rig.add("b")
    rig.queue.advance(0)
    rig.queue.confirmed(rig.asked[0], 10)
    assert rig.queue.slow_total == 1


def test_a_flood_of_reads_is_served_in_steps_and_does_not_delay_another_connection(rig):
    flooder, other = rig.new_caller(), rig.new_caller()
    for number in range(20 * STEP_REQUESTS):
        rig.add(number, flooder)
    rig.add("other", other)
    rig.confirm()
    assert ("other", None) in rig.served and len(rig.served) == STEP_REQUESTS + 1
    while len(rig.served) <= 20 * STEP_REQUESTS:
        before = len(rig.served)
        rig.loop.step()
        assert len(rig.served) - before <= STEP_REQUESTS


def test_a_read_whose_caller_has_gone_is_not_served(rig):
    caller = rig.new_caller()
    rig.add("a", caller)
    caller.cancelled = True
    rig.confirm()
    assert [type(error) for _, error in rig.served] == [CallerGone]


def test_reads_without_a_caller_are_served_in_steps_and_only_between_entries(rig):
    for number in range(STEP_REQUESTS + 1):
        rig.add(number)
    rig.member.is_entry_unfinished = True
    rig.confirm()
    assert not rig.served
    rig.member.is_entry_unfinished = False
    rig.queue.advance(0)
    assert len(rig.served) == STEP_REQUESTS and rig.queue.has_work


def test_a_confirmation_does_not_wait_for_entries_or_for_earlier_reads(rig):
    rig.add("read")
    rig.confirm(11)
    rig.queue.confirm(rig.serve, "renewal")
    rig.confirm(11)
    assert rig.served == [("renewal", None)]


def test_a_response_confirms_earlier_rounds_but_no_later_round(rig):
    for number in range(3):
        rig.add(number)
        rig.queue.advance(2 * number * SPACING_S)
    rig.queue.confirmed(rig.asked[1], 10)
    rig.queue.advance(0.1)
    assert rig.served == [(0, None), (1, None)]


def test_without_responses_the_overlapping_rounds_are_limited_and_all_reads_end(rig):
    for number in range(500):
        rig.add(number)
        rig.queue.advance(number / 100)
    assert len(rig.asked) <= ASKING_MAX + 5 / RETRY_S
    rig.queue.advance(10)
    rig.queue.advance(20)
    while rig.queue.has_work:
        rig.queue.advance(20)
    assert [type(error) for _, error in rig.served] == [TimedOut] * 500
