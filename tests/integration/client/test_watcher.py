"""Watches over streams that break."""

import asyncio
import time

import pytest

import petcd
from petcd.client import methods
from petcd.client.blocking.watcher import Watcher
from petcd.client.codecs import BYTES
from petcd.client.requests.view import View
from petcd.client.requests.watches import watch_message
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event, KeyValue, RangeRequest, RangeResponse
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse
from testkit.polling import async_wait_until


class WatchServer:
    """A Watch handler that creates the requested watches and then follows a script.

    For each stream, the script gives the revisions to deliver and the final status (None: stay
    open).
    """

    def __init__(self, *script: tuple[list[int], tuple[int, str] | None]) -> None:
        self.script = list(script)
        self.requests: list[WatchCreateRequest] = []
        self.metadata: list[dict[bytes, bytes]] = []

    def __call__(self, call) -> None:
        revisions, end = self.script.pop(0)
        self.metadata.append(call.metadata())

        def on_message(body: bytes) -> None:
            request = WatchRequest.decode(body).create_request
            if request is None:
                return
            self.requests.append(request)
            header = ResponseHeader(revision=1)
            call.send(WatchResponse(header=header, created=True).encode())
            for revision in revisions:
                event = Event(kv=KeyValue(key=request.key, mod_revision=revision))
                header = ResponseHeader(revision=revision)
                call.send(WatchResponse(header=header, events=[event]).encode())
            if end is not None:
                call.finish(*end)

        call.on_message = on_message
        call.on_half_close = call.finish


def read(call, body: bytes) -> None:
    """A Range handler for a key that is written in every revision."""
    pair = KeyValue(mod_revision=RangeRequest.decode(body).revision)
    call.reply(RangeResponse(kvs=[pair], count=1).encode())


def collect(watcher: Watcher, count: int):
    updates = []
    while len(updates) < count:
        updates += watcher.wait()
    return updates


def revisions(updates) -> list[int]:
    return [event.kv.mod_revision for update in updates for event in update.events or ()]


@pytest.mark.parametrize("end", [(14, "moving"), (13, "broken"), (0, "")])
def test_a_broken_stream_resumes_without_loss_or_repetition(serve, open_channel, end) -> None:
    handler = WatchServer(([5, 6], end), ([7], None))
    server = serve().stream(methods.WATCH, handler).unary(methods.RANGE, read).start()
    watcher = Watcher(open_channel(server))
    watcher.create(WatchCreateRequest(key=b"a", start_revision=5))
    assert revisions(collect(watcher, 3)) == [5, 6, 7]
    assert [request.start_revision for request in handler.requests] == [5, 7]
    assert handler.metadata[0][b"hasleader"] == b"true"
    watcher.close()


def test_another_endpoint_takes_over(serve, open_channel) -> None:
    first, second = WatchServer(([5], None)), WatchServer(([6], None))
    servers = [
        serve().stream(methods.WATCH, handler).unary(methods.RANGE, read).start()
        for handler in (first, second)
    ]
    watcher = Watcher(open_channel(*servers))
    watcher.create(WatchCreateRequest(key=b"a", start_revision=5))
    assert revisions(collect(watcher, 1)) == [5]
    servers[0].stop()
    assert revisions(collect(watcher, 1)) == [6]


@pytest.mark.parametrize(
    "end", [(14, "etcdserver: no leader"), (7, "etcdserver: permission denied")]
)
def test_a_non_retryable_error_ends_the_watch(serve, open_channel, end) -> None:
    watcher = Watcher(open_channel(serve().stream(methods.WATCH, WatchServer(([], end))).start()))
    watch = watcher.create(WatchCreateRequest(key=b"a"))
    (update,) = collect(watcher, 1)
    assert (update.watch, update.canceled, update.reason) == (watch, True, end[1])


def test_fragments_are_requested_only_after_a_response_was_too_large(serve, open_channel) -> None:
    too_large = (8, "grpc: trying to send message larger than max (3000000000 vs. 2147483647)")
    handler = WatchServer(([5], too_large), ([6], too_large))
    server = serve().stream(methods.WATCH, handler).unary(methods.RANGE, read).start()
    watcher = Watcher(open_channel(server), persistent=True)
    watcher.create(watch_message(View(BYTES), "a", revision=5))
    updates = collect(watcher, 3)
    assert revisions(updates) == [5, 6] and updates[-1].message == too_large[1]
    assert [(x.start_revision, x.fragment) for x in handler.requests] == [(5, False), (6, True)]


def test_a_malformed_response_ends_the_watch(serve, open_channel) -> None:
    def handler(call) -> None:
        call.on_message = lambda body: call.send(b"\xff")

    watcher = Watcher(open_channel(serve().stream(methods.WATCH, handler).start()))
    watcher.create(WatchCreateRequest(key=b"a"))
    (update,) = collect(watcher, 1)
    assert update.reason.startswith("malformed watch response")


def test_no_event_is_delivered_until_the_history_check_succeeds(serve, open_channel) -> None:
    rejections = [(8, "petcd: busy, retry later"), (2, "context canceled")]

    def reject(call, body: bytes) -> None:
        call.finish(*rejections.pop()) if rejections else read(call, body)

    handler = WatchServer(([5], (14, "moving")), ([6], None))
    server = serve().stream(methods.WATCH, handler).unary(methods.RANGE, reject).start()
    watcher = Watcher(open_channel(server))
    watcher.create(WatchCreateRequest(key=b"a", start_revision=5))
    assert revisions(collect(watcher, 2)) == [5, 6] and not rejections


def test_a_stream_that_cannot_be_opened_is_reported_as_broken(open_channel, dead_endpoint) -> None:
    causes = []

    def give_up(cause: str) -> None:
        causes.append(cause)
        watcher.interrupt()

    watcher = Watcher(open_channel(dead_endpoint), persistent=True, on_break=give_up)
    watcher.create(WatchCreateRequest(key=b"a"))
    assert watcher.wait(time.monotonic() + 30) == []
    assert "refused" in causes[0]


def test_an_asyncio_cache_recovers_if_its_reused_watcher_cannot_connect(monkeypatch) -> None:
    async def main(server: petcd.Server) -> None:
        async with petcd.AsyncClient(server.endpoint) as client:
            async with client.watch("earlier"):
                original = client.watch

            def watch_after_outage(*arguments, **options):
                server.close()
                return original(*arguments, **options)

            monkeypatch.setattr(petcd.AsyncClient, "watch", staticmethod(watch_after_outage))
            async with client.cache(prefix="a/") as cache:
                await async_wait_until(lambda: cache.stale and cache.state == "recovering")

    with petcd.Server() as server:
        asyncio.run(main(server))
