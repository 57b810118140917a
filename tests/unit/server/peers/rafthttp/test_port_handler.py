"""The peer port's responses, without sockets. The conformance tests compare them with etcd's."""

import asyncio
import json
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import pytest

from petcd.core.cluster.membership import MemberInfo
from petcd.core.raft.types import ConfState, Message, MessageType, Snapshot, SnapshotMetadata
from petcd.server.peers.rafthttp import incoming_file, snapshot_sink
from petcd.server.peers.rafthttp.messages import encode_message
from petcd.server.peers.rafthttp.port_handler import (
    SNAPSHOTS_MAX,
    PortHandler,
    members_handler,
    peer_limits,
)
from petcd.server.peers.rafthttp.snapshot_sink import SnapshotSink
from petcd.server.peers.rafthttp.streams import MESSAGE_BYTES_MAX, frame
from petcd.storage.snapshots.page_copy import PREAMBLE
from petcd.transport.http import HttpRequest
from tests.support.raft.peer_endpoints import CLUSTER_ID
from tests.support.raft.peer_fakes import LOCAL_ID, REMOTE_ID, Bench, FakeResponder


class FakeNetwork:
    """Peers as a set; remotes as they were met."""

    def __init__(self, bench: Bench) -> None:
        self.context = bench.context
        self.executor = ThreadPoolExecutor(1)
        self.attached: list[Any] = []
        self.remotes: list[tuple[int, list[str]]] = []
        self.known = {REMOTE_ID}
        self.counters = bench.counters.of(REMOTE_ID)

    def peer(self, member_id: int) -> Any:
        return self if member_id in self.known else None

    def attach(self, kind: Any, respond: Any, claim: str) -> None:
        self.attached.append((kind.name, respond))

    def add_remote(self, member_id: int, urls: list[str]) -> None:
        self.remotes.append((member_id, urls))


class Rig:
    def __init__(self, bench: Bench, directory: Path) -> None:
        self.bench = bench
        self.more_wanted = Mock()
        self.directory = directory
        self.network = FakeNetwork(bench)
        self.port_handler = PortHandler(
            cast(Any, self.network), directory, wall=lambda: 1_700_000_000.25
        )

    def request(
        self,
        method: str,
        target: str,
        body: bytes = b"",
        sender: int = REMOTE_ID,
        announced_bytes: int = 0,
    ) -> HttpRequest:
        headers = [
            (b"x-server-from", f"{sender:x}".encode()),
            (b"x-server-version", b"3.5.1"),
            (b"x-min-cluster-version", b"3.0.0"),
            (b"x-etcd-cluster-id", f"{CLUSTER_ID:x}".encode()),
            (b"x-raft-to", f"{LOCAL_ID:x}".encode()),
            (b"x-peerurls", b"http://a:1,http://b:2"),
        ]
        if announced_bytes:
            headers.append((b"content-length", b"%d" % announced_bytes))
        return HttpRequest(method, target, headers, body, "peer:1")

    def ask(self, *arguments: Any, **more: Any) -> FakeResponder:
        respond = FakeResponder()
        self.port_handler.handle(self.request(*arguments, **more), respond)
        return respond

    def open(self, **more: Any) -> tuple[SnapshotSink, FakeResponder]:
        respond = FakeResponder()
        request = self.request("POST", "/raft/snapshot", **more)
        sink = self.port_handler.open_sink(request, respond, self.more_wanted)
        assert isinstance(sink, SnapshotSink)
        return sink, respond


@pytest.fixture
def rig(bench: Bench, tmp_path: Path) -> Rig:
    return Rig(bench, tmp_path)


@pytest.mark.parametrize(("path", "kind"), [("msgapp", "MsgApp v2"), ("message", "Message")])
def test_a_stream_stays_open_and_goes_to_its_peer(rig: Rig, path: str, kind: str) -> None:
    respond = rig.ask("GET", f"/raft/stream/{path}/b2")
    assert respond.status == 200 and not respond.closed
    assert respond.headers[b"x-server-version"] == b"3.5.37"
    assert respond.headers[b"x-etcd-cluster-id"] == f"{CLUSTER_ID:x}".encode()
    assert rig.network.attached == [(f"stream {kind}", respond)]


