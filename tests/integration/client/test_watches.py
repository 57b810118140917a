"""Watch iterators against a server that drops streams, compacts history and rejects watches."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager

import pytest

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.aio import watcher as aio_watcher
from petcd.client.aio import watches as aio
from petcd.client.aio.channel import Channel
from petcd.client.aio.credentials import Credentials
from petcd.client.blocking import channel as blocking_channel
from petcd.client.blocking import watches as blocking
from petcd.client.blocking.credentials import Credentials as BlockingCredentials
from petcd.wire.auth import AuthenticateResponse
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event, KeyValue, RangeRequest, RangeResponse
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse

UNAVAILABLE = (14, "moving")


class History:
    """A fake watch server for key `k`, with one event per revision. Runs on the server's loop."""

    def __init__(self, server) -> None:
        self.server = server.stream(methods.WATCH, self.watch).unary(methods.RANGE, self.read)
        self.revision = 1
        self.compacted = 0
        self.refusal = ""
        self.creations: list[int] = []
        self.cancels = 0
        self.progress_requests = 0
        self.streams = []
        self.watching: dict = {}

    def run(self, work) -> None:
        """Run `work` on the server's loop and wait for it."""

        async def body() -> None:
            work()

        asyncio.run_coroutine_threadsafe(body(), self.server.loop).result(10)

    def put(self, count: int = 1) -> None:
        def work() -> None:
            for _ in range(count):
                self.revision += 1
                for (call, number), start in self.watching.items():
                    if start <= self.revision:
                        self.deliver(call, number, self.revision)

        self.run(work)

    def end_streams(self, code: int, text: str) -> None:
        def work() -> None:
            streams, self.streams = self.streams, []
            self.watching.clear()
            for call in streams:
                call.finish(code, text)

        self.run(work)

    def deliver(self, call, number: int, revision: int) -> None:
        event = Event(kv=KeyValue(key=b"k", value=b"%d" % revision, mod_revision=revision))
        header = ResponseHeader(revision=revision)
        call.send(WatchResponse(header=header, watch_id=number, events=[event]).encode())

    def watch(self, call) -> None:
        self.streams.append(call)
        numbers = iter(range(1000))

        def on_message(body: bytes) -> None:
            request = WatchRequest.decode(body)
            if request.create_request is not None:
                self.create(call, next(numbers), request.create_request.start_revision)
            elif request.cancel_request is not None:
                self.cancels += 1
                self.watching.pop((call, request.cancel_request.watch_id), None)
            else:
                self.progress_requests += 1

        call.on_message = on_message
        call.on_half_close = call.finish

    def create(self, call, number: int, start: int) -> None:
        self.creations.append(start)
        header = ResponseHeader(revision=self.revision)
        if self.refusal:
            refused, self.refusal = self.refusal, ""
            answer = WatchResponse(watch_id=-1, created=True, canceled=True, cancel_reason=refused)
            call.send(answer.encode())
            return
        call.send(WatchResponse(header=header, watch_id=number, created=True).encode())
        if start and start <= self.compacted:
            gone = WatchResponse(watch_id=number, canceled=True, compact_revision=self.compacted)
            call.send(gone.encode())
            return
        for revision in range(start or self.revision + 1, self.revision + 1):
            self.deliver(call, number, revision)
        self.watching[call, number] = start

    def read(self, call, body: bytes) -> None:
        request = RangeRequest.decode(body)
        assert request.key == b"k"
        revision = request.revision or self.revision
        pair = KeyValue(key=b"k", value=b"%d" % revision, mod_revision=revision)
        header = ResponseHeader(revision=self.revision)
        call.reply(RangeResponse(header=header, kvs=[pair], count=1).encode())


@pytest.fixture
def history(serve) -> History:
    history = History(serve())
    history.server.start()
    return history


def read(events) -> list[int]:
    return [event.kv.mod_revision for event in events]


def request(start: int = 0) -> WatchCreateRequest:
    return WatchCreateRequest(key=b"k", start_revision=start)


async def take(watch, count: int) -> list:
    return [await anext(watch) for _ in range(count)]


@asynccontextmanager
async def watches_of(*servers, **settings):
    """Provide `Watches` for the servers, and check afterwards that no task is left."""
    channel = Channel(endpoints=[server.endpoint for server in servers], **settings)
    watches = aio.Watches(channel)
    async with asyncio.timeout(20):
        yield watches
    watches.close()
    await channel.close()
    assert asyncio.all_tasks() == {asyncio.current_task()}


