"""Large messages in both directions, checked against the windows that the h2 library tracks."""

from collections.abc import Callable
from random import Random

import pytest

from petcd.transport.grpc_status import UNAVAILABLE
from petcd.transport.http2 import connection
from petcd.transport.http2 import frame_format as f
from petcd.transport.limits import FRAME_BYTES_MAX, STREAM_WINDOW
lazy from tests.unit.transport.conftest import Service

RESERVE_BYTES = 300_000
SIZES = (10, 40_000, 65_530, 65_531, 70_000, 100_000, 131_066, 140_000, 250_000, 400_000)


def check_accounts(service: Service) -> None:
    """Both sides agree on every window, and the connection's totals are the sums of the streams."""
    engine = service.engine
    assert not engine.closed, engine.error
    receivers = {sid: s.receiver for sid, s in engine.streams.items() if s.receiver is not None}
    for sid, receiver in receivers.items():
        theirs = service.client.streams[int.from_bytes(sid, "big")].outbound_flow_control_window
        assert receiver.window == theirs >= 0
        assert receiver.reserved >= 0
    reserved = [receiver.reserved for receiver in receivers.values() if receiver.reserved]
    assert engine.reserve_used == sum(reserved)
    assert engine.reserve_used <= RESERVE_BYTES or len(reserved) == 1
    assert engine.kept_bytes == sum(receiver.kept for receiver in receivers.values())


def send_one_frame(service: Service, random: Random, sid: int, rest: bytes) -> bytes:
    """Send a frame of random size if the windows allow. Return the bytes that are still unsent."""
    room = min(service.client.local_flow_control_window(sid), FRAME_BYTES_MAX)
    padding = random.randrange(200) if room > 300 and random.random() < 0.1 else None
    room -= 0 if padding is None else padding + 1
    size = room if random.random() < 0.7 else random.randint(0, room)
    if size:
        service.client.send_data(sid, rest[:size], size >= len(rest), padding)
    return rest[size:]


@pytest.mark.parametrize("seed", range(30))
def test_interleaved_large_requests_all_arrive_within_the_windows(
    seed: int,
    service: Service,
    grpc_message: Callable[[bytes], bytes],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(connection, "RESERVE_BYTES", RESERVE_BYTES)
    random = Random(seed)
    expected: dict[int, list[bytes]] = {}
    for _ in range(20):
        name, count = random.choice((("Later", 1), ("Later", 1), ("Client", 3)))
        expected[service.open(name)] = [
            random.randbytes(1) * random.choice(SIZES) for _ in range(count)
        ]
    unsent = {sid: b"".join(map(grpc_message, bodies)) for sid, bodies in expected.items()}
    while unsent:
        service.exchange()
        check_accounts(service)
        assert any(map(service.client.local_flow_control_window, unsent)), "all streams are stuck"
        for sid in random.choices(list(unsent), k=random.randint(1, 30)):
            if sid not in unsent:
                continue
            unsent[sid] = send_one_frame(service, random, sid, unsent[sid])
            if not unsent[sid]:
                del unsent[sid]
            elif random.random() < 0.003:
                service.client.reset_stream(sid)
                del unsent[sid], expected[sid]
    service.exchange()
    for body in (body for bodies in expected.values() for body in bodies):
        service.bodies.remove(body)
    assert service.engine.reserve_used == service.engine.kept_bytes == 0


@pytest.mark.parametrize("name", ["Later", "Server"])
def test_a_message_can_be_sent_in_parts_as_the_client_reads(service: Service, name: str) -> None:
    answer = service.unary(name, b"x")
    call, parts = service.calls[0], [bytes([number]) * 50_000 for number in range(20)]
    whole = b"".join(parts)

    def send_more() -> None:
        while parts and not call.queued_bytes:
            call.send_part(parts.pop(0))
        if not parts:
            call.finish()

    call.on_drain = send_more
    call.begin_message(len(whole))
    send_more()
    assert call.queued_bytes < STREAM_WINDOW
    service.exchange()
    assert answer.messages == [whole] and answer.status == ("0", "")
    assert service.method(name).msg_sent == 1


def test_a_call_that_ends_in_the_middle_of_a_message_is_reset(service: Service) -> None:
    answer = service.unary("Later", b"x")
    call = service.calls[0]
    call.begin_message(1000)
    call.send_part(b"y" * 500)
    call.end(UNAVAILABLE, "stopping")
    service.exchange()
    assert answer.reset == f.INTERNAL_ERROR and not answer.trailers
    assert service.cancelled == [call] and not service.engine.streams
    assert sum(service.method("Later").handled) == 1


@pytest.mark.parametrize("is_finished", [False, True])
def test_abort_drops_the_unsent_response(service: Service, is_finished: bool) -> None:
    service.auto_window = False
    answer = service.unary("Later", b"x")
    call = service.calls[0]
    call.send(bytes(500_000))
    if is_finished:
        call.finish()
    service.exchange()
    service.engine.abort_response(call)
    service.engine.abort_response(call)
    service.exchange()
    assert answer.reset == f.INTERNAL_ERROR and call.has_ended
    assert call.queued_bytes == service.engine.queued_bytes == 0
    assert sum(service.method("Later").handled) == 1
    assert service.cancelled == ([] if is_finished else [call])
