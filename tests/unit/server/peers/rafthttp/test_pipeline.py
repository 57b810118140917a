"""Single requests: bounds, what a response means, what a failure does."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from petcd.core.raft.types import Message, MessageType
from petcd.server.peers.rafthttp.context import PeerStatus
from petcd.server.peers.rafthttp.messages import decode_message
from petcd.server.peers.rafthttp.pipeline import IN_FLIGHT_MAX, QUEUED_MAX, Pipeline
from petcd.server.peers.rafthttp.url_picker import UrlPicker
from petcd.transport.http import Header
from petcd.transport.http1.client import Unreachable
from tests.support.raft.peer_fakes import LOCAL_ID, OF_MEMBER, REMOTE_ID, Bench, response


def message(index: int) -> Message:
    return Message(MessageType.APP_RESP, REMOTE_ID, LOCAL_ID, 1, index=index)


class Rig:
    def __init__(self, bench: Bench) -> None:
        self.bench = bench
        self.status = PeerStatus(bench.context, REMOTE_ID)
        self.picker = UrlPicker(["http://one:2380", "http://two:2380"])
        self.pipeline = Pipeline(bench.context, REMOTE_ID, self.picker, self.status)


def run(bench: Bench, scenario: Callable[[Rig], Awaitable[None]]) -> None:
    async def main() -> None:
        await scenario(Rig(bench))

    asyncio.run(main())


async def turns(count: int = 30) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


def test_each_message_is_one_request(bench: Bench) -> None:
    async def scenario(rig: Rig) -> None:
        assert rig.pipeline.send(message(1)) and rig.pipeline.send(message(2))
        await turns()
        assert [decode_message(body) for _, _, body in bench.client.posts] == [
            message(1),
            message(2),
        ]
        assert {target for _, target, _ in bench.client.posts} == {"/raft"}
        assert rig.status.active and not bench.news.unreachables

    run(bench, scenario)


def test_in_flight_and_queued_messages_are_bounded(bench: Bench) -> None:
    async def scenario(rig: Rig) -> None:
        bench.client.gate = asyncio.Event()
        for n in range(IN_FLIGHT_MAX):
            assert rig.pipeline.send(message(n))
            await turns()
        assert len(bench.client.posts) == IN_FLIGHT_MAX
        assert all(rig.pipeline.send(message(n)) for n in range(QUEUED_MAX))
        assert not rig.pipeline.send(message(0))
        bench.client.gate.set()
        await turns(200)
        assert len(bench.client.posts) == IN_FLIGHT_MAX + QUEUED_MAX

    run(bench, scenario)


@pytest.mark.parametrize(
    ("status", "headers", "text", "removed"),
    [
        (403, [OF_MEMBER], b"cannot process message from removed member\n", 1),
        (403, [OF_MEMBER], b"cannot process message to mismatch member\n", 0),
        (403, [], b"", 0),
        *((status, [OF_MEMBER], b"cluster ID mismatch\n", 0) for status in (410, 412, 500, 200)),
    ],
)
def test_a_rejected_message_marks_the_peer_unreachable(
    bench: Bench, status: int, headers: list[Header], text: bytes, removed: int
) -> None:
    """The response may come from a proxy, so it must not always be taken for a removal."""

    async def scenario(rig: Rig) -> None:
        bench.client.answer = lambda *_: response(status, text, *headers)
        rig.pipeline.send(message(1))
        await turns()
        assert bench.news.unreachables == [REMOTE_ID] and bench.told_removed == removed
        assert rig.picker.pick() == "http://two:2380" and not rig.status.active

    run(bench, scenario)


def test_a_peer_that_is_down_is_reported_for_each_message(bench: Bench) -> None:
    async def scenario(rig: Rig) -> None:
        bench.client.answer = lambda *_: Unreachable("down")
        for n in range(3):
            rig.pipeline.send(message(n))
        await turns()
        assert bench.news.unreachables == [REMOTE_ID] * 3
        assert bench.counters.of(REMOTE_ID).sent_failures == 3

    run(bench, scenario)


def test_reads_cause_no_dial_while_every_url_of_the_peer_refuses(bench: Bench) -> None:
    plain = Message(MessageType.HEARTBEAT, REMOTE_ID, LOCAL_ID, 1)
    for_read = Message(MessageType.HEARTBEAT, REMOTE_ID, LOCAL_ID, 1, context=b"read")
    vote = Message(MessageType.VOTE, REMOTE_ID, LOCAL_ID, 1, context=b"CampaignTransfer")

    async def scenario(rig: Rig) -> None:
        async def posted_after_dial(host: str, is_refused: bool) -> list[Message]:
            bench.client.posts.clear()
            rig.picker.dialed(f"http://{host}:2380", is_refused=is_refused)
            assert all(map(rig.pipeline.send, (plain, for_read, vote)))
            await turns()
            return [decode_message(body) for _, _, body in bench.client.posts]

        assert await posted_after_dial("one", True) == [plain, for_read, vote]
        assert await posted_after_dial("two", True) == [plain, vote]
        assert await posted_after_dial("one", False) == [plain, for_read, vote]
        assert bench.counters.of(REMOTE_ID).sent_failures == 1

    run(bench, scenario)


def test_a_stopped_pipeline_sends_nothing_more(bench: Bench) -> None:
    async def scenario(rig: Rig) -> None:
        bench.client.gate = asyncio.Event()
        for n in range(10):
            rig.pipeline.send(message(n))
        await turns()
        rig.pipeline.stop()
        bench.client.gate.set()
        await turns(100)
        assert len(bench.client.posts) == IN_FLIGHT_MAX and not bench.news.unreachables

    run(bench, scenario)
