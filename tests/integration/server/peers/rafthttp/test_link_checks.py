"""When the prober sends large requests, and what a check for doctor reports."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from petcd.server.peers.rafthttp.prober import LARGE_BYTES, PROBES_PER_LARGE, Prober
from petcd.server.peers.rafthttp.url_picker import UrlPicker
from petcd.transport.http1.client import HandshakeStalled, Unreachable
from petcd.transport.http1.connection import TlsFailed
from tests.support.raft.peer_fakes import Bench, response

HEALTHY = response(200, b'{"OK":true,"Now":"2023-11-14T22:13:20Z"}')


class Link(Bench):
    """A link on whose new connections a request of at least `hangs_from` bytes gets no response."""

    def __init__(self) -> None:
        super().__init__()
        self.large, self.took_s, self.hangs_from = 0, 0.0, float("inf")
        self.failure: Exception | None = None
        self.client.answer, self.client.post = lambda *_: HEALTHY, self.post
        self.prober = Prober(self.context, 0xB2, UrlPicker(["http://one:2380"]), lambda: 1.7e9)
        self.prober.stop()  # The tests run the rounds.

    async def post(self, url, target, headers, length, *rest) -> None:
        self.large += length == LARGE_BYTES
        self.clock.pass_by(self.took_s)
        if self.failure:
            raise self.failure
        if length >= self.hangs_from:
            await asyncio.Event().wait()

    async def large_requests_in(self, rounds: int) -> int:
        self.large = 0
        for _ in range(rounds):
            await self.prober.run_round()
        return self.large


def run(scenario: Callable[[Link], Awaitable[None]]) -> None:
    async def main() -> None:
        link = Link()
        assert await link.large_requests_in(1) == 1
        await scenario(link)

    asyncio.run(main())


def test_large_requests_are_rare_unless_the_link_is_suspect_or_slow() -> None:
    async def scenario(link: Link) -> None:
        assert await link.large_requests_in(2 * PROBES_PER_LARGE) == 2
        link.prober.suspect()
        assert await link.large_requests_in(3) == 1
        link.client.answer = lambda *_: Unreachable("down")
        assert await link.large_requests_in(1) == 0
        link.client.answer, link.took_s = lambda *_: HEALTHY, 0.5
        assert await link.large_requests_in(3) == 3
        assert link.prober.check() is None

    run(scenario)


@pytest.mark.parametrize("rounds_before", [0, 1])
@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (ConnectionRefusedError, "cannot open a new connection"),
        (Unreachable, "cannot open a new connection"),
        (HandshakeStalled, "large requests time out"),
        (TlsFailed, "unhealthy status"),
    ],
)
def test_failing_connections_are_logged_within_two_rounds(kind, text, rounds_before) -> None:
    async def scenario(link: Link) -> None:
        assert await link.large_requests_in(rounds_before) == 0
        link.failure = kind("the reason")
        await link.large_requests_in(2)
        assert link.log.has(text) and link.prober.error == "the reason"
        assert link.prober.has_tls_error == (kind is TlsFailed)

    run(scenario)


def test_a_handshake_has_the_whole_dial_timeout_to_stall() -> None:
    async def stall(*_: object) -> None:
        await asyncio.sleep(0.2)
        raise HandshakeStalled

    async def scenario(link: Link) -> None:
        link.context.timeouts = replace(link.context.timeouts, read_s=0.125)
        link.client.post = stall
        await link.prober.probe_new_connection()
        assert link.log.has("large requests time out")

    run(scenario)


def test_callers_share_one_check_per_probe_interval() -> None:
    async def scenario(link: Link) -> None:
        for expected in (2, 3):
            check = link.prober.check()
            assert link.prober.check() is check
            await check
            assert link.prober.check() is None and link.large == expected
            link.clock.pass_by(5)
        assert not link.log.lines

    run(scenario)


@pytest.mark.parametrize(
    ("hangs_from", "text"), [(1500, "large requests time out"), (0, "cannot open a new connection")]
)
def test_one_check_names_the_fault_and_the_next_round_ends_it(hangs_from: int, text: str) -> None:
    async def scenario(link: Link) -> None:
        link.hangs_from = hangs_from
        await link.prober.check()
        assert link.log.has(text) and len(link.log.lines) == 1 and link.prober.error
        link.hangs_from = float("inf")
        await link.prober.run_round()
        assert not link.prober.error

    run(scenario)


def test_a_paused_peer_is_not_taken_for_a_link_fault() -> None:
    async def scenario(link: Link) -> None:
        link.hangs_from, link.client.gate = 0, asyncio.Event()
        await link.prober.check()
        assert not link.log.lines

    run(scenario)
