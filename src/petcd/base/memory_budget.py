"""The memory budget: how many bytes a member may hold for requests, responses and watch events.

The budget is split into accounts of fixed proportions, so that one kind of traffic cannot starve
another. Code that buffers bytes for a client charges them to the client's connection, the *holder*.
If the account does not admit the bytes, that code waits, applies backpressure or rejects the
request.

An account admits bytes that fit into the account, or into the holder's guaranteed share: half of
the account, divided by the number of holders. Slow holders therefore cannot keep others out. In
return, n holders can together exceed the account by a factor of at most about 1 + ln(n) / 2.

The budget follows the memory that the process has left: see `MemoryBudget.refresh`. This module
reads no clock and no file. `server.process.memory_limits` measures the process.
"""

from collections.abc import Callable
from typing import Final

from petcd.base.errors import Overloaded

MIB: Final = 1 << 20
# The default budget if memory is plentiful. More buffering would add latency, not throughput.
DEFAULT_BYTES: Final = 640 * MIB
# The budget never shrinks below this size, so that a member with little memory makes progress.
BUDGET_BYTES_MIN: Final = 4 * MIB
# The budget takes at most one part in this many of the free memory. The rest is for the copies that
# a request leaves in the Raft log and the database's write buffer, and for the growth of the index.
FREE_MEMORY_PARTS: Final = 4
# What a process without a known memory limit has left.
UNLIMITED_BYTES: Final = 1 << 60
# The bytes that a connection may always use for requests that free memory, such as deletes.
ESSENTIAL_BYTES_MAX: Final = MIB


def holder_of(caller: object) -> object:
    """Return what identifies the connection of a call, or None if the call has no connection."""
    return getattr(caller, "share", None)


class Account:
    """One part of the memory budget, and how much of that part each connection holds.

    Attributes:
        name: What the account's bytes hold, as a metric label.
        used_bytes: The bytes that are currently charged.
        limit_bytes: The size of the account. 0 admits nothing.
        is_needed: Whether work was rejected or had to wait since evictions were last chosen.
        rejected_total: The number of requests that were rejected because the account was full.
        evicted_total: The number of connections that were evicted to free this account.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.used_bytes = self.limit_bytes = 0
        self.is_needed = False
        self.rejected_total = self.evicted_total = 0
        self._held: dict[object, int] = {}

    @property
    def is_full(self) -> bool:
        """Whether holders are limited to their guaranteed shares."""
        return self.used_bytes >= self.limit_bytes

    def held_by(self, holder: object) -> int:
        """Return the bytes that `holder` holds."""
        return self._held.get(holder, 0)

    def share_of(self, holder: object) -> int:
        """Return the bytes that `holder` may hold however much the other holders have."""
        holders = len(self._held) + (0 if holder in self._held else 1)
        return self.limit_bytes // (2 * holders)

    def admits(self, holder: object, size_bytes: int) -> bool:
        """Whether `holder` may be charged `size_bytes` more."""
        if self.used_bytes + size_bytes <= self.limit_bytes:
            return True
        return self.held_by(holder) + size_bytes <= self.share_of(holder)

    def may_overdraw(self, charged_bytes: int) -> bool:
        """Whether an item of which `charged_bytes` are charged may grow although it does not fit.

        It may if the other items leave any room, so that an item of any size can be served.
        """
        return self.used_bytes - charged_bytes < self.limit_bytes

    def charge(self, holder: object, size_bytes: int) -> None:
        """Charge bytes to `holder`, even if they do not fit. A negative size releases bytes."""
        self.used_bytes += size_bytes
        self.attribute(holder, size_bytes)

    def attribute(self, holder: object, size_bytes: int) -> None:
        """Like `charge`, for bytes that several holders share and that are already charged once."""
        if size_bytes:
            held_bytes = self._held.get(holder, 0) + size_bytes
            assert held_bytes >= 0, (self.name, held_bytes, size_bytes)
            if held_bytes:
                self._held[holder] = held_bytes
            else:
                del self._held[holder]

    def rejection(self) -> Overloaded:
        """Count one rejected request, and return the error for its client."""
        self.rejected_total += 1
        self.is_needed = True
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
        responses: Large responses to reads that are being built or sent.
        write_responses: Large responses to applied writes, which must not wait for slow readers.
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
        self.write_responses = Account("write_responses")
        self.watches = Account("watches")
        self.accounts = [self.requests, self.responses, self.write_responses, self.watches]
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
        tenth = max(min(self._bytes_max, affordable_bytes), BUDGET_BYTES_MIN) // 10
        self.requests.limit_bytes = 0 if self.is_short else 5 * tenth
        self.responses.limit_bytes = self.watches.limit_bytes = 2 * tenth
        self.write_responses.limit_bytes = tenth

    def choose_evictions(self, stalled: list[object]) -> dict[object, str]:
        """Return which of the `stalled` holders to evict, each with the reason for its client.

        Holders are evicted only from an account that is needed, largest first, until half of the
        account is free. A holder is never evicted for using its guaranteed share.
        """
        chosen: dict[object, str] = {}
        for account in self.accounts:
            is_needed, account.is_needed = account.is_needed or self.is_short, False
            excess_bytes = account.used_bytes - account.limit_bytes // 2 if is_needed else 0
            for holder in sorted(stalled, key=account.held_by, reverse=True):
                held_bytes = account.held_by(holder)
                if excess_bytes <= 0 or held_bytes <= account.share_of(holder):
                    break
                excess_bytes -= held_bytes
                account.evicted_total += 1
                chosen[holder] = (
                    f"petcd: the client stalled while it held {held_bytes / MIB:.1f} MiB of the "
                    f"member's memory budget for {account.name}; reconnect and retry"
                )
        return chosen
