"""A listener's input and output within the scheduler's budgets. Each request costs 0.5 ms on a
stopwatch that nothing else advances, so the tests count work instead of measuring time."""

import asyncio
import gzip
from typing import Any

import pytest

from petcd.base.memory_budget import MemoryBudget
from petcd.base.scheduler import RAFT, CallerGone, Scheduler, Steps, Wakeup
from petcd.base.steps import STEP_ROWS
from petcd.base.task_start import run_for
from petcd.transport.buffer_budget import STALL_CHECKS
from petcd.transport.hpack import encode_block
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.http2 import frame_format as f
from petcd.transport.http2.call import Call
from petcd.transport.limits import OUTPUT_CHUNK_BYTES
from petcd.transport.listener import Listener
from petcd.transport.options import TransportLimits
from petcd.transport.router import BIDI, UNARY, Method, Router
from petcd.transport.scheduled_connection import ByteQueue
from tests.integration.transport.test_listener import Loop, Socket

REQUEST_S = 0.0005
REQUESTS_PER_ITERATION_MAX = 20  # the budgets of inline input, output and queued steps
KEEP_ALIVE, HEALTH = b"/t.T/UrgentStream", b"/t.T/UrgentNow"
GET = b"GET /flood HTTP/1.1\r\nHost: h\r\n\r\n"


def sid(index: int) -> bytes:
    return (2 * index + 1).to_bytes(4, "big")


def message(body: bytes, is_compressed: bool = False) -> bytes:
    return bytes([is_compressed]) + len(body).to_bytes(4, "big") + body


def headers(index: int, path: bytes, *more: tuple[bytes, bytes]) -> bytes:
    fields = [(b":method", b"POST"), (b":scheme", b"http"), (b":path", path), *more]
    if path != b"/flood":
        fields.append((b"content-type", b"application/grpc"))
    return f.frame(f.HEADERS, f.FLAG_END_HEADERS, sid(index), encode_block(fields))


def unary(index: int, body: bytes = b"flood", path: bytes = b"/t.T/Now") -> bytes:
    return headers(index, path) + f.frame(f.DATA, 1, sid(index), message(body))


class Site:
    """A listener on a fake loop. `served` lists the requests in the order of their handlers."""

    def __init__(self, limits: TransportLimits | None = None, **options: Any) -> None:
        self.loop = Loop()
        self.spent_s = 0.0
        self.served: list[bytes] = []
        self.calls: list[Call] = []
        self.responders: list[HttpResponder] = []
        self.long_steps: list[str] = []
        self.scheduler = Scheduler(self.loop, lambda: self.spent_s, self._long_step)
        router = Router()
        for path in (b"/t.T/Now", HEALTH):
            router.add(
                Method(
                    path,
                    UNARY,
                    lambda call, body: call.reply(self._work(body)),
                    is_urgent=b"Urgent" in path,
                )
            )
        router.add(Method(b"/t.T/Later", UNARY, lambda call, body: self.calls.append(call)))
        for path in (b"/t.T/Stream", KEEP_ALIVE):
            router.add(Method(path, BIDI, self._stream, is_urgent=b"Urgent" in path))

        async def create() -> Listener:
            return Listener(router, self._http, limits, scheduler=self.scheduler, **options)

        self.listener = asyncio.run(create())
        self.listener.loop = self.loop  # type: ignore[assignment]

    def _long_step(self, name: str, caller: Any, took_s: float) -> None:
        self.long_steps.append(caller.request_name)

    def _work(self, body: bytes) -> bytes:
        self.spent_s += 0.2 if b"slow" in body else REQUEST_S
        self.served.append(body)
        return b"ok"

    def _stream(self, call: Call) -> None:
        call.on_message = lambda body: call.send(self._work(body))
        call.on_half_close = lambda: self.served.append(b"end")

    def _http(self, request: HttpRequest, respond: HttpResponder) -> None:
        if request.target == "/later":
            self.responders.append(respond)
        else:
            respond.send(200, [], self._work(request.target[1:].encode()))

    def connect(self, *, http2: bool = True) -> Any:
        protocol: Any = self.listener.protocol_factory()
        protocol.connection_made(Socket(protocol))
        if http2:
            window = f.settings_frame([(f.SETTINGS_INITIAL_WINDOW_SIZE, 1 << 30)])
            protocol.data_received(f.PREFACE + window + f.window_update(f.CONNECTION, 1 << 30))
            protocol.data_received(unary(0, b"first"))
            self.run()
            self.served.clear()
            protocol.transport.writes.clear()
        return protocol

    def iterate(self) -> None:
        timers, self.loop.timers = self.loop.timers, []
        self.loop.run_soon()
        for timer in timers:
            if timer.at > self.loop.now:
                self.loop.timers.append(timer)
            elif not timer.cancelled:
                timer.callback()

    def run(self) -> int:
        """Iterate until the loop is idle. Return the most requests served in one iteration."""
        most = 0
        while self.loop.soon or any(timer.at <= self.loop.now for timer in self.loop.timers):
            before = len(self.served)
            self.iterate()
            most = max(most, len(self.served) - before)
        return most

    def keep_busy(self, count: int) -> None:
        for protocol in [self.connect() for _ in range(count)]:
            protocol.data_received(FLOODS["unary calls"])


