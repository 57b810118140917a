"""Selects the moments of a slow check, so that no rare situation is skipped."""

from collections import Counter
from collections.abc import Hashable

GROWTH = 32
_TAKEN = frozenset(GROWTH**power for power in range(8))


class Sampler:
    """Takes the first occurrence of each situation, and then those at the powers of `GROWTH`."""

    def __init__(self) -> None:
        self._counts = Counter[Hashable]()

    def takes(self, *situations: Hashable) -> bool:
        """Count the situations of one moment, and return whether to check that moment."""
        is_due = False
        for situation in situations:
            count = self._counts[situation] = self._counts[situation] + 1
            is_due = is_due or count in _TAKEN
        return is_due
