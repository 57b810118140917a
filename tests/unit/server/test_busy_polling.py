"""When the loop stays awake after a lone answer, and when it sleeps."""

from collections import deque
from collections.abc import Callable
from typing import Any, cast

import pytest

from petcd.server.busy_polling import (
    POLL_BUDGET,
    POLL_S,
    QUICK_S,
    SOON_S,
    TRY_AFTER,
    BusyPolling,
    has_spare_cpu,
)

ROUND_S = 0.00001


class Rounds:
    """A loop whose rounds take ten microseconds each; `call_soon` runs in the next one."""

    def __init__(self) -> None:
        self.now_s = 1.0
        self.due: deque[Callable[[], None]] = deque()

    def call_soon(self, callback: Callable[[], None]) -> None:
        self.due.append(callback)

    def rounds_awake(self, most: int = 1000) -> int:
        """How many rounds pass before the loop would sleep."""
        for count in range(most):
            if not self.due:
                return count
            self.now_s += ROUND_S
            self.due.popleft()()
        return most


def made(alone: bool = True) -> tuple[Rounds, BusyPolling]:
    rounds = Rounds()
    return rounds, BusyPolling(cast(Any, rounds), lambda: rounds.now_s, lambda: alone)


def asks_again_after(rounds: Rounds, polling: BusyPolling, pause_s: float) -> None:
    rounds.now_s += pause_s
    polling.received()


def test_the_first_answer_is_not_followed_by_a_poll() -> None:
    rounds, polling = made()
    polling.received()
    polling.answered()
    assert rounds.rounds_awake() == 0


def test_a_client_that_asks_again_at_once_is_waited_for() -> None:
    rounds, polling = made()
    polling.answered()
    asks_again_after(rounds, polling, QUICK_S / 2)
    polling.answered()
    assert rounds.rounds_awake() == pytest.approx(POLL_S / ROUND_S, abs=1)


def polls(rounds: Rounds, polling: BusyPolling, pauses_s: list[float]) -> list[bool]:
    """Whether each answer was followed by a poll, when the client pauses so long behind it."""
    found = []
    for pause_s in pauses_s:
        polling.answered()
        found.append(bool(rounds.due))
        asks_again_after(rounds, polling, pause_s)
        rounds.rounds_awake()
    return found


def test_polls_that_find_nothing_end_after_a_few() -> None:
    found = polls(*made(), [QUICK_S / 2] + [1.0] * 200)
    assert found == [False] + [True] * POLL_BUDGET + [False] * (200 - POLL_BUDGET)


def test_a_quick_client_that_is_late_once_is_still_waited_for() -> None:
    assert all(polls(*made(), [QUICK_S / 2, 1.0] * 20)[1:])


def test_a_client_that_thinks_is_not_waited_for() -> None:
    assert not any(polls(*made(), [2 * SOON_S] * 200))


def test_a_client_that_may_be_slow_only_from_sleeping_is_tried_now_and_then() -> None:
    found = polls(*made(), [SOON_S * 0.9] * 10 * (TRY_AFTER + 1 + POLL_BUDGET))
    assert sum(found) == 10 * POLL_BUDGET


def test_one_poll_runs_at_a_time_and_ends_with_the_requests() -> None:
    rounds, polling = made()
    polling.answered()
    asks_again_after(rounds, polling, QUICK_S / 2)
    polling.answered()
    for _ in range(5):  # each request comes while the loop still polls for it
        rounds.now_s += QUICK_S / 2
        polling.received()
        polling.answered()
        assert len(rounds.due) == 1
    polling.received()  # one that shares its turn with many: no lone answer follows
    assert rounds.rounds_awake() == 1


def test_a_member_that_waits_for_others_sleeps() -> None:
    rounds, polling = made(alone=False)
    polling.answered()
    asks_again_after(rounds, polling, QUICK_S / 2)
    polling.answered()
    assert rounds.rounds_awake() == 0


@pytest.mark.parametrize(("count", "polls"), [(1, False), (1.5, False), (2, True)])
def test_the_only_processor_is_left_to_the_client(count: float, polls: bool) -> None:
    assert has_spare_cpu(count) == polls