def stream_of(data: bytes, *more: tuple[bytes, bytes]) -> bytes:
    return headers(1, b"/t.T/Stream", *more) + f.frame(f.DATA, 0, sid(1), data)


FLOODS = {
    "unary calls": b"".join(unary(index) for index in range(1, 301)),
    "messages in one frame": stream_of(message(b"flood") * 300),
    "compressed messages": stream_of(
        message(gzip.compress(b"flood"), True) * 300, (b"grpc-encoding", b"gzip")
    ),
    "HTTP/2 requests": b"".join(
        headers(index, b"/flood") + f.frame(f.DATA, 1, sid(index), b"") for index in range(1, 301)
    ),
    "HTTP/1.1 requests": GET * 300,
}


@pytest.mark.parametrize("kind", FLOODS)
def test_a_flood_is_served_in_bounded_steps_while_another_client_is_served_immediately(
    kind: str,
) -> None:
    site = Site()
    flooder, other = site.connect(http2="1.1" not in kind), site.connect()
    flooder.data_received(FLOODS[kind])
    assert len(site.served) <= REQUESTS_PER_ITERATION_MAX
    for index in range(1, 5):
        site.iterate()
        other.data_received(unary(index, b"other"))
        assert len(other.transport.writes) == index
    assert site.run() <= REQUESTS_PER_ITERATION_MAX
    assert site.served.count(b"flood") == 300


def test_the_end_of_a_stream_follows_its_messages_and_later_frames_follow_both() -> None:
    site = Site()
    bodies = [b"%d" % number for number in range(50)]
    frame = f.frame(f.DATA, 1, sid(1), b"".join(map(message, bodies)))
    site.connect().data_received(headers(1, b"/t.T/Stream") + frame + unary(2, b"next"))
    site.run()
    assert site.served == [*bodies, b"end", b"next"]


def test_reading_pauses_while_input_waits_and_the_input_counts_toward_the_budget() -> None:
    memory = MemoryBudget()
    site = Site(memory=memory)
    flooder = site.connect()
    flooder.data_received(b"".join(unary(index) for index in range(1, 1500)))
    assert not flooder.transport.reading and memory.requests.used_bytes > 80_000
    site.run()
    assert flooder.transport.reading and memory.requests.used_bytes == 0


def test_a_quiet_client_waits_four_iterations_for_200_busy_connections() -> None:
    site = Site()
    quiet = site.connect()
    site.keep_busy(200)
    assert len(site.served) <= REQUESTS_PER_ITERATION_MAX
    for _ in range(400):
        site.iterate()
    site.scheduler.common_share(2).lane.inline_s = 1.0  # other input came first in this iteration
    quiet.data_received(unary(1, b"quiet"))
    assert b"quiet" not in site.served
    for _ in range(4):
        site.iterate()
    assert b"quiet" in site.served and quiet.transport.writes


@pytest.mark.parametrize("kind", ["renewal", "gRPC health", "livez"])
def test_renewals_and_probes_are_served_when_the_clients_budget_is_used_up(kind: str) -> None:
    site = Site()
    prober, ordinary = site.connect(http2=kind != "livez"), site.connect()
    if kind != "livez":
        prober.data_received(headers(1, KEEP_ALIVE) + unary(2, b"before", HEALTH))
        prober.transport.writes.clear()
    site.keep_busy(20)
    ordinary.data_received(unary(1, b"ordinary"))
    prober.data_received(
        {
            "renewal": unary(3, b"put") + f.frame(f.DATA, 0, sid(1), message(b"livez")),
            "gRPC health": unary(3, b"livez", HEALTH),
            "livez": GET.replace(b"flood", b"livez"),
        }[kind]
    )
    assert b"livez" in site.served and prober.transport.writes
    assert b"ordinary" not in site.served