def test_a_watch_delivers_the_events_after_its_creation(history) -> None:
    async def main() -> None:
        async with watches_of(history.server) as watches, watches.open(request(), read) as watch:
            assert watch.revision == 1
            history.put(3)
            assert await take(watch, 3) == [2, 3, 4] and watch.revision == 4

    asyncio.run(main())


def test_the_revision_of_a_watch_follows_its_delivered_events(history) -> None:
    """An application that resumes after a saved `revision` misses no event."""
    history.revision, history.compacted = 9, 7

    async def main() -> None:
        async with watches_of(history.server) as watches:
            watch = watches.open(request(3), read, lambda revision: "forget all")
            assert await anext(watch) == "forget all" and watch.revision == 2
            assert await anext(watch) == 9 and watch.revision == 9
            history.put(3)
            for revision in (10, 11, 12):
                assert await anext(watch) == revision and watch.revision == revision

    asyncio.run(main())


@pytest.mark.parametrize("end", [UNAVAILABLE, (13, "broken"), (0, ""), (14, e.NO_LEADER)])
def test_events_continue_without_gap_or_repetition_when_a_stream_breaks(history, end) -> None:
    async def main() -> None:
        async with watches_of(history.server) as watches, watches.open(request(), read) as watch:
            for round_ in range(5):
                history.put(2)
                assert await anext(watch) == 2 + 3 * round_
                history.end_streams(*end)
                history.put(1)
                assert await take(watch, 2) == [3 + 3 * round_, 4 + 3 * round_]

    asyncio.run(main())


def test_many_watches_share_a_stream_and_one_waiter_reads_for_all(history) -> None:
    async def main() -> None:
        async with watches_of(history.server) as watches:
            opened = [watches.open(request(), read) for _ in range(50)]
            for watch in opened:
                await watch.__aenter__()
            readers = [asyncio.create_task(take(watch, 4)) for watch in opened]
            await asyncio.sleep(0)
            history.put(2)
            readers.pop(0).cancel()  # Cancel the task that is reading on behalf of the others.
            history.put(2)
            assert await asyncio.gather(*readers) == [[2, 3, 4, 5]] * 49
            assert len(history.streams) == 1

    asyncio.run(main())


def test_a_cancelled_watch_ends_its_loop_and_leaves_the_others_alone(history) -> None:
    async def main() -> None:
        async with (
            watches_of(history.server) as watches,
            watches.open(request(), read) as one,
            watches.open(request(), read) as other,
        ):
            loops = [asyncio.create_task(take(one, 1)), asyncio.create_task(take(other, 1))]
            await asyncio.sleep(0)
            one.cancel()
            with pytest.raises(StopAsyncIteration):
                await anext(one)
            history.put(1)
            assert await loops[1] == [2]
            loops[0].cancel()
            await asyncio.wait(loops)
            loops[0].exception()

    asyncio.run(main())


def test_a_compacted_watch_raises_with_the_compact_revision(history) -> None:
    history.revision, history.compacted = 9, 7

    async def main() -> None:
        async with watches_of(history.server) as watches:
            watch = watches.open(request(3), read)
            with pytest.raises(e.Compacted) as caught:
                await anext(watch)
            assert caught.value.revision == 7

    asyncio.run(main())


def test_a_compacted_watch_can_resync_from_the_current_keys(history) -> None:
    history.revision, history.compacted = 9, 7

    async def main() -> None:
        async with watches_of(history.server) as watches:
            watch = watches.open(request(3), read, lambda revision: ("forget all", revision))
            assert await take(watch, 2) == [("forget all", 9), 9]
            history.put(1)
            assert await take(watch, 1) == [10]

    asyncio.run(main())


def test_a_watch_cancelled_during_a_resync_leaks_nothing(history) -> None:
    history.revision, history.compacted = 9, 7

    async def main() -> None:
        async with watches_of(history.server) as watches:
            watch = watches.open(request(3), read, lambda revision: revision)
            channel = watch._feed.channel
            unary = channel.unary

            def cancelled_meanwhile(*args, **options):
                watch.cancel()
                return unary(*args, **options)

            channel.unary = cancelled_meanwhile
            with pytest.raises(StopAsyncIteration):
                await anext(watch)
            assert not watch._feed.watches and not watch._feed.watcher.is_open

    asyncio.run(main())


def test_a_received_event_is_delivered_before_the_stream_reconnects(history, monkeypatch) -> None:
    """Otherwise a consumer that is cancelled during the backoff would lose the event."""
    monkeypatch.setattr("petcd.client.backoff.FIRST_S", 60.0)

    def put_and_end() -> None:
        history.revision += 1
        history.deliver(history.streams[0], 0, history.revision)
        history.streams[0].finish(*UNAVAILABLE)

    async def main() -> None:
        async with watches_of(history.server) as watches, watches.open(request(), read) as watch:
            history.run(put_and_end)
            async with asyncio.timeout(5):
                assert await take(watch, 1) == [2]

    asyncio.run(main())


