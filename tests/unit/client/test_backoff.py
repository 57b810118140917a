"""The client's retry schedule."""

from random import Random

from petcd.client.backoff import FIRST_S, MAX_S, NEAR_DEADLINE_S, Backoff


class Clock(Random):
    time = 0.0

    def now(self) -> float:
        return self.time


def test_pauses_grow_with_the_outage_and_not_with_the_number_of_requests() -> None:
    clock = Clock(1)
    backoff = Backoff(clock)
    while clock.time < 20:
        pauses = {backoff.pause_s() for _ in range(50)}
        assert len(pauses) == 50 and max(pauses) <= min(FIRST_S + clock.time / 3, MAX_S)
        clock.time += max(pauses)
    assert min(pauses) >= MAX_S / 2
    assert NEAR_DEADLINE_S / 2 <= backoff.pause_s(clock.time + 0.1) <= NEAR_DEADLINE_S
    clock.time += 10
    assert backoff.pause_s() <= FIRST_S