def test_peer_connections_do_not_wait_for_clients() -> None:
    site = Site()
    site.keep_busy(20)
    site.listener.priority = RAFT
    peer = site.connect(http2=False)
    peer.data_received(GET.replace(b"flood", b"raft"))
    assert b"raft" in site.served and peer.transport.writes


def test_a_client_that_half_closes_gets_the_responses_to_its_queued_requests() -> None:
    site = Site()
    site.keep_busy(3)
    client = site.connect(http2=False)
    client.data_received(GET.replace(b"flood", b"mine") * 40)
    assert client.eof_received()
    site.run()
    assert b"".join(client.transport.writes).count(b"200 OK") == 40 and client.transport.closed


def test_writing_responses_is_bounded_too() -> None:
    site = Site()
    protocols = [site.connect() for _ in range(100)]
    writes: list[bytes] = []

    def write(data: bytes) -> None:
        site.spent_s += REQUEST_S
        writes.append(data)

    for protocol in protocols:
        protocol.data_received(unary(1, path=b"/t.T/Later"))
        protocol.transport.write = write
    site.calls[0].reply(bytes(50 * OUTPUT_CHUNK_BYTES))
    for call in site.calls[1:]:
        call.reply(b"done")
    while site.loop.soon or site.loop.timers:
        before = len(writes)
        site.iterate()
        assert len(writes) - before <= REQUESTS_PER_ITERATION_MAX
    assert not any(protocol.engine.streams for protocol in protocols)
    assert b"".join(writes).count(b"done") == 99


@pytest.mark.parametrize("how", ["reset", "HTTP/2 disconnect", "HTTP/1.1 disconnect"])
def test_the_work_of_a_caller_that_has_gone_is_closed(how: str) -> None:
    def waiting() -> Steps:
        yield Wakeup()

    site = Site()
    protocol = site.connect(http2="1.1" not in how)
    request = GET.replace(b"flood", b"later") if "1.1" in how else unary(1, path=b"/t.T/Later")
    protocol.data_received(request)
    outcomes: dict[str, object] = {}
    run_for([*site.calls, *site.responders][0], waiting(), outcomes.__setitem__, "x", name="x")
    if how == "reset":
        protocol.data_received(f.rst_stream(sid(1), f.CANCEL))
    else:
        protocol.transport.abort()
    site.run()
    assert isinstance(outcomes["x"], CallerGone)


@pytest.mark.parametrize("how", ["disconnect", "deadline"])
def test_many_calls_end_in_steps(how: str) -> None:
    site = Site()
    protocol, count = site.connect(), 5 * STEP_ROWS
    for index in range(1, count + 1):
        opening = headers(index, b"/t.T/Later", (b"grpc-timeout", b"1S"))
        protocol.data_received(opening + f.frame(f.DATA, 1, sid(index), message(b"")))
    for call in site.calls:
        call.on_cancel = lambda: site.served.append(b"cancelled")
    if how == "disconnect":
        protocol.transport.abort()
    else:
        site.loop.now += 2
    assert len(site.served) <= STEP_ROWS and site.run() <= STEP_ROWS
    assert len(site.served) == count


def test_a_long_step_names_its_request_without_the_query() -> None:
    site = Site()
    site.connect().data_received(unary(1, b"slow") + unary(2, path=b"/t.T/Later"))
    site.run()
    site.connect(http2=False).data_received(GET.replace(b"flood", b"slow?value=secret"))
    site.run()
    assert site.long_steps == ["/t.T/Now", "GET /slow"]


# -- the memory budget ---------------------------------------------------------------------------

BUDGET_ERROR = b"memory budget for requests"


def begin_upload(site: Site, kind: str) -> Any:
    """Send the first 60 kB of a request of 100 kB on a new connection."""
    protocol = site.connect(http2=kind != "HTTP/1.1")
    if kind == "HTTP/1.1":
        head = b"POST /flood HTTP/1.1\r\nHost: h\r\nContent-Length: 100000\r\n\r\n"
        protocol.data_received(head + bytes(60_000))
    else:
        data = message(bytes(100_000))
        frames = [f.frame(f.DATA, 0, sid(1), data[at:][:15_000]) for at in range(0, 60_000, 15_000)]
        path = b"/t.T/Now" if kind == "gRPC" else b"/flood"
        protocol.data_received(headers(1, path) + b"".join(frames))
    site.run()
    return protocol


