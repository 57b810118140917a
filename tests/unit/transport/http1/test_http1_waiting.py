"""The HTTP/1.1 engine while a client waits, or lets us wait."""

from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.http1.server import Http1ServerEngine
from petcd.transport.limits import HTTP_OUTPUT_PER_ITERATION
from petcd.transport.options import TransportLimits

GET = b"GET / HTTP/1.1\r\nHost: h\r\n\r\n"
LIMITS = TransportLimits()


def test_queued_requests_do_not_time_out() -> None:
    served = []

    def handle(request: HttpRequest, respond: HttpResponder) -> None:
        served.append(request)
        respond.send(200, [], bytes(HTTP_OUTPUT_PER_ITERATION))

    engine = Http1ServerEngine(handle, LIMITS, "peer:1", lambda: b"DATE")
    engine.receive(GET * 2, 100.0)
    engine.take_output()
    engine.pause_writing()  # until the client has read the first response
    late = 100.0 + 2 * LIMITS.header_timeout_s
    engine.tick(late)
    engine.resume_writing()
    engine.take_output()  # asks for a turn, and the sweep comes before it
    engine.tick(late)
    engine.take_output()
    assert len(served) == 2 and not engine.closed


def test_a_half_closed_client_gets_all_of_a_large_response() -> None:
    def handle(request: HttpRequest, respond: HttpResponder) -> None:
        respond.start(200, [])
        respond.write(b"x")
        respond.on_drain = respond.end  # like a handler that streams a listing

    engine = Http1ServerEngine(handle, LIMITS, "peer:1", lambda: b"DATE")
    engine.receive(GET, 100.0)
    assert engine.half_close()
    engine.take_output()
    assert engine.take_output() == b"0\r\n\r\n" and engine.closed
