"""Adapts an HTTP request to the call interface that streaming gRPC handlers expect.

That interface is defined in `petcd.transport.http2.call`. This module holds the part of the adapter
that does not depend on the response format.
"""

from asyncio import AbstractEventLoop
from collections.abc import Callable
from typing import Any

from petcd.api.json_gateway.calls import GatewayCall
from petcd.transport.grpc_status import OK
from petcd.transport.hpack import Field
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.router import Method


class StreamCall(GatewayCall):
    """Base class of streaming calls. Subclasses implement the response format."""

    __slots__ = (
        "_is_over",
        "_left_bytes",
        "_message_bytes",
        "_respond",
        "on_end",
        "on_half_close",
        "on_message",
        "read_paused",
        "trailers",
    )

    def __init__(
        self, request: HttpRequest, respond: HttpResponder, method: Method, loop: AbstractEventLoop
    ) -> None:
        super().__init__(request, method, loop, respond)
        self._respond = respond
        self._is_over = False
        self._message_bytes = self._left_bytes = 0
        """The size of the message that is being sent in parts, and the bytes still to come."""
        self.on_message: Callable[[bytes], Any] | None = None
        self.on_half_close: Callable[[], Any] | None = None
        self.on_end: Callable[[StreamCall], None] | None = None
        """Tells the gateway that the call has finished or was cancelled."""
        self.read_paused = False
        self.trailers: list[Field] | None = None
        respond.on_close = self.cancel

    def pause_reading(self) -> None:
        """Stop delivering request messages to the handler."""
        self.read_paused = True

    def resume_reading(self) -> None:
        """Resume delivering request messages to the handler."""
        self.read_paused = False

    @property
    def has_ended(self) -> bool:
        """Whether the call has finished or was cancelled."""
        return self._is_over or self.cancelled

    @property
    def queued_bytes(self) -> int:
        """The number of response bytes that are waiting to be sent."""
        return self._respond.queued_bytes

    @property
    def on_drain(self) -> Callable[[], None] | None:
        """The callback to run when the queued bytes have been sent."""
        return self._respond.on_drain

    @on_drain.setter
    def on_drain(self, callback: Callable[[], None] | None) -> None:
        self._respond.on_drain = callback

    def begin(self, metadata: list[Field]) -> None:
        """Ignore the initial response metadata, which the gateway does not forward."""

    def send(self, body: bytes) -> None:
        """Send one encoded response message."""
        self.send_many([body])

    def send_many(self, bodies: list[bytes]) -> None:
        """Send several encoded response messages, unless the call has ended."""
        if not self.has_ended:
            self.count_sent(len(bodies), sum([len(body) for body in bodies]))
            self._write(bodies)

    def begin_message(self, size: int) -> None:
        """Start a watch response of `size` bytes, whose content follows in `send_part` calls."""
        self.count_sent(1, size)
        self._message_bytes = self._left_bytes = size

    def send_part(self, data: bytes) -> None:
        """Send a part of the response that `begin_message` started.

        The first part holds all fields except the events. Each later part holds whole events.
        """
        is_first = self._left_bytes == self._message_bytes
        self._left_bytes -= len(data)
        if not self.has_ended:
            self._write_part(data, is_first, self._left_bytes == 0)

    def finish(self, code: int = OK, message: str = "") -> None:
        """Close the stream with a gRPC status code and message."""
        if not self.has_ended:
            self._is_over = True
            self.conclude(code, message)
            if self._left_bytes:
                self._respond.cut()
            else:
                self._close(code, message)

    def conclude(self, code: int, message: str = "") -> None:
        super().conclude(code, message)
        self.on_message = None
        self.on_half_close = None
        if self.on_end is not None:
            self.on_end(self)
            self.on_end = None

    def _write(self, bodies: list[bytes]) -> None:
        """Write encoded response messages in the format of the subclass."""
        raise NotImplementedError

    def _write_part(self, data: bytes, is_first: bool, is_last: bool) -> None:
        """Write a part of a watch response in the format of the subclass."""
        raise NotImplementedError

    def _close(self, code: int, text: str) -> None:
        """End the response with this gRPC status."""
        raise NotImplementedError
