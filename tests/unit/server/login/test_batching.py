"""Bursts of logins, and how they share the event loop with other work."""

import pytest

from petcd.base.scheduler import BACKGROUND, BUDGETS_S, Scheduler
from petcd.server.login.batching import (
    BATCH_INTERVAL_S,
    BATCH_SIZE_MAX,
    LoginBatcher,
)
from tests.support.raft.peer_fakes import FakeClock


class Rig:
    """`seen` lists the completed work in order. A response takes just over a third of a slice."""

    def __init__(self) -> None:
        self.loop, self.seen, self.worked_s = FakeClock(), [], 0.0
        self.batcher = LoginBatcher(self.loop, Scheduler(self.loop, lambda: self.worked_s))

    def propose(self, number: int) -> None:
        self.batcher.batch_proposal(
            lambda: self.seen.append((round(self.loop.now - 100.0, 3), number))
        )

    def answer(self, name: str) -> None:
        self.seen.append(name)
        self.worked_s += BUDGETS_S[BACKGROUND] * 0.34


@pytest.fixture
def rig() -> Rig:
    return Rig()


def test_the_first_login_runs_immediately_and_later_logins_are_batched(rig: Rig) -> None:
    for number in range(3):
        rig.propose(number)
    rig.loop.pass_by(BATCH_INTERVAL_S / 2)
    rig.propose(3)
    rig.loop.pass_by(1.0)
    rig.propose(4)
    assert rig.seen == [(0.0, 0), *((BATCH_INTERVAL_S, number) for number in (1, 2, 3)), (1.01, 4)]


def test_a_large_burst_is_split_into_bounded_batches_and_loses_no_login(rig: Rig) -> None:
    for number in range(2 * BATCH_SIZE_MAX + 2):
        rig.propose(number)
    rig.loop.pass_by(1.0)
    assert [number for _, number in rig.seen] == list(range(2 * BATCH_SIZE_MAX + 2))
    times = [time_s for time_s, _ in rig.seen]
    assert max(map(times.count, times)) == BATCH_SIZE_MAX


def test_other_work_runs_between_the_responses_to_a_burst(rig: Rig) -> None:
    for name in "abcdefg":
        rig.batcher.pace_response(lambda name=name: rig.answer(name))
    rig.loop.call_soon(rig.seen.append, "other")
    rig.loop.pass_by(0.0)
    assert rig.seen == ["a", "b", "c", "other", "d", "e", "f", "g"]
    rig.batcher.pace_response(lambda: rig.answer("later"))
    rig.loop.pass_by(0.0)
    assert rig.seen[-1] == "later"
