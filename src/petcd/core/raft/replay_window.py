"""Recognizes repeated sequence numbers in constant space, as IPsec does (RFC 4303, 3.4.3)."""

# How many later messages may overtake a message before it is dropped.
WINDOW_MESSAGES = 4096


class ReplayWindow:
    """Admits each number of one sender at most once. Numbers start at 1."""

    def __init__(self) -> None:
        self._highest = 0
        self._seen = 1  # Bit n is set if the number `_highest - n` is used.

    def admit(self, number: int) -> bool:
        """Record `number`, and return whether it is known to be new."""
        age = self._highest - number
        if age < 0:
            shifted = self._seen << min(-age, WINDOW_MESSAGES)
            self._highest, self._seen = number, (shifted | 1) & ((1 << WINDOW_MESSAGES) - 1)
            return True
        if age >= WINDOW_MESSAGES or self._seen >> age & 1:
            return False
        self._seen |= 1 << age
        return True
