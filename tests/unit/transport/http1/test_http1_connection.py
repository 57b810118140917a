"""A client's HTTP/1.1 connection, on a transport that is made up."""

import asyncio

from petcd.transport.http1.connection import Connection
from petcd.transport.http1.response import ResponseHeaders


class FakeTransport(asyncio.Transport):
    """Knows whether it is read."""

    def __init__(self) -> None:
        super().__init__()
        self.is_read = True

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Discard the data."""

    def pause_reading(self) -> None:
        self.is_read = False

    def resume_reading(self) -> None:
        self.is_read = True


class FullSink:
    """Is full after one chunk."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.has_ended = False

    def head(self, head: ResponseHeaders) -> None:
        """Of no interest."""

    def body(self, data: bytes) -> None:
        self.connection.pause_reading()

    def end(self) -> None:
        self.has_ended = True

    def failed(self, error: Exception) -> None:
        raise error


def test_a_connection_that_is_kept_is_read_though_its_last_sink_was_full() -> None:
    """Otherwise neither the next response nor a close by the server would be noticed."""
    kept: list[Connection] = []
    transport = FakeTransport()
    connection = Connection(on_idle=kept.append, on_gone=lambda gone: None)
    connection.connection_made(transport)
    sink = FullSink(connection)
    connection.begin(b"GET / HTTP/1.1\r\n\r\n", sink)
    connection.data_received(b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nabc")
    assert not transport.is_read
    connection.data_received(b"def")
    assert sink.has_ended and kept == [connection] and transport.is_read
