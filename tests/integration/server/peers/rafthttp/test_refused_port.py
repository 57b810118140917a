"""When the network reports that a peer's process has probably exited."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import uvloop

from petcd.server.peers.rafthttp import peer as peer_module
from petcd.server.peers.rafthttp.peer import Peer
from petcd.server.peers.rafthttp.stream_kind import APPEND, MESSAGE
from petcd.server.peers.rafthttp.stream_reader import DIAL_EVERY_S, REDIAL_FIRST_S
from petcd.transport.http1.client import Unreachable
from petcd.wire.doctor import CRASHED, SHUT_DOWN
from tests.support.raft.peer_endpoints import Endpoint
from tests.support.raft.peer_fakes import REMOTE_ID, Bench, FakeResponder


class Rig:
    """A peer whose two incoming streams have been open for a second."""

    def __init__(self, bench: Bench, urls: list[str]) -> None:
        self.bench = bench
        self.peer = Peer(
            context=bench.context,
            member_id=REMOTE_ID,
            urls=urls,
            executor=ThreadPoolExecutor(1),
            wall=lambda: 0.0,
        )
        self.streams = bench.client.streams
        for stream in self.streams:
            stream.answers(200)
        bench.clock.pass_by(1.0)

    def fail(self, error: Exception, then_s: float = 0.0, count: int = 2) -> None:
        """Fail the newest `count` connections or connection attempts, and let time pass."""
        for stream in self.streams[-count:]:
            stream.sink.failed(error)
        self.bench.clock.pass_by(then_s)

    @property
    def is_reported(self) -> bool:
        return REMOTE_ID in self.bench.news.refusals


MakeRig = Callable[..., Rig]


@pytest.fixture
def make_rig(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> MakeRig:
    monkeypatch.setattr(peer_module, "Prober", Mock())  # it needs an event loop
    return lambda *urls: Rig(bench, list(urls) or ["http://one:2380"])


def test_closed_streams_and_a_refused_dial_are_reported(make_rig: MakeRig) -> None:
    rig = make_rig()
    rig.fail(ConnectionResetError())
    assert not rig.is_reported
    rig.fail(ConnectionRefusedError())
    assert rig.is_reported


@pytest.mark.parametrize("error", [ConnectionResetError(), Unreachable("i/o timeout"), OSError()])
def test_other_failures_are_not_reported(make_rig: MakeRig, error: Exception) -> None:
    rig = make_rig()
    for _ in range(5):
        rig.fail(error, DIAL_EVERY_S)
    assert not rig.is_reported


def test_connection_refused_is_not_reported_while_an_incoming_stream_is_open(
    make_rig: MakeRig,
) -> None:
    rig = make_rig()
    rig.fail(ConnectionResetError(), count=1)
    rig.fail(ConnectionRefusedError(), count=1)
    assert not rig.is_reported


def test_connection_refused_is_reported_only_once_the_outgoing_streams_are_closed(
    make_rig: MakeRig,
) -> None:
    rig = make_rig()
    response: Any = FakeResponder()
    rig.peer.attach(MESSAGE, response)
    rig.fail(ConnectionResetError())
    rig.fail(ConnectionRefusedError(), REDIAL_FIRST_S)
    assert not rig.is_reported
    response.on_close()
    rig.fail(ConnectionRefusedError())
    assert rig.is_reported


@pytest.mark.parametrize(
    ("error", "stop"),
    [(None, SHUT_DOWN), (ConnectionResetError(), CRASHED), (Unreachable("i/o timeout"), "")],
)
def test_the_end_of_its_streams_shows_how_a_peer_has_stopped(make_rig, error, stop) -> None:
    rig = make_rig()
    for stream in list(rig.streams):
        stream.sink.failed(error) if error else stream.sink.end()
    rig.bench.clock.pass_by(0)
    for _ in range(3):
        rig.fail(ConnectionRefusedError(), DIAL_EVERY_S)
    assert rig.peer.last_stop == stop
    assert str(rig.bench.context.log.lines).count("a peer has stopped") == bool(stop)
    rig.peer.attach(MESSAGE, FakeResponder())
    assert not rig.peer.last_stop


def test_a_link_is_one_way_only_after_a_refusal_by_a_connected_peer(make_rig: MakeRig) -> None:
    rig = make_rig()
    rig.fail(ConnectionResetError())
    rig.fail(ConnectionRefusedError(), DIAL_EVERY_S)
    for kind in (APPEND, MESSAGE):
        response: Any = FakeResponder()
        rig.peer.attach(kind, response)
    assert not rig.peer.is_one_way
    rig.fail(ConnectionRefusedError(), DIAL_EVERY_S)
    assert rig.peer.is_one_way
    rig.fail(Unreachable("i/o timeout"))
    assert not rig.peer.is_one_way


def test_connection_refused_is_reported_only_if_it_occurs_on_every_url(make_rig: MakeRig) -> None:
    rig = make_rig("http://one:2380", "http://two:2380")
    rig.fail(ConnectionResetError())
    for error in (ConnectionRefusedError(), Unreachable("i/o timeout"), ConnectionRefusedError()):
        rig.fail(error, DIAL_EVERY_S)
    assert not rig.is_reported
    rig.fail(ConnectionRefusedError())
    assert rig.is_reported


def test_the_dials_after_a_lost_stream_start_quickly_and_back_off(make_rig: MakeRig) -> None:
    rig = make_rig()
    rig.fail(ConnectionResetError())
    for interval_s in (0.005, 0.01, 0.02, 0.04, 0.08, 0.1, 0.1):
        dials = len(rig.streams)
        rig.fail(ConnectionResetError(), 0.9 * interval_s)
        assert len(rig.streams) == dials
        rig.bench.clock.pass_by(0.1 * interval_s)
        assert len(rig.streams) == dials + 2


def test_streams_that_keep_closing_are_not_dialed_quickly(make_rig: MakeRig) -> None:
    rig = make_rig()
    for _ in range(1_000):
        for stream in [stream for stream in rig.streams[-2:] if not stream.closed]:
            stream.answers(200)
            stream.sink.end()
        rig.bench.clock.pass_by(0.001)
    assert len(rig.streams) <= 2 * 16


def test_a_peer_that_closes_its_sockets_is_reported(tmp_path: Path) -> None:
    async def scenario() -> None:
        a, b = await Endpoint(1, tmp_path).start(), await Endpoint(2, tmp_path).start()
        try:
            a.knows(b)
            b.knows(a)
            async with asyncio.timeout(20):
                while not a.network.is_streaming_from(b.id, b.url):
                    await asyncio.sleep(0.001)
            assert a.news.refusals == []
            await b.stop()
            await a.news.until(lambda: b.id in a.news.refusals)
        finally:
            await a.stop()

    uvloop.run(scenario())
