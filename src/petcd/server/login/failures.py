"""Backoff after failed logins. Only the address that sent the wrong password is delayed.

* After the first failed login of a user from an address, that user's next login from that address
  waits 0.1 s. The delay doubles with each further failure, up to 5 s.
* Once more than 20 distinct user names have failed from an address, all logins from that address
  are delayed. This delay also starts at 0.1 s, and doubles with each further name, up to 5 s.
  Because of the 20-name threshold, one client with an outdated password does not delay other users
  at its address.

A failure count is reset after five minutes without a failure.
"""

from collections import OrderedDict
from typing import Final

FIRST_S: Final = 0.1
LONGEST_S: Final = 5.0
# How many distinct user names may fail from one address before the whole address is delayed. Many
# clients can share an address, and some of them may be misconfigured.
FREE_NAMES: Final = 20
RESET_AFTER_S: Final = 300.0

# The key under which failed logins are counted: (address, user name). A user name of None stands
# for the address as a whole.
# An address, and the hash of a user name. A caller can send a name of megabytes.
_Key = tuple[str, int | None]


class Failures:
    """Counts failed logins by address and user.

    A count expires five minutes after its last failure, so memory use is bounded by the number of
    password checks that can run in five minutes.
    """

    def __init__(self) -> None:
        self._counts: OrderedDict[_Key, tuple[int, float]] = OrderedDict()  # oldest failure first

    def __len__(self) -> int:
        return len(self._counts)

    def add(self, address: str, user: str, now_s: float) -> tuple[float, float]:
        """Record a failed login. Returns the delays in seconds for the user and for the address."""
        self._expire(now_s)
        count = self._count((address, hash(user)), now_s)
        names = self._count((address, None), now_s) if count == 1 else 0
        return _wait_s(count), _wait_s(names - FREE_NAMES)

    def reset(self, address: str, user: str) -> None:
        """Reset the user's count after a successful login.

        The address's count of failed user names is not reset, because the success may have been one
        lucky guess among many.
        """
        self._counts.pop((address, hash(user)), None)

    def _count(self, key: _Key, now_s: float) -> int:
        count = self._counts.get(key, (0, 0.0))[0] + 1
        self._counts[key] = count, now_s
        self._counts.move_to_end(key)
        return count

    def _expire(self, now_s: float) -> None:
        while self._counts:
            key, (_, last_s) = next(iter(self._counts.items()))
            if now_s - last_s < RESET_AFTER_S:
                return
            del self._counts[key]


def _wait_s(count: int) -> float:
    return min(FIRST_S * 2.0 ** min(count - 1, 10), LONGEST_S) if count > 0 else 0.0
