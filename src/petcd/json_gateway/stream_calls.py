"""What a gRPC method that streams sees of an HTTP request, however its answers are written
(`petcd.transport.http2.call`)."""

from __future__ import annotations

from asyncio import AbstractEventLoop
from collections.abc import Callable
from typing import Any

from petcd.json_gateway.calls import Asked
from petcd.transport.grpc_status import OK
from petcd.transport.hpack import Field
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.router import Method


class StreamCall(Asked):
    """A call that goes on. Those that are made of it write the answers."""

    __slots__ = (
        "_is_over",
        "_respond",
        "on_half_close",
        "on_message",
        "read_paused",
        "trailers",
    )

    def __init__(
        self, request: HttpRequest, respond: HttpResponder, method: Method, loop: AbstractEventLoop
    ) -> None:
        super().__init__(request, method, loop)
        self._respond = respond
        self._is_over = False
        self.on_message: Callable[[bytes], Any] | None = None
        self.on_half_close: Callable[[], Any] | None = None
        self.read_paused = False
        self.trailers: list[Field] | None = None
        respond.on_close = self.cancel

    def pause_reading(self) -> None:
        """See `MessageStream`."""
        self.read_paused = True

    def resume_reading(self) -> None:
        """See `MessageStream`."""
        self.read_paused = False

    @property
    def has_ended(self) -> bool:
        """Whether nothing more can be answered."""
        return self._is_over or self.cancelled

    @property
    def queued_bytes(self) -> int:
        """Bytes that the client has not taken."""
        return self._respond.queued_bytes

    @property
    def on_drain(self) -> Callable[[], None] | None:
        """Called when the client has taken what was queued."""
        return self._respond.on_drain

    @on_drain.setter
    def on_drain(self, callback: Callable[[], None] | None) -> None:
        self._respond.on_drain = callback

    def begin(self, metadata: list[Field]) -> None:
        """See `Call`. There is no place for metadata here."""

    def send(self, body: bytes) -> None:
        """See `Call`."""
        self.send_many([body])

    def send_many(self, bodies: list[bytes]) -> None:
        """See `Call`."""
        if not self.has_ended:
            self.method.msg_sent += len(bodies)
            self._write(bodies)

    def finish(self, code: int = OK, message: str = "") -> None:
        """See `Call`."""
        if not self.has_ended:
            self._is_over = True
            self.count(code)
            self._close(code, message)

    def end(self, code: int, message: str) -> None:
        """See `Call`."""
        self.finish(code, message)
        self.cancel()

    def _write(self, bodies: list[bytes]) -> None:
        """Some messages of the answer."""
        raise NotImplementedError

    def _close(self, code: int, text: str) -> None:
        """That was all, with this status."""
        raise NotImplementedError
