"""The memory budget: how many bytes a member may hold for requests, responses and watch events.

The budget is split into three accounts with fixed shares, so that one kind of traffic cannot starve
another. Code that buffers bytes for a client reserves the bytes first and releases them afterwards.
If a reservation fails, that code waits, applies backpressure or rejects the request.

The budget follows the memory that the process has left: see `MemoryBudget.refresh`. This module
reads no clock and no file. `server.memory_limits` measures the process, and `api.large_reads`
queues reads for the `responses` account.
"""

from collections.abc import Callable
from typing import Final

MIB: Final = 1 << 20
# The default budget if memory is plentiful. More buffering would add latency, not throughput.
DEFAULT_BYTES: Final = 512 * MIB
# The budget never shrinks below this size, so that a member with little memory makes progress.
BUDGET_BYTES_MIN: Final = 4 * MIB
# The budget takes at most one part in this many of the free memory. The rest is for the copies that
# a request leaves in the Raft log and the database's write buffer, and for the growth of the index.
FREE_MEMORY_PARTS: Final = 4
# What a process without a known memory limit has left.
UNLIMITED_BYTES: Final = 1 << 60


class Overloaded(Exception):
    """A request was rejected before it had any effect. The client may retry the request later."""


class Account:
    """One share of the memory budget.

    Attributes:
        name: What the account's bytes hold, as a metric label.
        used_bytes: The bytes that are currently reserved.
        limit_bytes: The most bytes that `try_reserve` grants. 0 rejects every reservation.
        rejected_total: The number of requests that were rejected because the account was full.
    """

    __slots__ = ("limit_bytes", "name", "rejected_total", "used_bytes")

    def __init__(self, name: str) -> None:
        self.name = name
        self.used_bytes = 0
        self.limit_bytes = 0
        self.rejected_total = 0

    def try_reserve(self, size_bytes: int) -> bool:
        """Reserve bytes if they fit, and return whether they were reserved.

        An empty account accepts any size, so that an item larger than the account can be served.
        """
        used_bytes = self.used_bytes
        if used_bytes + size_bytes > self.limit_bytes and (used_bytes or not self.limit_bytes):
            return False
        self.used_bytes = used_bytes + size_bytes
        return True

    def charge(self, size_bytes: int) -> None:
        """Reserve bytes even if they do not fit, for work that must not be rejected."""
        self.used_bytes += size_bytes

    def release(self, size_bytes: int) -> None:
        """Return bytes that were reserved with `try_reserve` or `charge`."""
        self.used_bytes -= size_bytes
        assert self.used_bytes >= 0, (self.name, self.used_bytes, size_bytes)

    def rejection(self) -> Overloaded:
        """Count one rejected request, and return the error for its client."""
        self.rejected_total += 1
        if not self.limit_bytes:
            return Overloaded(
                "petcd: the member is almost out of memory; retry later, delete and compact keys, "
                "or raise the member's memory limit"
            )
        return Overloaded(
            f"petcd: the member's memory budget for {self.name} "
            f"({self.limit_bytes / MIB:.1f} MiB) is exhausted; retry later"
        )


def unlimited() -> int:
    """Return the free memory of a process that has no known memory limit."""
    return UNLIMITED_BYTES


class MemoryBudget:
    """The memory that one member may use for its clients.

    Attributes:
        requests: Requests that are being received, or that wait to be applied.
        responses: Large responses that are being built or sent.
        watches: Watch events that wait to be sent.
        measure_free_bytes: Measures how many more bytes the process can safely allocate. The
            result is negative if the process is about to reach its memory limit.
        free_bytes: The result of `measure_free_bytes` at the last `refresh`.
    """

    def __init__(
        self, bytes_max: int = DEFAULT_BYTES, measure_free_bytes: Callable[[], int] = unlimited
    ) -> None:
        """`bytes_max` is the size of the budget while the process has enough free memory."""
        self.requests = Account("requests")
        self.responses = Account("responses")
        self.watches = Account("watches")
        self.accounts = (self.requests, self.responses, self.watches)
        self.measure_free_bytes = measure_free_bytes
        self.free_bytes = 0
        self._bytes_max = bytes_max
        self.refresh()

    @property
    def is_short(self) -> bool:
        """Whether the process is so close to its memory limit that writes are rejected."""
        return self.free_bytes < 0

    def refresh(self) -> None:
        """Measure the free memory, and resize the accounts to fit. Call this periodically.

        While memory is short, the `requests` account rejects everything, because writes would use
        up the rest. The other accounts keep a minimum size, so that reads and watches continue.
        """
        self.free_bytes = self.measure_free_bytes()
        used_bytes = sum(account.used_bytes for account in self.accounts)
        affordable_bytes = (self.free_bytes + used_bytes) // FREE_MEMORY_PARTS
        eighth = max(min(self._bytes_max, affordable_bytes), BUDGET_BYTES_MIN) // 8
        self.requests.limit_bytes = 0 if self.is_short else 5 * eighth
        self.responses.limit_bytes = eighth
        self.watches.limit_bytes = 2 * eighth
