"""The clock of petcd's event loop, which times leases and tokens."""

import time
from contextlib import closing

from petcd.transport.event_loop import new_event_loop


def test_the_clock_is_not_truncated_to_milliseconds() -> None:
    with closing(new_event_loop()) as loop:
        readings = [(time.monotonic(), loop.time(), time.monotonic()) for _ in range(100)]
    assert all(before <= now <= after for before, now, after in readings)


def test_a_timer_for_an_absolute_time_fires() -> None:
    with closing(new_event_loop()) as loop:
        due_s = loop.time() + 0.005
        loop.call_at(due_s, loop.stop)
        loop.run_forever()
        assert loop.time() > due_s - 0.002
