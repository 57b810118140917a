"""A channel that enforces `--max-request-bytes` and `--max-recv-bytes`, with grpc-go's errors."""

from typing import Any, cast

from petcd.client.blocking.channel import Channel
from petcd.client.blocking.connection import Stream
from petcd.client.errors import ResourceExhausted, error_of


def _check(message: bytes, bytes_max: int, problem: str) -> None:
    if 0 < bytes_max < len(message):
        text = f"{problem} message larger than max ({len(message)} vs. {bytes_max})"
        raise error_of(ResourceExhausted.code, text)


class LimitedChannel(Channel):
    """Rejects request and response messages above a size. A limit of 0 disables the check."""

    request_bytes_max = 0
    response_bytes_max = 0

    def check_request(self, message: bytes) -> None:
        """Raise ResourceExhausted if `message` is too large to send."""
        _check(message, self.request_bytes_max, "trying to send")

    def check_response(self, message: bytes) -> None:
        """Raise ResourceExhausted if `message` is too large to accept."""
        _check(message, self.response_bytes_max, "grpc: received")

    def unary(self, path: bytes, request: bytes, *args: Any, **options: Any) -> bytes:
        """Like `Channel.unary`, with both limits."""
        self.check_request(request)
        response = super().unary(path, request, *args, **options)
        self.check_response(response)
        return response

    def stream(self, *args: Any, **options: Any) -> Stream:
        """Like `Channel.stream`, with both limits for each message."""
        return cast(Stream, _LimitedStream(super().stream(*args, **options), self))


class _LimitedStream:
    """Wraps a `Stream`, which is compiled with mypyc and therefore cannot be subclassed."""

    def __init__(self, stream: Stream, channel: LimitedChannel) -> None:
        self._stream = stream
        self._channel = channel

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def send(self, message: bytes, last: bool = False) -> None:
        self._channel.check_request(message)
        self._stream.send(message, last)

    def receive(self, timeout_s: float | None = None) -> bytes | None:
        return self._checked(self._stream.receive(timeout_s))

    def take(self) -> bytes | None:
        return self._checked(self._stream.take())

    def _checked(self, message: bytes | None) -> bytes | None:
        if message is not None:
            self._channel.check_response(message)
        return message
