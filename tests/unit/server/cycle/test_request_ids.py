"""Request IDs are unique and contain the time at which they were taken."""

from petcd.server.cycle.request_ids import RESOLUTION_MS, TIME_MASK, RequestIds, proposal_ms


class Clocks:
    def __init__(self, wall_ms: int) -> None:
        self.wall_ms, self.now_s = wall_ms, 0.0
        self.ids = RequestIds(
            member_id=0xABCD1234, wall_ns=lambda: self.wall_ms * 10**6, now_s=lambda: self.now_s
        )

    def take_after(self, span_ms: int) -> int:
        self.wall_ms += span_ms
        self.now_s += abs(span_ms) / 1000
        return self.ids.take()


def test_an_id_contains_the_member_and_the_current_time_also_across_the_overflow() -> None:
    clocks = Clocks(2 * (TIME_MASK + 1) - 5_000)
    for span_ms in (0, 1, 30, 30, 3_600_000, 0):
        request_id = clocks.take_after(span_ms)
        assert request_id >> 48 == 0x1234
        for now_ms in (clocks.wall_ms - 10**9, clocks.wall_ms + 10**9):
            assert 0 <= clocks.wall_ms - proposal_ms(request_id, now_ms) <= RESOLUTION_MS


def test_ids_increase_when_the_wall_clock_goes_back() -> None:
    clocks = Clocks(1_700_000_000_000)
    taken = [clocks.take_after(span_ms) for span_ms in (0, 0, 100, -60_000, 100, 60_000)]
    assert taken == sorted(set(taken))
