"""v2 operation counters since process start, as reported by /v2/stats/store."""

from collections.abc import Callable
from typing import Final

from petcd.core.member.v2.errors import V2Rejected

# The operations, in the order in which /v2/stats/store lists their counters.
OPERATIONS: Final = (
    *("gets", "sets", "delete", "update", "create"),
    *("compareAndSwap", "compareAndDelete"),
)


class StoreStats:
    """The number of successes and failures of each v2 operation.

    Every member counts a write when it applies it, whichever member received the request.
    """

    __slots__ = (
        "_fail",
        "_success",
        "expire_count",
        "gets_success",
        "sets_fail",
        "sets_success",
        "watchers",
        "written_bytes",
    )

    def __init__(self) -> None:
        self.gets_success = 0
        self.sets_success = 0
        self.sets_fail = 0
        self.expire_count = 0
        self.watchers = 0
        self.written_bytes = 0  # see `V2View.take_written_bytes`
        self._success = dict.fromkeys(OPERATIONS, 0)
        self._fail = dict.fromkeys(OPERATIONS, 0)

    def counted[T](self, operation: str, work: Callable[[], T]) -> T:
        """Run `work` and count its success or failure."""
        try:
            result = work()
        except V2Rejected:
            self._fail[operation] += 1
            raise
        self._success[operation] += 1
        return result

    def get_failed(self) -> None:
        """Count a failed read."""
        self._fail["gets"] += 1

    def numbers(self) -> dict[str, int]:
        """Return all counters, with etcd's names and order."""
        found: dict[str, int] = {}
        for operation in OPERATIONS:
            found[operation + "Success"] = self._success[operation]
            found[operation + "Fail"] = self._fail[operation]
        found["getsSuccess"] += self.gets_success
        found["setsSuccess"] += self.sets_success
        found["setsFail"] += self.sets_fail
        found["expireCount"] = self.expire_count
        found["watchers"] = self.watchers
        return found
