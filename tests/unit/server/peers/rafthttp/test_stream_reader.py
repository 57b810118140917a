"""The life of a stream that we read: dialled, open, silent, rejected, dialled again."""

import pytest

from petcd.core.raft.types import Message, MessageType
from petcd.server.peers.rafthttp.context import DEFAULT_TIMEOUTS, PeerStatus
from petcd.server.peers.rafthttp.identity import Identity
from petcd.server.peers.rafthttp.stream_kind import MESSAGE
from petcd.server.peers.rafthttp.stream_reader import DIAL_EVERY_S, StreamReader
from petcd.server.peers.rafthttp.streams import MessageWriter, frame
from petcd.server.peers.rafthttp.url_picker import UrlPicker
from petcd.storage.snapshots import page_copy
from petcd.transport.http import Header
from petcd.transport.http1.client import Unreachable
from tests.support.raft.peer_endpoints import CLUSTER_ID
from tests.support.raft.peer_fakes import LOCAL_ID, OF_MEMBER, REMOTE_ID, Bench, FakeStream

SILENCE_MAX_S = DEFAULT_TIMEOUTS.read_s


class Rig:
    """A reader of the message stream of a peer with two URLs."""

    def __init__(self, bench: Bench) -> None:
        self.bench = bench
        self.status = PeerStatus(bench.context, REMOTE_ID)
        picker = UrlPicker(["http://one:2380/", "http://two:2380"])
        self.reader = StreamReader(
            context=bench.context,
            peer_id=REMOTE_ID,
            kind=MESSAGE,
            picker=picker,
            status=self.status,
            refused=lambda: None,
        )
        self.reader.start()

    @property
    def streams(self) -> list[FakeStream]:
        return self.bench.client.streams

    def wait(self, seconds: float) -> None:
        """Time passes, with a tick each half second."""
        for _ in range(round(seconds * 2)):
            self.bench.clock.pass_by(0.5)
            self.reader.tick(self.bench.clock.now)


@pytest.fixture
def rig(bench: Bench) -> Rig:
    return Rig(bench)


def test_the_dial_identifies_the_local_member_and_the_target(rig: Rig) -> None:
    (stream,) = rig.streams
    assert (stream.url, stream.target) == (
        "http://one:2380",
        f"/raft/stream/message/{LOCAL_ID:x}",
    )
    assert stream.headers == {
        b"x-server-from": f"{LOCAL_ID:x}".encode(),
        b"x-server-version": b"3.5.37",
        b"x-min-cluster-version": b"3.0.0",
        b"x-etcd-cluster-id": f"{CLUSTER_ID:x}".encode(),
        b"x-raft-to": b"b2",
        b"x-petcd-pages": page_copy.FORMAT,
        b"x-peerurls": b"http://here:2380",
    }


def test_messages_are_handed_over_and_heartbeats_of_the_link_are_not(rig: Rig) -> None:
    message = Message(MessageType.APP_RESP, LOCAL_ID, REMOTE_ID, 1, index=4)
    rig.streams[0].answers(200, MessageWriter.heartbeat + frame(message))
    assert rig.bench.news.messages == [message] and rig.reader.reading and rig.status.active


def test_messages_of_removed_members_and_for_others_are_dropped(rig: Rig) -> None:
    rig.bench.news.removed.add(0xBAD)
    for to, sender in ((LOCAL_ID, 0xBAD), (0xC3, REMOTE_ID)):
        rig.streams[0].answers(200, frame(Message(MessageType.APP_RESP, to, sender, 1)))
    assert rig.bench.news.messages == []


def test_a_stream_that_ends_is_dialled_again_and_the_peer_stays_active(rig: Rig) -> None:
    rig.streams[0].answers(200)
    rig.wait(2)
    rig.streams[0].sink.end()
    rig.bench.clock.pass_by(0)
    assert len(rig.streams) == 2 and rig.status.active
    assert rig.streams[1].url == "http://one:2380"


def test_a_failed_dial_is_repeated_at_the_next_url_after_a_delay(rig: Rig) -> None:
    for attempt in range(4):
        assert len(rig.streams) == attempt + 1
        rig.streams[-1].sink.failed(Unreachable("refused"))
        rig.bench.clock.pass_by(DIAL_EVERY_S * 0.9)
        assert len(rig.streams) == attempt + 1
        rig.bench.clock.pass_by(DIAL_EVERY_S * 0.1)
    assert [s.url for s in rig.streams][:4] == ["http://one:2380", "http://two:2380"] * 2
    assert not rig.status.active


