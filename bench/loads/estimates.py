"""Averages the rounds of a load, and formats the result with the digits that they support."""

from collections.abc import Sequence
from math import ceil, expm1, floor, inf, log, log10, sqrt
from statistics import geometric_mean, mean, stdev
from typing import NamedTuple

ROUNDS_MIN = 3
STABLE_ROUNDS_MIN = 5  # Fewer rounds agree too often by chance.
STABLE_ERROR = 0.05
# The 97.5% quantiles of Student's t distribution, from one degree of freedom up. The last value
# also serves for more rounds, for which it is slightly too high.
_T = (12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23, 2.20, 2.18, 2.16, 2.14, 2.13)
_DIGITS_MAX = 3


class Estimate(NamedTuple):
    """A mean, and its distance to the far end of its 95% confidence interval (inf if unknown)."""

    value: float
    error: float

    def text(self) -> str:
        """Format the value up to the error's first digit, or with two digits without an error."""
        return _rounded(self.value, self._decimals())

    def ratio_text(self) -> str:
        """Format the value as a ratio, with its error rounded up."""
        if self.error == inf:
            return f"{self.text()}x"
        decimals = self._decimals()
        error = max(1, ceil(self.error * 10.0**decimals)) / 10.0**decimals
        return f"{self.text()}x ±{_rounded(error, decimals)}"

    def _decimals(self) -> int:
        first = -floor(log10(self.value or 1))
        if self.error == inf:
            return first + 1
        last = first + _DIGITS_MAX - 1
        return max(first, min(last, -floor(log10(self.error)))) if self.error else last


def _rounded(value: float, decimals: int) -> str:
    return f"{round(value, decimals):,.{max(0, decimals)}f}"


def estimate(values: Sequence[float]) -> Estimate:
    """Return the geometric mean, for which the ratio of two means equals the mean of the ratios."""
    if len(values) == 1 or min(values) <= 0:  # A short round's CPU time can be below one tick.
        return Estimate(mean(values), inf)
    quantile = _T[min(len(values) - 1, len(_T)) - 1]
    value = geometric_mean(values)
    return Estimate(value, value * expm1(quantile * stdev(map(log, values)) / sqrt(len(values))))


def needs_round(ratios: Sequence[float], elapsed_s: float, limit_s: float) -> bool:
    """Return whether the ratio is still unstable, and another round fits into the time limit."""
    if len(ratios) < ROUNDS_MIN:
        return True
    value, error = estimate(ratios)
    is_stable = len(ratios) >= STABLE_ROUNDS_MIN and error <= STABLE_ERROR * value
    return not is_stable and elapsed_s + elapsed_s / len(ratios) <= limit_s
