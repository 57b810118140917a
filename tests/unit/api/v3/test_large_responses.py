"""Large responses share the memory budget. Reads and clients are fakes on a simulated clock."""

import heapq
import itertools
import random

import pytest

from petcd.api.large_responses import LargeResponses
from petcd.base.errors import Overloaded
from petcd.base.memory_budget import MIB, MemoryBudget
from petcd.base.scheduler import CallerGone, Scheduler

STEP = 512 << 10


class Member:
    """An event loop, and a `responses` account of 8 MiB. `held_bytes` is the true memory use."""

    def __init__(self, free_bytes=1 << 40):
        self.now_s, self.timers, self.order = 0.0, [], itertools.count()
        self.read_bytes = self.held_bytes = self.peak_bytes = self.open_reads = 0
        self.budget = MemoryBudget(40 * MIB, lambda: free_bytes - self.held_bytes)
        self.scheduler = Scheduler(self, lambda: 0.0)
        self.large = LargeResponses(
            self.budget,
            self.budget.responses,
            self.scheduler,
            self,
            read_bytes=lambda: self.read_bytes,
        )

    def time(self):
        return self.now_s

    def call_later(self, delay_s, callback):
        heapq.heappush(self.timers, (self.now_s + delay_s, next(self.order), callback))

    def run(self, span_s):
        until_s = self.now_s + span_s
        while self.timers and self.timers[0][0] <= until_s:
            self.now_s, _, callback = heapq.heappop(self.timers)
            callback()
        self.now_s = until_s

    def allocate(self, size_bytes):
        self.held_bytes += size_bytes
        self.peak_bytes = max(self.peak_bytes, self.held_bytes)


class Call:
    """A read of `size_bytes`, whose client takes `pace_bytes` every 100 ms."""

    def __init__(self, member, size_bytes, pace_bytes=10 * MIB, share=None):
        self.member, self.size_bytes, self.pace_bytes = member, size_bytes, pace_bytes
        self.share = share or member.scheduler.new_share()
        self.queued_bytes, self.outcome, self.cancelled = 0, None, False
        member.large.read(self, self.steps, self.respond, None, name="range")

    def steps(self):
        member, built_bytes = self.member, 0
        member.open_reads += 1
        try:
            while True:
                added_bytes = min(STEP, self.size_bytes - built_bytes)
                built_bytes += added_bytes
                member.read_bytes += added_bytes
                member.allocate(added_bytes)
                if built_bytes == self.size_bytes:
                    return built_bytes
                yield
        finally:
            member.open_reads -= 1
            member.allocate(-built_bytes)

    def respond(self, context, outcome):
        self.outcome = outcome
        if isinstance(outcome, int):
            self.queued_bytes = outcome
            self.member.allocate(outcome)
            self.member.call_later(0.1, self.take)

    def take(self):
        taken_bytes = min(self.pace_bytes, self.queued_bytes)
        self.queued_bytes -= taken_bytes
        self.member.allocate(-taken_bytes)
        if self.queued_bytes and self.pace_bytes:
            self.member.call_later(0.1, self.take)

    def leave(self):
        self.cancelled = True
        self.share.caller_left()


@pytest.mark.parametrize(("count", "size_bytes"), [(200, 5 * MIB), (24, 40 * MIB), (900, 300_000)])
def test_concurrent_reads_hold_at_most_twice_the_account_and_one_response(count, size_bytes):
    member = Member()
    calls = [Call(member, size_bytes) for _ in range(count)]
    member.run(50)
    assert all(call.outcome == size_bytes for call in calls)
    assert member.peak_bytes <= 16 * MIB + size_bytes + 2 * STEP
    assert member.read_bytes <= 2 * count * size_bytes
    assert (member.budget.responses.used_bytes, member.timers) == (0, [])


def test_the_memory_of_unread_responses_is_needed_only_when_others_wait():
    member = Member()
    Call(member, 40 * MIB, pace_bytes=0)
    member.run(100)
    assert not member.budget.responses.is_needed
    Call(member, 40 * MIB)
    member.run(1)
    assert member.budget.responses.is_needed


@pytest.mark.parametrize("pace_bytes", [0, 60_000])
@pytest.mark.parametrize("neighbours", [1, 2, 50])
@pytest.mark.parametrize("size_bytes", [1000, 200_000, 1_500_000])
def test_a_read_within_its_share_passes_slow_readers(size_bytes, neighbours, pace_bytes):
    member = Member()
    for _ in range(neighbours):
        Call(member, 70 * MIB, pace_bytes)
    member.run(1)
    call = Call(member, size_bytes)
    member.run(0)
    assert call.outcome == size_bytes


def test_a_waiting_read_holds_nothing_and_is_served_however_long_it_waits():
    member = Member()
    Call(member, 40 * MIB, pace_bytes=30_000)
    member.run(1)
    waiting = Call(member, 40 * MIB)
    member.run(90)
    assert (waiting.outcome, member.open_reads) == (None, 0)
    assert member.budget.responses.held_by(waiting.share) == 0
    member.run(90)
    assert waiting.outcome == 40 * MIB


def test_a_connection_with_many_reads_does_not_delay_another_connection():
    member = Member()
    share = member.scheduler.new_share()
    flood = [Call(member, 5 * MIB, share=share) for _ in range(100)]
    member.run(0.2)
    other = Call(member, 5 * MIB)
    while other.outcome is None:
        member.run(0.01)
    assert sum(call.outcome is not None for call in flood) < 20


def test_a_response_beyond_the_free_memory_is_rejected_with_advice():
    member = Member(free_bytes=100 * MIB)
    too_large, fitting = Call(member, 200 * MIB), Call(member, 50 * MIB)
    member.run(10)
    assert isinstance(too_large.outcome, Overloaded)
    assert "in pages" in str(too_large.outcome)
    assert fitting.outcome == 50 * MIB
    assert member.peak_bytes < 100 * MIB


@pytest.mark.parametrize("seed", range(20))
def test_all_memory_is_released_whenever_callers_leave(seed):
    member, chance, calls = Member(), random.Random(seed), []
    for _ in range(60):
        size_bytes = chance.choice([1000, 300_000, 2 * MIB, 20 * MIB])
        calls.append(Call(member, size_bytes, chance.choice([MIB, 10 * MIB])))
        member.run(chance.choice([0, 0.05]))
        if chance.random() < 0.4:
            chance.choice(calls).leave()
    member.run(50)
    assert all(isinstance(call.outcome, (int, CallerGone)) for call in calls)
    assert (member.budget.responses.used_bytes, member.large.waiting_count) == (0, 0)
    assert (member.open_reads, member.timers) == (0, [])
