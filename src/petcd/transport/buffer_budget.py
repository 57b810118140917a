"""Applies the memory budget to the buffers of a listener's connections.

Received bytes count toward the budget's `requests` account until a handler has them.

    requests account   effect
    over half full     an HTTP/2 connection gets flow-control credit for one long message at a time
    full               a request that is still arriving is rejected, unless it is small

Unsent responses are never rejected. If their total exceeds the size of the `responses` account, a
connection with more than `OUTPUT_CHUNK_BYTES` unsent starts no further request until its client
reads. The code that builds large responses and watch events reserves their memory itself.
"""

from __future__ import annotations

from petcd.memory_budget import MemoryBudget
from petcd.transport.limits import OUTPUT_CHUNK_BYTES, SMALL_REQUEST_BYTES


class BufferBudget:
    """The buffered input and output of one listener. `unsent_bytes` is the total of the unsent
    unary responses, which the connections keep up to date."""

    __slots__ = ("_requests", "_responses", "unsent_bytes")

    def __init__(self, memory: MemoryBudget) -> None:
        self._requests = memory.requests
        self._responses = memory.responses
        self.unsent_bytes = 0

    def add_input(self, change_bytes: int) -> None:
        """Record that the buffered input has grown, or shrunk if `change_bytes` is negative."""
        if change_bytes > 0:
            self._requests.charge(change_bytes)
        else:
            self._requests.release(-change_bytes)

    @property
    def is_input_tight(self) -> bool:
        """Whether connections should withhold flow-control credit where they can."""
        return 2 * self._requests.used_bytes > self._requests.limit_bytes

    def rejection(self, request_bytes: int) -> str:
        """Return the error message for a request of which `request_bytes` are buffered, or an empty
        string if the request may continue. A request that is alone in the account may continue."""
        used_bytes, limit_bytes = self._requests.used_bytes, self._requests.limit_bytes
        if request_bytes <= SMALL_REQUEST_BYTES or used_bytes <= limit_bytes:
            return ""
        if limit_bytes and used_bytes == request_bytes:
            return ""
        return str(self._requests.rejection())

    def delays_requests(self, unsent_bytes: int) -> bool:
        """Whether a connection with this much unsent output must delay its new requests."""
        return unsent_bytes > OUTPUT_CHUNK_BYTES and self.unsent_bytes > self._responses.limit_bytes
