"""A client must be able to detect a response that was aborted after it began."""

from collections.abc import Callable

from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.http1.server import Http1ServerEngine
from petcd.transport.http2.frame_format import INTERNAL_ERROR
from petcd.transport.options import TransportLimits
lazy from tests.unit.transport.conftest import Service

HEAD = [(":method", "GET"), (":scheme", "http"), (":path", "/"), (":authority", "h")]


class Half:
    """A handler that sends half of a response."""

    def __init__(self) -> None:
        self.respond: HttpResponder | None = None
        self.closed: list[int] = []

    def __call__(self, request: HttpRequest, respond: HttpResponder) -> None:
        self.respond = respond
        respond.on_close = lambda: self.closed.append(1)
        respond.start(200, [])
        respond.write(b"half")

    def break_off(self) -> None:
        assert self.respond is not None
        self.respond.cut()


def test_over_http_1_the_connection_ends_inside_the_body() -> None:
    half, woken = Half(), []
    engine = Http1ServerEngine(half, TransportLimits(), "peer:1", lambda: b"DATE")
    engine.receive(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n", 1.0)
    assert engine.take_output().endswith(b"4\r\nhalf\r\n") and not engine.take_output()
    engine.on_output = lambda: woken.append(1)
    half.break_off()
    half.break_off()
    assert engine.closed and woken == [1] and half.closed == [1]
    assert engine.take_output() == b""  # no last chunk


def test_over_http_2_the_stream_is_reset(serve: Callable[..., Service]) -> None:
    half = Half()
    service = serve(http=half)
    answer = service.request(HEAD)
    half.break_off()
    half.break_off()
    service.exchange()
    assert answer.data == b"half" and answer.reset == INTERNAL_ERROR and not answer.ended
    assert half.closed == [1] and not service.engine.closed