def test_a_removed_member_gets_no_stream(rig: Rig) -> None:
    rig.bench.news.removed.add(REMOTE_ID)
    respond = rig.ask("GET", "/raft/stream/msgapp/b2")
    assert (respond.status, respond.body) == (410, b"removed member\n")


def test_an_unknown_member_gets_no_stream_but_is_remembered(rig: Rig) -> None:
    respond = rig.ask("GET", "/raft/stream/msgapp/77", sender=0x77)
    assert (respond.status, respond.body) == (404, b"error sender not found\n")
    assert rig.network.remotes == [(0x77, ["http://a:1", "http://b:2"])]


def test_a_message_is_delivered(rig: Rig) -> None:
    message = Message(MessageType.PROP, LOCAL_ID, REMOTE_ID)
    respond = rig.ask("POST", "/raft", encode_message(message))
    assert respond.status == 204 and rig.bench.news.messages == [message]


def test_a_message_of_a_removed_member_is_rejected(rig: Rig) -> None:
    rig.bench.news.removed.add(REMOTE_ID)
    message = Message(MessageType.PROP, LOCAL_ID, REMOTE_ID)
    respond = rig.ask("POST", "/raft", encode_message(message))
    assert (respond.status, respond.body) == (
        403,
        b"cannot process message from removed member\n",
    )
    assert not rig.bench.news.messages


def test_a_removed_member_is_not_remembered(rig: Rig) -> None:
    rig.bench.news.removed.add(0x77)
    message = Message(MessageType.PROP, LOCAL_ID, 0x77)
    assert rig.ask("POST", "/raft", encode_message(message), sender=0x77).status == 403
    assert rig.network.remotes == []


def test_the_probe_returns_the_time(rig: Rig) -> None:
    respond = rig.ask("GET", "/raft/probing")
    assert respond.body == b'{"OK":true,"Now":"2023-11-14T22:13:20.250000Z"}\n'


def test_members_are_listed_by_their_peer_urls(rig: Rig) -> None:
    members = [
        MemberInfo(1, ("http://z:2380",), "z", ("http://z:2379",)),
        MemberInfo(2, ("http://a:2380",), is_learner=True),
    ]
    rig.port_handler.routes["/members"] = members_handler(CLUSTER_ID, lambda: members)
    respond = rig.ask("GET", "/members")
    assert json.loads(respond.body) == [
        {"id": 2, "peerURLs": ["http://a:2380"], "isLearner": True},
        {"id": 1, "peerURLs": ["http://z:2380"], "name": "z", "clientURLs": ["http://z:2379"]},
    ]
    assert respond.headers[b"x-etcd-cluster-id"] == f"{CLUSTER_ID:x}".encode()


def test_a_request_from_another_cluster_is_rejected(rig: Rig) -> None:
    """etcd members omit their cluster ID from most requests, and are served."""
    routes = rig.port_handler.routes
    routes["/members/hashkv"] = lambda request, respond: respond.send(200, [], b"{}")
    for target in ("/members/hashkv", "/raft/probing"):
        for named, status in ((b"77", 412), (f"{CLUSTER_ID:x}".encode(), 200), (None, 200)):
            headers = [] if named is None else [(b"x-etcd-cluster-id", named)]
            respond = FakeResponder()
            rig.port_handler.handle(HttpRequest("GET", target, headers, b"", "peer:1"), respond)
            assert respond.status == status
            if status == 412:
                assert respond.body == b"cluster ID mismatch\n"
                assert respond.headers[b"x-etcd-cluster-id"] == f"{CLUSTER_ID:x}".encode()


def test_a_handler_without_a_row_is_not_served(rig: Rig) -> None:
    rig.port_handler.routes["/petcd/new"] = lambda request, respond: respond.send(200, [], b"")
    assert rig.ask("GET", "/petcd/new").status == 404


def test_a_web_page_cannot_use_the_peer_port(rig: Rig) -> None:
    asked: list[object] = []
    rig.port_handler.routes["/members/promote/"] = lambda request, respond: asked.append(request)
    respond, headers = FakeResponder(), [(b"origin", b"http://page.example")]
    rig.port_handler.handle(HttpRequest("POST", "/members/promote/1", headers, b"", ""), respond)
    assert (respond.status, asked) == (403, [])