def test_a_silent_stream_is_cut_and_one_with_heartbeats_is_not(rig: Rig) -> None:
    stream = rig.streams[0]
    stream.answers(200)
    for _ in range(5):
        rig.wait(SILENCE_MAX_S - 1)
        stream.sink.body(MessageWriter.heartbeat)
    assert not stream.closed
    rig.wait(SILENCE_MAX_S + 1)
    assert stream.closed and not rig.status.active and len(rig.streams) == 2


def test_a_dial_without_a_response_times_out(rig: Rig) -> None:
    rig.wait(SILENCE_MAX_S + 1)
    assert rig.streams[0].closed and len(rig.streams) == 2


def test_malformed_bytes_cut_the_stream(rig: Rig) -> None:
    rig.streams[0].answers(200, b"\xff" * 8)
    assert rig.streams[0].closed and not rig.status.active
    assert rig.bench.counters.of(REMOTE_ID).received_failures == 1
    rig.bench.clock.pass_by(DIAL_EVERY_S)
    assert len(rig.streams) == 2


def test_half_a_message_of_a_lost_stream_is_forgotten(rig: Rig) -> None:
    message = Message(MessageType.APP_RESP, LOCAL_ID, REMOTE_ID, 1, index=4)
    rig.streams[0].answers(200, frame(message)[:20])
    rig.streams[0].sink.failed(ConnectionResetError())
    rig.bench.clock.pass_by(1)
    rig.streams[1].answers(200, frame(message))
    assert rig.bench.news.messages == [message]


@pytest.mark.parametrize(
    ("status", "headers", "text", "told", "removed"),
    [
        (410, [OF_MEMBER], b"removed member\n", "permanently removed", 1),
        (410, [], b"Gone", "410: Gone", 0),
        (403, [OF_MEMBER], b"", "unexpected http status 403", 0),
        (403, [], b"Forbidden", "403: Forbidden", 0),
        (412, [OF_MEMBER], b"cluster ID mismatch\n", "cluster ID mismatch", 0),
        (412, [OF_MEMBER], b"incompatible version\n", "incompatible version", 0),
        (404, [OF_MEMBER], b"error sender not found\n", "404: error sender not found", 0),
        (503, [], b"", "unexpected http status 503", 0),
    ],
)
def test_a_rejected_dial_is_logged_and_retried(
    rig: Rig, status: int, headers: list[Header], text: bytes, told: str, removed: int
) -> None:
    """The response may come from a proxy, so it must not always be taken for a removal."""
    rig.streams[0].answers(status, text, *headers)
    assert rig.bench.told_removed == removed and not rig.status.active
    assert any(told in str(fields.get("error")) for _, fields in rig.bench.log.lines)
    rig.bench.clock.pass_by(DIAL_EVERY_S)
    assert len(rig.streams) == 2


def test_a_removal_is_logged_once_though_every_dial_reports_it(bench: Bench) -> None:
    rigs = [Rig(bench), Rig(bench)]
    for _ in range(5):
        for stream in bench.client.streams[-len(rigs) :]:
            stream.answers(410, b"removed member\n", OF_MEMBER)
        bench.clock.pass_by(DIAL_EVERY_S)
    ignored = [line for line in bench.log.lines if "ignored by remote peer" in line[0]]
    assert len(ignored) == 1 and bench.told_removed == 10


def test_a_stopped_reader_dials_no_more(rig: Rig) -> None:
    rig.streams[0].sink.failed(Unreachable("refused"))
    rig.reader.stop()
    rig.wait(10)
    assert len(rig.streams) == 1


def test_stopping_cuts_an_open_stream(rig: Rig) -> None:
    rig.streams[0].answers(200)
    rig.reader.stop()
    assert rig.streams[0].closed


def test_a_stream_ends_once_the_peer_turns_out_to_have_another_history(rig, monkeypatch) -> None:
    rig.streams[0].answers(200, b"", (b"x-petcd-timeline", b"=01"))
    monkeypatch.setattr(Identity, "rejects", lambda self, sender, lineage: lineage.timeline == 1)
    rig.streams[0].sink.body(frame(Message(MessageType.APP_RESP, LOCAL_ID, REMOTE_ID, 1)))
    assert rig.streams[0].closed and not rig.bench.news.messages