@pytest.mark.parametrize("prefix", ["", "rpc error: code = PermissionDenied desc = "])
def test_a_rejected_watch_is_an_error(history, prefix) -> None:
    """etcd 3.5.1 and petcd's release 37fcd43 send the reason without the prefix."""
    history.refusal = prefix + e.PERMISSION_DENIED

    async def main() -> None:
        async with watches_of(history.server) as watches:
            with pytest.raises(e.PermissionDenied):
                await watches.open(request(), read).__aenter__()

    asyncio.run(main())


def test_a_watch_rejected_for_an_expired_token_is_retried_with_a_new_token(history) -> None:
    logins = []

    def log_in(call, body: bytes) -> None:
        logins.append(body)
        call.reply(AuthenticateResponse(token=f"T{len(logins)}").encode())

    history.server.unary(methods.AUTHENTICATE, log_in)
    credentials = Credentials(user="root", password="secret")

    async def main() -> None:
        async with (
            watches_of(history.server, credentials=credentials) as watches,
            watches.open(request(), read) as before,
        ):
            history.refusal = e.PERMISSION_DENIED  # The form that etcd 3.5.1 sends.
            async with watches.open(request(), read) as watch:
                history.put(1)
                assert (await take(before, 1), await take(watch, 1)) == ([2], [2])
        assert len(logins) == 2

    asyncio.run(main())


def test_a_watch_whose_events_are_not_consumed_is_paused(history, monkeypatch) -> None:
    monkeypatch.setattr(aio, "KEPT_EVENTS_MAX", 10)

    async def main() -> None:
        async with (
            watches_of(history.server) as watches,
            watches.open(request(), read) as slow,
            watches.open(request(), read) as fast,
        ):
            for first in range(2, 102, 10):
                history.put(10)
                assert await take(fast, 10) == list(range(first, first + 10))
            assert history.cancels and len(slow._events) < 50
            history.put(1)
            assert await take(slow, 101) == list(range(2, 103))

    asyncio.run(main())


def test_a_silent_server_is_probed_before_a_failover(serve, history, monkeypatch) -> None:
    """The server has responded to a progress request before, so its silence means failure."""
    monkeypatch.setattr(aio_watcher, "SILENCE_S", 0.01)
    monkeypatch.setattr(aio_watcher, "PROGRESS_TIMEOUT_S", 0.05)
    other = History(serve())
    other.server.start()
    other.revision = 5

    async def main() -> None:
        async with (
            watches_of(history.server, other.server) as watches,
            watches.open(request(), read) as watch,
        ):
            waiting = asyncio.create_task(take(watch, 1))
            while not history.progress_requests:
                await asyncio.sleep(0.001)
            progress = WatchResponse(header=ResponseHeader(revision=4), watch_id=-1).encode()
            history.run(lambda: history.streams[0].send(progress))
            assert await waiting == [2]

    asyncio.run(main())


def test_a_thread_that_watches_is_stopped_by_another(history) -> None:
    channel = blocking_channel.Channel(endpoints=[history.server.endpoint])
    watches = blocking.Watches(channel)
    seen = []
    with watches.open(request(), read) as watch:
        thread = threading.Thread(target=lambda: seen.extend(watch))
        thread.start()
        history.put(2)
        while len(seen) < 2:
            pass
        watch.cancel()
        thread.join(10)
        assert not thread.is_alive() and seen == [2, 3]
    with watches.open(request(), read) as watch:
        history.end_streams(*UNAVAILABLE)
        history.put(1)
        assert next(watch) == 4
    channel.close()


def test_watches_of_many_threads_log_in_once_together(history) -> None:
    logins = []

    def log_in(call, body: bytes) -> None:
        logins.append(body)
        call.reply(AuthenticateResponse(token=f"T{len(logins)}").encode())

    history.server.unary(methods.AUTHENTICATE, log_in)
    channel = blocking_channel.Channel(
        endpoints=[history.server.endpoint],
        credentials=BlockingCredentials(user="root", password="secret"),
    )
    watches = blocking.Watches(channel)
    opened = [watches.open(request(), read) for _ in range(8)]
    with ThreadPoolExecutor(len(opened)) as threads:
        list(threads.map(lambda watch: watch.__enter__(), opened))
        history.put(1)
        assert list(threads.map(next, opened)) == [2] * len(opened)
    watches.close()
    channel.close()
    assert len(logins) == 1
