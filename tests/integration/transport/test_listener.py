"""The listener on a fake loop and fake sockets: protocol detection, writing and timeouts."""

import asyncio
import socket
import sys
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from petcd.base.scheduler import Scheduler
from petcd.transport import delivery
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.http1.server import Http1ServerEngine
from petcd.transport.http2 import frame_format as f
from petcd.transport.http2.call import Call
from petcd.transport.http2.client import Http2ClientEngine
from petcd.transport.http2.server import Http2ServerEngine
from petcd.transport.listener import Listener
from petcd.transport.options import TransportLimits
from petcd.transport.router import UNARY, Method, Router
from petcd.transport.server_connection import DEADLINE_GRACE_S


class Timer:
    def __init__(self, at: float, callback: Callable[[], None]) -> None:
        self.at = at
        self.callback = callback
        self.cancelled = False

    def cancel(self) -> None:
        self.cancelled = True


class Loop:
    """A loop whose time and callbacks the test advances manually."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.soon: list[Callable[[], None]] = []
        self.timers: list[Timer] = []
        self.reports: list[dict[str, Any]] = []

    def time(self) -> float:
        return self.now

    def call_soon(self, callback: Callable[[], None]) -> None:
        self.soon.append(callback)

    def call_at(self, at: float, callback: Callable[[], None]) -> Timer:
        timer = Timer(at, callback)
        self.timers.append(timer)
        return timer

    def call_later(self, delay: float, callback: Callable[[], Any]) -> Timer:
        return self.call_at(self.now + delay, callback)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        self.reports.append(context)

    def run_soon(self) -> None:
        soon, self.soon = self.soon, []
        for callback in soon:
            callback()

    def advance(self, seconds: float) -> None:
        until = self.now + seconds
        while True:
            due = [t for t in self.timers if not t.cancelled and t.at <= until]
            if not due:
                break
            timer = min(due, key=lambda t: t.at)
            self.timers.remove(timer)
            self.now = max(self.now, timer.at)
            timer.callback()
            self.run_soon()
        self.now = until


class Socket:
    """The transport that a protocol writes to."""

    def __init__(self, protocol: Any, alpn: str | None = None) -> None:
        self.protocol = protocol
        self.alpn = alpn
        self.writes: list[bytes] = []
        self.closed = self.aborted = self.eof = False
        self.reading = True
        self.room = 1 << 30
        self.unsent = 0

    def set_write_buffer_limits(self, high: int) -> None:
        self.high = high

    def get_extra_info(self, name: str) -> Any:
        if name == "ssl_object" and self.alpn is not None:
            return self
        return ("10.0.0.1", 5) if name == "peername" else None

    def selected_alpn_protocol(self) -> str | None:
        return self.alpn

    def common_name(self) -> str:
        return ""

    def write(self, data: bytes) -> None:
        assert not self.closed
        self.writes.append(data)
        self.room -= len(data)
        if self.room < 0:
            self.protocol.pause_writing()

    def get_write_buffer_size(self) -> int:
        return self.unsent

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        self.eof = True

    def pause_reading(self) -> None:
        self.reading = False

    def resume_reading(self) -> None:
        self.reading = True

    def close(self) -> None:
        self.closed = True

    def abort(self) -> None:
        self.aborted = True
        self.protocol.connection_lost(None)


class Shop:
    """A listener on a fake loop. Calls to `Later` and HTTP requests stay pending."""

    def __init__(self, limits: TransportLimits | None = None) -> None:
        self.loop = Loop()
        self.calls: list[Call] = []
        self.http: list[tuple[HttpRequest, HttpResponder]] = []
        router = Router()
        router.add(Method(b"/t.T/Now", UNARY, lambda call, body: call.reply(body)))
        router.add(Method(b"/t.T/Later", UNARY, lambda call, body: self.calls.append(call)))
        router.add(Method(b"/t.T/Raises", UNARY, self._raise))
        self.listener = asyncio.run(self._make(router, limits))
        self.listener.loop = self.loop  # type: ignore[assignment]

    async def _make(self, router: Router, limits: TransportLimits | None) -> Listener:
        scheduler = Scheduler(self.loop, self.loop.time)
        return Listener(router, lambda q, r: self.http.append((q, r)), limits, scheduler=scheduler)

    def _raise(self, call: Call, body: bytes) -> None:
        raise RuntimeError("broken")

    def connect(self, alpn: str | None = None) -> Any:
        protocol: Any = self.listener.protocol_factory()
        socket = Socket(protocol, alpn)
        protocol.connection_made(socket)
        return protocol

    def client(self) -> tuple[Any, Http2ClientEngine]:
        """A connection that has greeted, and the client's engine."""
        protocol = self.connect()
        client = Http2ClientEngine(authority=b"h")
        self.exchange(protocol, client)
        return protocol, client

    def exchange(self, protocol: Any, client: Http2ClientEngine) -> None:
        data = client.take_output()
        while data or protocol.transport.writes:
            if data:
                protocol.data_received(data)
            for written in protocol.transport.writes:
                client.receive(written, self.loop.now)
            protocol.transport.writes.clear()
            data = client.take_output()

    def sweep(self, seconds: float) -> None:
        """A second at a time, as the listener's own timer does."""
        for _ in range(int(seconds)):
            self.loop.now += 1
            for connection in list(self.listener.connections):
                connection.sweep(self.loop.now)


