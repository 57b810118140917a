"""`--max-concurrent-streams` limits the JSON gateway's calls across HTTP/1.1 connections."""

from typing import Any

from petcd.api.json_gateway.call_limit import WAITING_MAX
from petcd.api.json_gateway.endpoints import JsonGateway
from petcd.transport.http1.server import Http1ServerEngine
from petcd.transport.options import TransportLimits
from petcd.transport.router import UNARY, Method, Router
from tests.integration.transport.test_listener import Loop

RANGE = b"POST /v3/kv/range HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\n{}"


class Site:
    def __init__(self) -> None:
        self.loop: Any = Loop()
        self.calls: list[Any] = []
        router = Router()
        router.add(Method(b"/etcdserverpb.KV/Range", UNARY, lambda c, _: self.calls.append(c)))
        self.gateway = JsonGateway(router, self.loop, 1 << 20, calls_max=2)

    def request(self) -> Http1ServerEngine:
        engine = Http1ServerEngine(
            lambda request, respond: self.gateway.handle(request, respond, []),
            TransportLimits(),
            "peer:1",
            lambda: b"now",
        )
        engine.receive(RANGE, 0.0)
        return engine


def test_requests_beyond_the_limit_wait_in_order_unless_their_client_has_gone() -> None:
    site = Site()
    _, second, gone, fourth, _ = [site.request() for _ in range(5)]
    site.loop.advance(0.1)
    assert len(site.calls) == 2
    gone.connection_lost()
    site.calls[0].reply(b"")
    site.loop.advance(0.1)
    assert len(site.calls) == 3
    second.connection_lost()
    site.calls[2].reply(b"")
    assert b"200 OK" in fourth.take_output()
    site.loop.advance(0.1)
    assert len(site.calls) == 4 and not site.loop.timers


def test_a_full_queue_and_a_shutdown_give_retryable_errors() -> None:
    site = Site()
    *_, waiting, rejected = [site.request() for _ in range(2 + WAITING_MAX + 1)]
    response = rejected.take_output()
    assert b" 429 " in response and b"--max-concurrent-streams" in response
    assert not waiting.take_output()
    site.gateway.close("stopping")
    assert b" 503 " in waiting.take_output()
