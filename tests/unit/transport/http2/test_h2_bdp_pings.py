"""The server delays its acknowledgement of the PING that Go clients send after each response."""

import h2.events

from petcd.transport.http2.frame_format import BDP_PING
from petcd.transport.http2.server import BDP_SAMPLE_BYTES


def acknowledged(service) -> list[bytes]:
    service.exchange()
    return [e.ping_data for e in service.events if isinstance(e, h2.events.PingAckReceived)]


def test_other_pings_are_acknowledged_immediately(service) -> None:
    service.client.ping(BDP_PING)
    service.client.ping(bytes(8))
    assert acknowledged(service) == [bytes(8)]


def test_the_acknowledgement_follows_enough_short_responses(service) -> None:
    service.client.ping(BDP_PING)
    for _ in range(3):
        service.unary("Unary", bytes(BDP_SAMPLE_BYTES // 4))
    assert not acknowledged(service)
    service.unary("Unary", bytes(BDP_SAMPLE_BYTES // 4))
    assert acknowledged(service) == [BDP_PING]


def test_an_idle_connection_gets_the_acknowledgement_at_the_next_tick(service) -> None:
    service.client.ping(BDP_PING)
    assert not acknowledged(service)
    woken = []
    service.engine.on_output = lambda: woken.append(True)
    service.engine.tick(service.now)
    assert woken and acknowledged(service) == [BDP_PING]


def test_there_is_no_delay_while_a_response_waits_for_flow_control(service) -> None:
    service.auto_window = False
    service.unary("Later", b"")
    service.calls[0].reply(bytes(200_000))
    service.exchange()
    service.client.ping(BDP_PING)
    assert acknowledged(service) == [BDP_PING]