@pytest.fixture
def shop() -> Iterator[Shop]:
    yield Shop()


@pytest.mark.parametrize("pieces", [1, 2, 3, 4, 100])
def test_http_2_is_detected_by_its_first_bytes(shop: Shop, pieces: int) -> None:
    protocol = shop.connect()
    data = f.PREFACE + f.settings_frame([])
    for pos in range(0, len(data), pieces):
        protocol.data_received(data[pos : pos + pieces])
    assert isinstance(protocol.engine, Http2ServerEngine) and not protocol.engine.closed
    assert protocol.engine.peer == "10.0.0.1:5"


@pytest.mark.parametrize("pieces", [1, 2, 3, 100])
@pytest.mark.parametrize("method", [b"GET", b"PUT", b"POST", b"PATCH", b"PROPFIND"])
def test_everything_else_is_http_1(shop: Shop, method: bytes, pieces: int) -> None:
    protocol = shop.connect()
    data = method + b" / HTTP/1.1\r\nHost: h\r\n\r\n"
    for pos in range(0, len(data), pieces):
        protocol.data_received(data[pos : pos + pieces])
    assert isinstance(protocol.engine, Http1ServerEngine)
    assert shop.http[0][0].method == method.decode()


def test_alpn_decides_before_the_first_byte(shop: Shop) -> None:
    assert isinstance(shop.connect("h2").engine, Http2ServerEngine)
    protocol = shop.connect("http/1.1")
    protocol.data_received(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
    assert isinstance(protocol.engine, Http1ServerEngine)


def test_all_responses_of_one_loop_iteration_share_one_write(shop: Shop) -> None:
    protocol, client = shop.client()
    for number in range(20):
        client.unary(b"/t.T/Now", b"%d" % number)
    protocol.data_received(client.take_output())
    assert len(protocol.transport.writes) == 1


def test_deferred_responses_share_one_write_per_connection(shop: Shop) -> None:
    pairs = [shop.client() for _ in range(3)]
    for protocol, client in pairs:
        for _ in range(5):
            client.unary(b"/t.T/Later", b"x")
        shop.exchange(protocol, client)
    for call in shop.calls:
        call.reply(b"done")
    assert len(shop.loop.soon) == 1
    assert not any(protocol.transport.writes for protocol, _ in pairs)
    shop.loop.run_soon()
    assert [len(protocol.transport.writes) for protocol, _ in pairs] == [1, 1, 1]


def test_an_explicit_flush_writes_immediately(shop: Shop) -> None:
    protocol, client = shop.client()
    client.unary(b"/t.T/Later", b"x")
    shop.exchange(protocol, client)
    shop.calls[0].reply(b"done")
    shop.listener.flush()
    assert len(protocol.transport.writes) == 1
    shop.loop.run_soon()
    assert len(protocol.transport.writes) == 1


def test_a_large_response_pauses_on_a_full_socket_and_resumes(shop: Shop) -> None:
    protocol, client = shop.client()
    call = client.unary(b"/t.T/Later", b"x")
    shop.exchange(protocol, client)
    client.out.append(f.window_update(f.CONNECTION, 1 << 30))
    client.out.append(f.window_update(call.sid, 1 << 30))
    shop.exchange(protocol, client)
    protocol.transport.room = 300_000
    shop.calls[0].reply(b"x" * 5_000_000)
    shop.loop.run_soon()
    written = sum(map(len, protocol.transport.writes))
    assert 300_000 < written < 1_000_000 and shop.calls[0].queued_bytes > 4_000_000
    protocol.transport.room = 1 << 30
    protocol.resume_writing()
    shop.exchange(protocol, client)
    assert [len(m) for m in call.messages] == [5_000_000]


def test_nothing_is_written_to_a_full_socket(shop: Shop) -> None:
    protocol = shop.connect()
    protocol.data_received(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
    respond = shop.http[0][1]
    protocol.pause_writing()
    respond.start(200, [])
    respond.write(b"x" * 1000)
    shop.loop.run_soon()
    assert protocol.transport.writes == [] and respond.queued_bytes > 1000
    protocol.resume_writing()
    assert len(protocol.transport.writes) == 1


def test_a_connection_error_is_written_and_the_socket_closed_after_a_while(shop: Shop) -> None:
    protocol, _client = shop.client()
    protocol.data_received(b"\0\0\1\0\0\0\0\0\7x")
    socket = protocol.transport
    assert socket.writes[-1][3] == f.GOAWAY and socket.eof and not socket.closed
    protocol.data_received(b"the client goes on")
    shop.sweep(2)
    assert socket.closed and not socket.aborted
    shop.sweep(5)
    assert socket.aborted and not shop.listener.connections


def test_a_client_that_takes_its_last_bytes_slowly_gets_all_of_them(shop: Shop) -> None:
    protocol = shop.connect()
    protocol.data_received(b"GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
    socket = protocol.transport
    shop.http[0][1].send(200, [], bytes(1_000_000))
    shop.loop.run_soon()
    for unsent in range(1_000_000, 0, -50_000):
        socket.unsent = unsent
        shop.sweep(1)
        assert not socket.aborted
    shop.sweep(6)
    assert socket.aborted


def test_a_client_that_reads_slowly_is_not_taken_for_one_that_does_not() -> None:
    shop = Shop(TransportLimits(idle_timeout_s=5.0))
    protocol = shop.connect()
    protocol.data_received(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
    socket = protocol.transport
    socket.room = 0
    shop.http[0][1].send(200, [], bytes(1_000_000))
    shop.loop.run_soon()
    for unsent in range(1_000_000, 0, -50_000):
        socket.unsent = unsent
        shop.sweep(1)
    assert not protocol.engine.closed
    shop.sweep(7)
    assert protocol.engine.closed


def test_the_response_reaches_a_half_closed_client(shop: Shop) -> None:
    protocol = shop.connect()
    protocol.data_received(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
    assert protocol.eof_received()
    shop.http[0][1].send(200, [], b"x")
    shop.loop.run_soon()
    assert protocol.transport.writes[-1].endswith(b"\r\n\r\nx") and protocol.transport.closed
    http_2, _ = shop.client()
    assert not http_2.eof_received() and not shop.connect().eof_received()


def test_a_silent_connection_is_dropped(shop: Shop) -> None:
    protocol = shop.connect()
    protocol.data_received(b"PR")
    shop.sweep(5)
    assert not protocol.transport.aborted
    shop.sweep(1)
    assert protocol.transport.aborted


def test_a_preface_that_stops_halfway_is_dropped(shop: Shop) -> None:
    protocol = shop.connect()
    protocol.data_received(f.PREFACE[:20])
    shop.sweep(7)
    assert protocol.transport.eof and protocol.transport.writes[-1][3] == f.GOAWAY


def test_a_header_block_that_stops_halfway_is_dropped(shop: Shop) -> None:
    protocol, _ = shop.client()
    protocol.data_received(f.frame(f.HEADERS, 0, b"\0\0\0\1", b"\x82"))
    shop.sweep(10)
    assert not protocol.transport.eof
    shop.sweep(2)
    assert protocol.transport.eof and protocol.transport.writes[-1][3] == f.GOAWAY


def test_connections_above_the_limit_are_dropped_immediately() -> None:
    shop = Shop(TransportLimits(max_connections=2))
    first, _, third = (shop.connect() for _ in range(3))
    assert third.transport.aborted and not first.transport.aborted
    assert len(shop.listener.connections) == 2
    first.connection_lost(None)
    assert not shop.connect().transport.aborted


def test_a_tls_client_on_a_plaintext_port_gets_an_immediate_400(shop: Shop) -> None:
    told: list[tuple[str, str, int]] = []
    shop.listener.on_rejected = lambda *what: told.append(what)
    for _ in range(2):
        protocol = shop.connect()
        protocol.data_received(b"\x16\x03\x01\x02\0\x01")
        answer = b"".join(protocol.transport.writes)
        assert answer.startswith(b"HTTP/1.1 400 Bad Request") and b"speaks TLS" in answer
        assert protocol.transport.eof
    for _ in range(2):
        shop.listener.report_rejections()
    assert [(peer, count) for _, peer, count in told] == [("10.0.0.1:5", 2)]


def test_dropped_connections_are_reported_once_a_second() -> None:
    shop = Shop(TransportLimits(max_connections=1))
    told: list[int] = []
    shop.listener.on_refused = told.append
    shop.connect()
    shop.listener.report_rejections()
    assert told == []
    shop.connect()
    shop.connect()
    shop.listener.report_rejections()
    shop.listener.report_rejections()
    assert told == [2]


def test_reading_pauses_for_a_client_that_pipelines_too_far_ahead(shop: Shop) -> None:
    protocol = shop.connect()
    protocol.data_received(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
    protocol.data_received(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n" * 10_000)
    assert not protocol.transport.reading
    while shop.http:
        shop.http.pop()[1].send(204, [], b"")
        shop.listener.flush()
        shop.loop.advance(0)
        if protocol.transport.reading:
            break
    assert protocol.transport.reading


def test_one_timer_serves_the_deadlines_of_all_connections(shop: Shop) -> None:
    pairs = [shop.client() for _ in range(3)]
    calls = []
    for number, (protocol, client) in enumerate(pairs):
        calls.append(client.unary(b"/t.T/Later", b"x", timeout_s=1.0 + number))
        shop.exchange(protocol, client)
    assert len([t for t in shop.loop.timers if not t.cancelled]) == 1
    shop.loop.advance(0.99)
    assert [c.status for c in calls] == [None] * 3
    for seconds, statuses in ((0.07, [4, None, None]), (1.0, [4, 4, None]), (1.0, [4, 4, 4])):
        shop.loop.advance(seconds)
        for protocol, client in pairs:
            shop.exchange(protocol, client)
        assert [c.status for c in calls] == statuses
    assert not [t for t in shop.loop.timers if not t.cancelled]


def test_a_call_outlives_its_deadline_even_with_a_millisecond_clock(shop: Shop) -> None:
    """etcd's Go client retries a write that gets DEADLINE_EXCEEDED before its own timer fires."""
    protocol, client = shop.client()
    call = client.unary(b"/t.T/Later", b"x", timeout_s=0.2)
    shop.exchange(protocol, client)
    shop.loop.advance(0.21)
    shop.exchange(protocol, client)
    assert call.status is None


def test_a_request_whose_deadline_has_passed_is_not_handled(shop: Shop) -> None:
    protocol, client = shop.client()
    call = client.unary(b"/t.T/Later", b"x", timeout_s=0.0)
    shop.exchange(protocol, client)
    assert (call.status, shop.calls) == (4, [])


def test_a_deadline_shorter_than_the_one_waited_for_is_met(shop: Shop) -> None:
    protocol, client = shop.client()
    client.unary(b"/t.T/Later", b"x", timeout_s=60.0)
    shop.exchange(protocol, client)
    shop.loop.advance(1.0)
    call = client.unary(b"/t.T/Later", b"x", timeout_s=0.1)
    shop.exchange(protocol, client)
    shop.loop.advance(0.125 + DEADLINE_GRACE_S)
    shop.exchange(protocol, client)
    assert call.status == 4


def test_a_connection_that_is_gone_leaves_the_deadlines(shop: Shop) -> None:
    protocol, client = shop.client()
    client.unary(b"/t.T/Later", b"x", timeout_s=1.0)
    shop.exchange(protocol, client)
    protocol.connection_lost(None)
    shop.loop.advance(5.0)
    assert shop.calls[0].cancelled and not shop.loop.reports


def test_exceptions_of_handlers_are_reported(shop: Shop) -> None:
    protocol, client = shop.client()
    call = client.unary(b"/t.T/Raises", b"x")
    shop.exchange(protocol, client)
    assert call.status == 13
    assert "/t.T/Raises" in shop.loop.reports[0]["message"]


def test_bytes_are_counted_beyond_the_end_of_a_connection(shop: Shop) -> None:
    for size in (10, 20):
        protocol, client = shop.client()
        client.unary(b"/t.T/Now", b"x" * size)
        shop.exchange(protocol, client)
        protocol.connection_lost(None)
        protocol.connection_lost(None)
    protocol, client = shop.client()
    client.unary(b"/t.T/Now", b"x" * 3)
    shop.exchange(protocol, client)
    assert shop.listener.message_bytes_received == 33
    assert shop.listener.message_bytes_sent == 33


def test_a_silent_client_is_pinged_and_dropped() -> None:
    shop = Shop(TransportLimits(keepalive_interval_s=60.0, keepalive_timeout_s=20.0))
    protocol, _ = shop.client()
    shop.sweep(62)
    shop.loop.run_soon()
    assert protocol.transport.writes[-1][3] == f.PING
    shop.sweep(22)
    assert protocol.transport.closed


def test_the_date_is_made_once_a_second(shop: Shop) -> None:
    first = shop.listener.date()
    assert first.endswith(b" GMT") and shop.listener.date() is first


def test_buffered_output_reaches_a_half_closed_client(shop: Shop) -> None:
    protocol = shop.connect()
    socket = protocol.transport
    protocol.data_received(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
    socket.room = 0
    shop.http[0][1].send(200, [], b"first")
    shop.loop.run_soon()
    protocol.data_received(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
    shop.http[1][1].send(200, [], b"second")
    assert not protocol.eof_received()
    assert socket.writes[-1].endswith(b"second") and socket.closed


def test_no_tls_connection_stays_half_closed(shop: Shop) -> None:
    """asyncio cannot, and complains of each that is asked to."""
    protocol = shop.connect("http/1.1")
    protocol.data_received(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
    assert not protocol.eof_received()


@pytest.mark.skipif(sys.platform != "linux", reason="TCP_INFO")
@pytest.mark.parametrize("is_counted", [True, False], ids=["Linux", "gVisor"])
def test_a_very_slow_reader_is_not_treated_as_stalled(
    monkeypatch: pytest.MonkeyPatch, is_counted: bool
) -> None:
    """Also while the kernel asks for no more."""
    if not is_counted:
        read_info = delivery._tcp_info
        monkeypatch.setattr(delivery, "_tcp_info", lambda of: read_info(of)[:120] + bytes(8))

    async def run() -> None:
        listener = Listener(Router(), lambda _, respond: respond.send(200, [], bytes(16 << 20)))
        address = await listener.start("127.0.0.1", 0)
        client = socket.socket()
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        client.connect(address)
        reader, writer = await asyncio.open_connection(sock=client, limit=1 << 14)
        writer.write(b"GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
        await reader.readexactly(1 << 20)
        (connection,) = listener.connections
        now = listener.loop.time()
        for second in range(1, 20):
            await reader.readexactly(1 << 18)
            connection.sweep(now + second)
        assert listener.connections and connection.since > now + 15
        await asyncio.sleep(0.5)  # for the last acknowledgements
        for second in range(20, 28):
            connection.sweep(now + second)
        assert connection.transport.is_closing()
        writer.close()
        await listener.close()

    asyncio.run(run())


def test_an_http_1_0_client_sees_a_truncated_response_as_a_reset() -> None:
    """A normal close would look like the end of a complete response."""

    async def run() -> None:
        answers: list[HttpResponder] = []
        listener = Listener(Router(), lambda _, respond: answers.append(respond))
        reader, writer = await asyncio.open_connection(*await listener.start("127.0.0.1", 0))
        writer.write(b"GET / HTTP/1.0\r\n\r\n")
        while not answers:
            await asyncio.sleep(0.001)
        answers[0].start(200, [])
        answers[0].write(b"half")
        await reader.readuntil(b"half")
        answers[0].cut()
        with pytest.raises(ConnectionResetError):
            await reader.read()
        writer.close()
        await listener.close()

    asyncio.run(run())