def test_routes_with_a_slash_serve_what_is_below(rig: Rig) -> None:
    asked: list[str] = []
    rig.port_handler.routes["/members/promote/"] = lambda request, respond: asked.append(
        request.target
    )
    rig.ask("POST", "/members/promote/12")
    rig.ask("POST", "/members/promote/12/more?x=y")
    assert asked == ["/members/promote/12", "/members/promote/12/more?x=y"]
    assert rig.ask("GET", "/members/promote").status == 404
    assert rig.ask("GET", "*").status == 404


# -- snapshots ---------------------------------------------------------------------------------


def snapshot(index: int = 0x2A, data: bytes = b"") -> bytes:
    metadata = SnapshotMetadata(ConfState(), index, 1)
    return frame(
        Message(MessageType.SNAP, LOCAL_ID, REMOTE_ID, 1, snapshot=Snapshot(data, metadata))
    )


def run(scenario: Callable[[], Awaitable[None]]) -> None:
    async def main() -> None:
        async with asyncio.timeout(20):
            await scenario()

    asyncio.run(main())


async def until(true: Callable[[], bool]) -> None:
    while not true():
        await asyncio.sleep(0)


@pytest.mark.parametrize("size", [1, 7, 1 << 20])
@pytest.mark.parametrize("preamble", [b"", PREAMBLE], ids=["bbolt", "pages"])
def test_a_snapshot_is_saved_however_it_comes(rig: Rig, size: int, preamble: bytes) -> None:
    content = bytes(range(256))

    async def scenario() -> None:
        sink, respond = rig.open()
        body = preamble + snapshot() + content
        for start in range(0, len(body), size):
            sink.write(body[start : start + size])
        sink.end()
        await until(lambda: respond.closed)
        assert respond.status == 204
        ((_, path),) = rig.bench.news.snapshots
        assert path.name == "000000000000002a.snap.db" and path.read_bytes() == content
        assert [p.name for p in rig.directory.iterdir()] == [path.name]

    run(scenario)


def test_a_snapshot_for_another_member_is_rejected(rig: Rig) -> None:
    """Its sender takes our address for that member's."""

    async def scenario() -> None:
        sink, respond = rig.open()
        metadata = SnapshotMetadata(ConfState(), 7, 1)
        message = Message(MessageType.SNAP, 0x77, REMOTE_ID, 1, snapshot=Snapshot(b"", metadata))
        sink.write(frame(message))
        assert (respond.status, respond.body) == (412, b"to field mismatch\n")

    run(scenario)


def test_a_snapshot_without_a_file_is_an_empty_file(rig: Rig) -> None:
    async def scenario() -> None:
        sink, respond = rig.open()
        sink.write(snapshot())
        sink.end()
        await until(lambda: respond.closed)
        assert rig.bench.news.snapshots[0][1].read_bytes() == b""

    run(scenario)


def test_a_sender_is_held_back_while_the_disk_is_slow(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_sink, "WAITING_BYTES_MAX", 1000)

    async def scenario() -> None:
        sink, respond = rig.open()
        sink.write(snapshot())
        assert not sink.full
        sink.write(b"x" * 1000)
        assert sink.full
        await until(lambda: not sink.full)
        assert rig.more_wanted.called
        sink.end()
        await until(lambda: respond.closed)

    run(scenario)


def test_a_lost_sender_leaves_no_file(rig: Rig) -> None:
    async def scenario() -> None:
        sink, respond = rig.open()
        sink.write(snapshot() + b"x" * 1000)
        await until(lambda: bool(list(rig.directory.iterdir())))
        respond.lose()
        await until(lambda: not list(rig.directory.iterdir()))
        assert not rig.bench.news.snapshots

    run(scenario)


