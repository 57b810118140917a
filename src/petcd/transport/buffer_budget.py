"""Applies the memory budget to the buffers of a listener's connections.

Received bytes are charged to their connection in the `requests` account until a handler has them.

    the account admits                     effect
    less than twice the connection's use   the connection sends one long HTTP/2 message at a time
    nothing more for the connection        a request that is still arriving is rejected

Unsent responses are never rejected. If their total exceeds the size of the `responses` account, a
connection that exceeds its share starts no further request until its client reads. The code that
builds large responses and watch events reserves their memory itself.

A connection is evicted only if its client has stalled (see `Progress`) while the connection holds
memory that others need (see `MemoryBudget.choose_evictions`).
"""

from typing import Final

from petcd.base.memory_budget import ESSENTIAL_BYTES_MAX, Account, MemoryBudget
from petcd.transport.limits import OUTPUT_CHUNK_BYTES, SMALL_REQUEST_BYTES

PROGRESS_BYTES: Final = 1024
"""Transferring this many bytes counts as progress. Keepalive pings alone transfer fewer."""
STALL_CHECKS: Final = 20
"""A client has stalled after this many checks without progress. Checks are a second apart. They are
counted instead of timed, so that a member that was itself suspended does not blame its clients."""


class Progress:
    """Detects that a client has stopped in the middle of a transfer."""

    __slots__ = ("_idle_checks", "_transferred_bytes")

    def __init__(self) -> None:
        self._transferred_bytes = self._idle_checks = 0

    def check(self, transferred_bytes: int | None) -> None:
        """Record the client's running total, or None if the server does not wait for the client."""
        if transferred_bytes is None:
            self._idle_checks = 0
        elif abs(transferred_bytes - self._transferred_bytes) >= PROGRESS_BYTES:
            self._transferred_bytes, self._idle_checks = transferred_bytes, 0
        else:
            self._idle_checks += 1

    @property
    def is_stalled(self) -> bool:
        """Whether the client has made no progress for `STALL_CHECKS` checks."""
        return self._idle_checks >= STALL_CHECKS


class BufferBudget:
    """The buffered input and output of one listener, which the connections keep up to date.

    `unsent` counts unary responses of all sizes. The large responses among them are also charged to
    the memory budget, so `unsent` is not one of the budget's accounts.
    """

    __slots__ = ("memory", "requests", "unsent")

    def __init__(self, memory: MemoryBudget) -> None:
        self.memory = memory
        self.requests = memory.requests
        self.unsent = Account("unsent responses")

    def is_input_tight(self, holder: object, credit_bytes: int) -> bool:
        """Whether a connection should grant less than this total of flow-control credit."""
        return not self.requests.admits(holder, self.requests.held_by(holder) + 2 * credit_bytes)

    def rejection(self, holder: object, request_bytes: int) -> str:
        """Return the error message for a request of which `request_bytes` are already charged, or
        an empty string if the request may continue."""
        requests = self.requests
        if request_bytes <= SMALL_REQUEST_BYTES and requests.held_by(holder) < ESSENTIAL_BYTES_MAX:
            return ""
        if requests.admits(holder, 0) or requests.may_overdraw(request_bytes):
            return ""
        return str(requests.rejection())

    def delays_requests(self, holder: object, unsent_bytes: int) -> bool:
        """Whether a connection with this much unsent output must delay its new requests."""
        unsent = self.unsent
        unsent.limit_bytes = self.memory.responses.limit_bytes
        return unsent.is_full and unsent_bytes > max(unsent.share_of(holder), OUTPUT_CHUNK_BYTES)
