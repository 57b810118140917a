"""petcd or the real etcd as a test sees it: a process, and calls that keep status and response.

The client is grpcio, which knows nothing of ours; messages are petcd.wire's.
"""

import asyncio
import contextlib
import queue
from collections.abc import Callable, Iterator
from typing import NamedTuple

import grpc

from petcd.wire.codec import Message
from testkit.servers import Server
from tests.support.comparison.etcd_versions import accepted_flags
from tests.support.members.aged_server import start_aged

CALL_TIMEOUT_S = 20


class Answer[M: Message](NamedTuple):
    """What came of a call: gRPC's code and text, and the message when the code is 0."""

    code: int
    text: str
    message: M | None


def _metadata(token: str) -> list[tuple[str, str]] | None:
    return [("token", token)] if token else None


def _answer[M: Message](receive: Callable[[], bytes], response: type[M]) -> Answer[M]:
    try:
        return Answer(0, "", response.decode(receive()))
    except grpc.RpcError as error:
        return Answer(error.code().value[0], error.details() or "", None)


class Peer:
    """A running server and a channel to it."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.kind = server.kind
        self.channel = self._channel()

    def _channel(self) -> grpc.Channel:
        options = [
            ("grpc.max_receive_message_length", -1),
            ("grpc.enable_http_proxy", 0),
            ("grpc.use_local_subchannel_pool", 1),  # a restarted server gets a new connection
        ]
        return grpc.insecure_channel(f"127.0.0.1:{self.server.port}", options)

    def begin[M: Message](
        self, path: str, request: Message, response: type[M], token: str = ""
    ) -> Callable[[], Answer[M]]:
        """Sends a call; what is returned waits for the response."""
        call = self.channel.unary_unary(path)
        future = call.future(request.encode(), CALL_TIMEOUT_S, _metadata(token))
        return lambda: _answer(future.result, response)

    def call[M: Message](
        self, path: str, request: Message, response: type[M], token: str = ""
    ) -> Answer[M]:
        """Makes a blocking call. It is cheaper than `begin`, for which grpcio starts a thread."""
        call = self.channel.unary_unary(path)
        return _answer(lambda: call(request.encode(), CALL_TIMEOUT_S, _metadata(token)), response)

    def stream[M: Message](
        self, path: str, response: type[M], token: str = "", timeout_s: float | None = None
    ) -> Stream[M]:
        return Stream(self.channel, path, response, timeout=timeout_s, metadata=_metadata(token))

    def restart(self) -> None:
        self.channel.close()
        self.server.stop()
        asyncio.run(self.server.start())
        self.channel = self._channel()

    def close(self) -> None:
        self.channel.close()
        self.server.close()


class Stream[M: Message]:
    """A call with messages both ways."""

    def __init__(
        self, channel: grpc.Channel, path: str, response: type[M], **options: object
    ) -> None:
        self.outgoing: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self.response = response
        self.call = channel.stream_stream(path)(iter(self.outgoing.get, None), **options)

    def send(self, request: Message) -> None:
        self.outgoing.put(request.encode())

    def half_close(self) -> None:
        self.outgoing.put(None)

    def __iter__(self) -> Iterator[M]:
        """Messages until the stream ends; how it ended is `Stream.ended`."""
        with contextlib.suppress(grpc.RpcError):
            for data in self.call:
                yield self.response.decode(data)

    def ended(self) -> tuple[int, str]:
        return self.call.code().value[0], self.call.details() or ""

    def cancel(self) -> None:
        self.outgoing.put(None)
        self.call.cancel()


def start(kind: str, *flags: str, is_aged: bool = False) -> Peer:
    """A new server of this kind; the caller closes it."""
    server = Server(kind, *accepted_flags(kind, *flags))
    try:
        asyncio.run(start_aged(server) if is_aged else server.start())
    except BaseException:
        server.close()
        raise
    return Peer(server)