def test_a_sender_that_is_lost_while_the_disk_syncs_leaves_no_file(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It was under its name afterwards, and stayed until the next start."""
    syncing, lost = threading.Event(), threading.Event()

    def fsync(descriptor: int) -> None:
        syncing.set()
        lost.wait(10)

    monkeypatch.setattr(incoming_file.os, "fsync", fsync)

    async def scenario() -> None:
        sink, respond = rig.open()
        sink.write(snapshot() + b"x" * 1000)
        sink.end()
        await until(syncing.is_set)
        respond.lose()
        await asyncio.sleep(0)
        lost.set()
        await until(lambda: not list(rig.directory.iterdir()))
        assert not rig.bench.news.snapshots

    run(scenario)


def test_a_snapshot_that_does_not_fit_on_disk_is_rejected_before_its_body(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(incoming_file, "catch_up_copies", lambda has_holes: 1 << 60)

    async def scenario() -> None:
        sink, respond = rig.open(announced_bytes=1000)
        sink.write(snapshot())
        await until(lambda: respond.closed)
        assert respond.status == 500
        assert respond.body.startswith(b"failed to save KV snapshot (No space left on device: ")
        assert not list(rig.directory.iterdir())
        assert rig.bench.counters.of(REMOTE_ID).snapshot_receives.failures == 1

    run(scenario)


def test_a_snapshot_of_unknown_size_is_aborted_before_the_disk_is_full(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    """etcd members send snapshots without a length."""
    monkeypatch.setattr(incoming_file, "catch_up_copies", lambda has_holes: 1 << 60)

    async def scenario() -> None:
        sink, respond = rig.open()
        sink.write(snapshot() + b"x")
        await until(lambda: respond.closed)
        assert respond.status == 500
        assert b"No space left on device" in respond.body
        await until(lambda: not list(rig.directory.iterdir()))

    run(scenario)


def test_a_disk_that_cannot_be_written_is_reported_to_the_sender(rig: Rig) -> None:
    async def scenario() -> None:
        rig.port_handler = PortHandler(cast(Any, rig.network), rig.directory / "absent")
        sink, respond = rig.open()
        sink.write(snapshot() + b"x")
        await until(lambda: respond.closed)
        assert respond.status == 500
        assert respond.body == b"failed to save KV snapshot (No such file or directory)\n"
        assert rig.bench.counters.of(REMOTE_ID).snapshot_receives.failures == 1

    run(scenario)


def test_an_existing_snapshot_file_is_not_overwritten(rig: Rig) -> None:
    (rig.directory / "000000000000002a.snap.db").write_bytes(b"first")

    async def scenario() -> None:
        sink, respond = rig.open()
        sink.write(snapshot() + b"second")
        sink.end()
        await until(lambda: respond.closed)
        assert respond.status == 204
        await until(lambda: len(list(rig.directory.iterdir())) == 1)
        assert rig.bench.news.snapshots[0][1].read_bytes() == b"first"

    run(scenario)


@pytest.mark.parametrize(
    ("head", "status", "text"),
    [
        ((MESSAGE_BYTES_MAX + 1).to_bytes(8, "big"), 400, b"limit exceeded"),
        (b"\0" * 7 + b"\x02\x08\xff", 400, b"failed to decode raft message"),
        (frame(Message(MessageType.APP, LOCAL_ID, REMOTE_ID)), 400, b"wrong raft message type"),
    ],
)
def test_an_invalid_snapshot_header_is_rejected(
    rig: Rig, head: bytes, status: int, text: bytes
) -> None:
    sink, respond = rig.open()
    sink.write(head)
    assert respond.status == status and text in respond.body


def test_a_body_that_ends_inside_the_snapshot_header_is_rejected(rig: Rig) -> None:
    sink, respond = rig.open()
    sink.write(snapshot()[:-1])
    sink.end()
    assert respond.status == 400


def test_concurrent_incoming_snapshots_are_limited(rig: Rig) -> None:
    opened = [rig.open() for _ in range(SNAPSHOTS_MAX)]
    assert rig.open()[1].status == 503
    opened[0][1].lose()
    assert rig.open()[1].status == 0
    assert rig.open()[1].status == 503


def test_only_raft_messages_get_the_large_body_limit() -> None:
    limits = peer_limits()
    assert limits.body_bytes_max("/raft") == MESSAGE_BYTES_MAX
    for target in ("/leases", "/leases/internal", "/members/promote/1", "/raft/snapshot"):
        assert limits.body_bytes_max(target) <= 4 << 20
