"""When a connection pings its server, and when it abandons the server."""

import pytest

from petcd.client.errors import Cancelled
from petcd.client.liveness import LATE_S, SILENCE_S, TIMEOUT_S, Liveness, LongPoll


def abandoned_at(upload=lambda now: (0, 0), late_s: float = 0.0) -> tuple[float, list[float]]:
    """Return when a server that is silent from time 0 is abandoned, and the times of the pings."""
    pings, now = [], 0.0
    liveness = Liveness(ping=lambda: pings.append(now), upload=lambda: upload(now))
    while liveness.check(now, 0.0):
        now = liveness.due(0.0) + late_s
    return now, pings


def test_a_silent_server_is_pinged_once_and_abandoned_within_three_seconds() -> None:
    assert abandoned_at() == (SILENCE_S + TIMEOUT_S, [SILENCE_S])
    assert SILENCE_S + TIMEOUT_S < 3


def test_a_slow_upload_extends_the_timeout_only_while_it_advances() -> None:
    assert 10 < abandoned_at(lambda now: (10**6, max(10**6 - int(now * 10**5), 0)))[0] < 14
    assert abandoned_at(lambda now: (10**6, 10**5))[0] < 3


def test_new_requests_do_not_extend_the_timeout() -> None:
    assert abandoned_at(lambda now: (int(now * 10**6), 0))[0] < 3


def test_a_client_that_was_blocked_waits_once_more() -> None:
    assert abandoned_at(late_s=10)[0] == SILENCE_S + TIMEOUT_S + LATE_S + 30


def test_a_long_poll_is_overdue_only_after_its_wait_and_ends_when_it_is_unwanted() -> None:
    overdue_s, wanted = [], [True]
    check = LongPoll(3, lambda: wanted[0]).around(overdue_s.append)
    check(2), check(4)
    assert overdue_s == [-1, 1]
    wanted[0] = False
    with pytest.raises(Cancelled):
        check(2)
