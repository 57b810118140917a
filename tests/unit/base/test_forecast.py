"""The time until a disk is full. `test_auto_compaction.py` has the forecast for the quota."""

from petcd.base.forecast import Forecast

DISK_BYTES = 6_000_000


def forecasts(used_by_minute: list[int]) -> list[int]:
    forecast = Forecast(pause_s=300, trend_s=1200)
    return [
        forecast.observe(60 * minute, used, DISK_BYTES - used, scale_bytes=DISK_BYTES - used)
        for minute, used in enumerate(used_by_minute)
    ]


def test_steady_growth_gives_a_forecast_once_it_is_a_trend() -> None:
    left_s = forecasts([60_000 * minute for minute in range(90)])
    assert left_s == [6000 - 60 * minute if minute >= 20 else 0 for minute in range(90)]


def test_one_large_file_is_no_trend() -> None:
    assert not any(forecasts([0] * 30 + [DISK_BYTES - 1000] * 60))


def test_a_size_that_a_cleanup_keeps_bounded_has_no_forecast() -> None:
    assert not any(forecasts([100_000 * (minute % 15) for minute in range(90)]))


def test_the_forecast_ends_with_the_growth() -> None:
    left_s = forecasts([60_000 * min(minute, 60) + 100 * minute for minute in range(70)])
    assert [minute for minute in range(70) if left_s[minute]] == list(range(20, 65))