@pytest.mark.parametrize("kind", ["gRPC", "HTTP/2", "HTTP/1.1"])
def test_past_the_budget_large_requests_are_rejected_and_small_requests_are_served(
    kind: str,
) -> None:
    memory = MemoryBudget()
    memory.requests.limit_bytes = 200_000
    site = Site(memory=memory)
    uploads = [begin_upload(site, kind) for _ in range(5)]
    rejected = [BUDGET_ERROR in b"".join(upload.transport.writes) for upload in uploads]
    assert rejected == [False, False, False, False, True]
    assert memory.requests.used_bytes == 240_000

    memory.requests.limit_bytes = 0
    small, data = site.connect(), message(bytes(16_000))
    halves = f.frame(f.DATA, 0, sid(1), data[:9000]) + f.frame(f.DATA, 1, sid(1), data[9000:])
    small.data_received(headers(1, b"/t.T/Now") + halves)
    assert site.served == [bytes(16_000)]

    for upload in uploads:
        upload.transport.abort()
    assert memory.requests.used_bytes == 0


def test_a_request_that_ends_in_the_middle_of_a_message_releases_its_memory() -> None:
    memory = MemoryBudget()
    protocol = begin_upload(Site(memory=memory), "gRPC")
    protocol.data_received(f.frame(f.HEADERS, 5, sid(1), b""))
    assert memory.requests.used_bytes == 0


@pytest.mark.parametrize(("limit_bytes", "granted"), [(4 << 20, 3), (10, 1)])
def test_flow_control_admits_one_long_message_at_a_time_when_memory_is_tight(
    limit_bytes: int, granted: int
) -> None:
    memory = MemoryBudget()
    memory.requests.limit_bytes = limit_bytes
    protocol, start = Site(memory=memory).connect(), message(bytes(500_000))[:1000]
    for index in (1, 2, 3):
        protocol.data_received(headers(index, b"/t.T/Now") + f.frame(f.DATA, 0, sid(index), start))
    receivers = [stream.receiver for stream in protocol.engine.streams.values()]
    assert sum(receiver.reserved > 0 for receiver in receivers) == granted


def test_unread_responses_past_the_budget_delay_only_the_connections_that_do_not_read() -> None:
    memory = MemoryBudget()
    memory.responses.limit_bytes = 1 << 20
    site = Site(memory=memory)
    stalled, other = site.connect(), site.connect()
    stalled.data_received(unary(1, path=b"/t.T/Later"))
    stalled.pause_writing()
    site.calls[0].reply(bytes(2 << 20))
    site.run()
    stalled.data_received(unary(2, b"delayed") + unary(3, b"probe", HEALTH))
    other.data_received(unary(1, b"other"))
    site.run()
    assert site.served == [b"probe", b"other"]
    stalled.resume_writing()
    site.run()
    assert site.served[-1] == b"delayed"
    assert site.listener.buffers is not None and site.listener.buffers.unsent.used_bytes == 0


def test_an_empty_chunk_counts_as_input() -> None:
    """TLS queues an empty chunk to decrypt a request that arrived with the end of the handshake."""
    queue = ByteQueue()
    queue.add(b"")
    queue.add(b"ab")
    assert [(queue.chunks, queue.take(1)) for _ in range(3)] == [(2, b""), (1, b"a"), (1, b"b")]
    assert queue.chunks == queue.size == 0


def sweep(site: Site, seconds: int) -> None:
    for _ in range(seconds):
        site.loop.now += 1
        site.listener._sweep()


@pytest.mark.parametrize("kind", ["gRPC", "HTTP/2", "HTTP/1.1"])
def test_a_paused_upload_is_evicted_with_a_reason_once_its_memory_is_needed(kind: str) -> None:
    memory = MemoryBudget()
    site = Site(memory=memory)
    paused = begin_upload(site, kind)
    memory.requests.limit_bytes = 50_000
    sweep(site, 2 * STALL_CHECKS)
    assert not paused.closing
    memory.requests.rejection()
    sweep(site, 30)
    assert b"the client stalled" in b"".join(paused.transport.writes)
    assert paused.closing and not paused.transport.aborted and memory.requests.used_bytes == 0


@pytest.mark.parametrize("bytes_per_s", [0, 100])
def test_a_client_is_evicted_only_if_it_reads_nothing(bytes_per_s: int) -> None:
    memory = MemoryBudget()
    site = Site(memory=memory)
    reader = site.connect()
    reader.pause_writing()
    memory.responses.charge(reader.share, 1 << 30)
    for _ in range(3 * STALL_CHECKS):
        reader.transport.unsent -= bytes_per_s
        memory.responses.is_needed = True
        sweep(site, 1)
    assert reader.closing == (bytes_per_s == 0)
