"""Calls are ordinary traffic for the flood limits, however they are answered.

gRPC libraries send a few control frames with every call: grpcio sends WINDOW_UPDATE frames, and
grpc-go resets a stream that the server has ended first. `test_h2_abuse.py` has the real floods.
"""

from collections.abc import Callable

import pytest

from petcd.transport import grpc_status as status
from petcd.transport.hpack import encode_block
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.http2 import frame_format as f
from petcd.transport.limits import (
    IDLE_FRAMES_MAX,
    SPARE_FRAMES_MAX,
    UNSENT_CONTROL_BYTES_MAX,
    UNSENT_WRITES_MAX,
)
from petcd.transport.options import TransportLimits
lazy from tests.unit.transport.conftest import Pair, Service

NewService = Callable[..., "Service"]

MANY = IDLE_FRAMES_MAX + 100
PING = f.frame(f.PING, 0, f.CONNECTION, bytes(8))
WINDOW_UPDATE = f.window_update(f.CONNECTION, 1)
EMPTY_MESSAGE = bytes(5)


def block(path: str, *extra: tuple[bytes, bytes], kind: bytes = b"application/grpc") -> bytes:
    start = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", path.encode())]
    return encode_block([*start, (b"content-type", kind), *extra])


LATER, BIDI = block("/test.Echo/Later"), block("/test.Echo/Bidi")


def sid(call: int) -> bytes:
    return (2 * call + 1).to_bytes(4, "big")


def request(call: int, head: bytes, body: bytes = EMPTY_MESSAGE, is_last: bool = True) -> bytes:
    opening = f.frame(f.HEADERS, f.FLAG_END_HEADERS, sid(call), head)
    return opening + f.frame(f.DATA, f.FLAG_END_STREAM * is_last, sid(call), body)


def without_content(_: HttpRequest, respond: HttpResponder) -> None:
    respond.send(204, [], b"")


def send(service: Service, data: bytes) -> bytes:
    service.engine.receive(data, service.now)
    assert service.engine.error is None
    return service.engine.take_output()


ANSWERS_WITHOUT_DATA = {
    "a failed handler": (block("/test.Echo/Raises"), EMPTY_MESSAGE),
    "an unknown method": (block("/test.Echo/Unknown"), EMPTY_MESSAGE),
    "an expired deadline": (block("/test.Echo/Unary", (b"grpc-timeout", b"0n")), EMPTY_MESSAGE),
    "an unknown encoding": (block("/test.Echo/Unary", (b"grpc-encoding", b"x")), EMPTY_MESSAGE),
    "an oversized request": (block("/test.Echo/Unary"), b"\0\x7f\xff\xff\xff"),
    "a stream without messages": (BIDI, b""),
    "an HTTP response without a body": (block("/x", kind=b"text/plain"), b""),
}


@pytest.mark.parametrize("what", ANSWERS_WITHOUT_DATA)
@pytest.mark.parametrize(
    ("frames", "calls"), [(PING, 10), (WINDOW_UPDATE * 100, MANY // 100)], ids=["ping", "window"]
)
def test_control_frames_after_each_answer_are_no_flood(
    new_service: NewService, what: str, frames: bytes, calls: int
) -> None:
    service = new_service(http=without_content).start()
    for call in range(calls):
        assert send(service, request(call, *ANSWERS_WITHOUT_DATA[what]))
        assert not service.engine.streams
        send(service, frames)


def test_control_frames_after_each_refused_stream_are_no_flood(new_service: NewService) -> None:
    service = new_service(TransportLimits(hard_concurrent_streams=1)).start()
    send(service, request(0, LATER))
    for call in range(1, MANY // 100 + 1):
        assert send(service, request(call, LATER)) == f.rst_stream(sid(call), f.REFUSED_STREAM)
        send(service, PING + WINDOW_UPDATE * 100)


def test_a_ping_may_follow_the_error_of_a_call_that_was_opened_earlier(service: Service) -> None:
    send(service, b"".join(request(call, LATER) for call in range(10)))
    for call in service.calls:
        call.fail(status.NOT_FOUND, "requested lease not found")
        send(service, PING)


def test_calls_without_an_answer_excuse_no_pings(service: Service) -> None:
    for call in range(4):
        service.engine.receive(request(call, LATER) + PING, service.now)
    assert service.engine.error is not None and service.engine.error.reason == "too_many_pings"


def test_the_control_frames_of_many_concurrent_calls_may_arrive_together(service: Service) -> None:
    calls = range(MANY)
    send(service, b"".join(request(call, BIDI, b"", is_last=False) for call in calls))
    send(service, b"".join(f.window_update(sid(call), 5) for call in calls))
    for call in service.calls:
        call.finish(status.UNAVAILABLE, "no leader")
    service.engine.take_output()
    send(service, b"".join(f.rst_stream(sid(call), f.CANCEL) + WINDOW_UPDATE for call in calls))


def test_earlier_calls_excuse_only_a_bounded_flood(service: Service) -> None:
    for _ in range(2 * SPARE_FRAMES_MAX):
        service.engine.note_traffic()
    service.engine.receive(WINDOW_UPDATE * (SPARE_FRAMES_MAX + MANY), service.now)
    assert service.engine.error is not None
    assert service.engine.error.reason == "too many control frames"


def test_unread_rejections_pause_the_input_instead_of_closing(service: Service) -> None:
    unknown = block("/test.Echo/" + "x" * 1000)
    service.engine.pause_writing()
    for call in range(UNSENT_WRITES_MAX):
        service.engine.receive(request(call, unknown), service.now)
        if not service.engine.wants_input:
            break
    service.engine.resume_writing()
    assert len(service.engine.take_output()) < 2 * UNSENT_CONTROL_BYTES_MAX
    service.engine.pause_writing()
    assert service.engine.wants_input and not service.engine.closed


def test_the_client_accepts_a_reset_after_each_of_many_rejections(pair: Pair) -> None:
    calls = [pair.client.unary(b"/test.Echo/Unknown", b"") for _ in range(MANY)]
    pair.exchange()
    assert not pair.client.closed and {call.status for call in calls} == {status.UNIMPLEMENTED}
