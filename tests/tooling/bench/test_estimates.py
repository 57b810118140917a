"""How often the benchmark repeats a load, and how many digits it shows."""

import asyncio
from itertools import cycle
from math import inf

import pytest

from bench.loads.command import options, run_load
from bench.loads.estimates import Estimate, estimate, needs_round
from bench.loads.setups import Figures


@pytest.mark.parametrize(
    ("error", "text"), [(0, "3,190"), (40, "3,190"), (400, "3,200"), (1e5, "3,000"), (inf, "3,200")]
)
def test_a_figure_ends_at_the_first_digit_of_its_error(error, text):
    assert Estimate(3194, error).text() == text


@pytest.mark.parametrize(
    ("ratios", "text"),
    [([1.82], "1.8x"), ([1.6, 1.8, 2.0], "1.8x ±0.6"), ([1.81, 1.82, 1.83], "1.82x ±0.03")],
)
def test_a_ratio_has_its_confidence_interval(ratios, text):
    assert estimate(ratios).ratio_text() == text


def test_no_round_beyond_the_minimum_exceeds_the_time_limit():
    assert needs_round([1, 2], 100, 40)
    assert needs_round([1, 2, 1], 30, 40)
    assert not needs_round([1, 2, 1], 31, 40)


class Replay:
    def __init__(self, rates):
        self._rates = cycle(rates)

    async def run(self, *arguments):
        return Figures(next(self._rates), 1, 1, 1)


def rounds(ours, theirs, count=None):
    servers = asyncio.run(run_load("puts", [Replay(ours), Replay(theirs)], count, options([])))
    assert {each.rate for each in servers[0]} == set(ours)
    return len(servers[0])


def test_a_load_is_repeated_until_its_ratio_is_stable():
    assert rounds([200, 400], [100, 200]) == 5  # noise that affects both servers
    assert 15 < rounds([180, 220], [100]) < 30
    assert rounds([180, 220], [100], count=2) == 2
