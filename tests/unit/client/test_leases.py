"""Background lease renewal, tested in virtual time."""

import os

import pytest

from petcd.client import errors as e
from petcd.client.aio.leases import Leases
from petcd.client.aio.renewer import Renewer, renew, renew_once
from petcd.wire.lease import (
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
)
from tests.support.clients.virtual_io import VirtualIo

SILENT = None


class FakeChannel:
    """A channel whose keepalive response is `answer(lease_id)`: a TTL, SILENT or a stream error."""

    dial_timeout_s = 2.0
    logins = 0
    round_trip_s = 0.0

    def __init__(self, answer) -> None:
        self.io = VirtualIo()
        self.answer = answer
        self.renewals: list[tuple[float, int]] = []
        self.streams = 0
        self.left = 0

    async def stream(self, path: bytes, metadata=(), until: float = 0.0, **options) -> FakeStream:
        if until <= self.io.now():
            raise e.out_of_time("", unprocessed=True)
        self.streams += 1
        if self.round_trip_s:
            await self.io.sleep(self.round_trip_s)
        return FakeStream(self)

    def leave(self, connection, cause: str = "", in_use: bool = False) -> None:
        self.left += 1

    stream_failed = leave

    def check_of(self, connection, timeout_s: float) -> None:
        pass

    async def sleep_until(self, moment: float) -> None:
        await self.io.sleep(moment - self.io.now())

    async def prepare(self, until: float | None) -> None:
        pass


class FakeStream:
    connection = None

    def __init__(self, channel: FakeChannel) -> None:
        self.channel = channel
        self.answers: list[bytes] = []
        self.error: e.ClientError | None = None
        self.event = channel.io.event()

    def send(self, message: bytes, last: bool = False) -> None:
        lease_id = LeaseKeepAliveRequest.decode(message).ID
        self.channel.renewals.append((round(self.channel.io.now(), 2), lease_id))
        answer = self.channel.answer(lease_id)
        if isinstance(answer, e.ClientError):
            self.error = answer
        elif answer is not SILENT:
            response = LeaseKeepAliveResponse(ID=lease_id, TTL=answer).encode()
            if self.channel.round_trip_s:
                self.channel.io.spawn(lambda: self.deliver_late(response))
            else:
                self.answers.append(response)

    async def deliver_late(self, response: bytes) -> None:
        await self.channel.io.sleep(self.channel.round_trip_s)
        self.answers.append(response)
        self.event.set()
        self.event.clear()

    async def ready(self, timeout_s: float) -> bool:
        if not self.answers and self.error is None:
            await self.event.wait(self.channel.io.now() + timeout_s)
        return bool(self.answers or self.error)

    async def receive(self, timeout_s: float) -> bytes | None:
        assert self.channel.streams < 1000, "no time passes"
        await self.ready(timeout_s)
        return self.take() or self.ended() or None

    def take(self) -> bytes | None:
        return self.answers.pop(0) if self.answers else None

    def ended(self) -> bool:
        if self.error is not None:
            raise self.error
        return False

    def interrupt(self) -> None:
        self.event.set()

    def cancel(self) -> None:
        pass

    tolerate_silence = cancel


def run(channel: FakeChannel, main) -> None:
    channel.io.run(main(Leases(channel)))


def test_all_leases_are_renewed_over_one_stream_after_a_third_of_their_time() -> None:
    channel = FakeChannel(lambda lease_id: lease_id)

    async def main(leases: Leases) -> None:
        short, long = await leases.keep(3, 3), await leases.keep(30, 30)
        await channel.io.sleep(10.5)
        assert not short.lost and not long.lost
        assert 2 < short.remaining() <= 3 and 29 < long.remaining() <= 30

    run(channel, main)
    assert channel.streams == 1
    assert [time for time, lease_id in channel.renewals if lease_id == 30] == [0, 10]
    assert [time for time, lease_id in channel.renewals if lease_id == 3] == list(range(11))


def test_a_lease_is_lost_after_its_ttl_when_no_member_renews_it() -> None:
    """The client tries every member before the lease is lost."""
    times = []
    channel = FakeChannel(lambda lease_id: SILENT)

    async def main(leases: Leases) -> None:
        lease = await leases.keep(7, 9, lambda lost: times.append((channel.io.now(), lost.lost)))
        assert lease.remaining() == 9
        await channel.io.sleep(30)
        assert lease.lost

    run(channel, main)
    assert times == [(pytest.approx(9, abs=0.01), True)]
    assert channel.left >= 5


def test_a_missing_lease_is_lost_immediately_and_other_leases_stay_alive() -> None:
    lost = []
    channel = FakeChannel(lambda lease_id: 0 if lease_id == 7 and channel.io.now() > 5 else 9)

    async def main(leases: Leases) -> None:
        gone, there = await leases.keep(7, 9, lost.append), await leases.keep(8, 9, lost.append)
        await channel.io.sleep(7)
        assert lost == [gone] and not there.lost

    run(channel, main)


def test_a_paused_process_knows_immediately_that_its_lease_is_lost() -> None:
    lost = []
    channel = FakeChannel(lambda lease_id: 9)

    async def main(leases: Leases) -> None:
        lease = await leases.keep(7, 9, lost.append)
        await channel.io.sleep(1)
        channel.io.time += 100
        assert lease.lost and lease.remaining() == 0 and not lost
        await channel.io.sleep(0)
        await channel.io.sleep(0.01)
        assert lost == [lease]

    run(channel, main)


@pytest.mark.parametrize("error", [e.Unavailable("moving"), e.Unavailable(e.NO_LEADER)])
def test_a_lease_outlives_members_that_cannot_renew_it(error) -> None:
    channel = FakeChannel(lambda lease_id: 9 if channel.left >= 3 else error)

    async def main(leases: Leases) -> None:
        lease = await leases.keep(7, 9)
        await channel.io.sleep(60)
        assert not lease.lost

    run(channel, main)


def test_a_late_response_for_one_lease_does_not_keep_another_from_being_renewed() -> None:
    channel = FakeChannel(lambda lease_id: SILENT if lease_id == 600 else 3)

    async def main(leases: Leases) -> None:
        await leases.keep(600, 600)
        await channel.io.sleep(0.5)
        short = await leases.keep(3, 3)
        await channel.io.sleep(20)
        assert not short.lost

    run(channel, main)


def test_the_ttl_of_a_lease_counts_from_the_grant_request() -> None:
    """The member may grant the lease immediately but respond late."""
    channel = FakeChannel(lambda lease_id: SILENT)

    async def unary(*request) -> bytes:
        await channel.io.sleep(2)
        return LeaseGrantResponse(ID=7, TTL=9).encode()

    channel.unary = unary

    async def main(leases: Leases) -> None:
        assert (await leases.grant(9)).remaining() == 7
        await channel.io.sleep(1)

    run(channel, main)


def test_a_child_process_leaves_its_parents_leases_to_the_parent(monkeypatch) -> None:
    lost = []
    channel = FakeChannel(lambda lease_id: 9)

    def fork(leases: Leases) -> None:
        """Simulate a fork, which background jobs do not survive."""
        monkeypatch.setattr(os, "getpid", lambda: -1)
        channel.io._ready.clear()
        channel.io._timers.clear()
        channel.renewals.clear()

    async def main(leases: Leases) -> None:
        await leases.keep(7, 9, lost.append)
        await channel.io.sleep(1)
        fork(leases)
        await leases.keep(8, 9, lost.append)
        await channel.io.sleep(10)

    run(channel, main)
    assert {lease_id for _, lease_id in channel.renewals} == {8} and not lost


def test_a_single_renewal_backs_off_when_streams_break() -> None:
    channel = FakeChannel(lambda lease_id: e.Unavailable("moving"))

    async def main() -> None:
        with pytest.raises(e.DeadlineExceeded):
            await renew_once(channel, 7, 2.0)

    channel.io.run(main())
    assert 5 < channel.streams < 200


def test_a_stopped_lease_is_renewed_no_more_and_nothing_runs_then() -> None:
    lost = []
    channel = FakeChannel(lambda lease_id: 9)

    async def main(leases: Leases) -> None:
        lease = await leases.keep(7, 9, lost.append)
        await channel.io.sleep(4)
        await lease.stop()
        await channel.io.sleep(20)
        assert lease.lost and not lost and not any(job.is_running() for job in leases._jobs)

    run(channel, main)
    assert [time for time, _ in channel.renewals] == [0, 3]


def test_a_command_gets_each_response_until_the_lease_is_gone() -> None:
    answers = [30, 30, 0]
    channel = FakeChannel(lambda lease_id: answers.pop(0))

    async def main() -> list[int]:
        return [answer.TTL async for answer in renew(channel, 7)]

    assert channel.io.run(main()) == [30, 30]
    assert [time for time, _ in channel.renewals] == [0, 10, 20]


def test_a_command_gives_a_silent_server_the_dial_timeout_and_a_second() -> None:
    channel = FakeChannel(lambda lease_id: SILENT)

    async def main() -> list[int]:
        return [answer.TTL async for answer in renew(channel, 7)]

    assert channel.io.run(main()) == []
    assert channel.io.now() == pytest.approx(3, abs=0.01)


def test_leases_can_be_added_and_removed_while_a_step_waits() -> None:
    channel = FakeChannel(lambda lease_id: 9)

    async def main() -> None:
        renewer = Renewer(channel)
        renewer.add(1, 9)
        assert [answer.ID for answer in await renewer.step()] == [1]
        channel.io.spawn(lambda: later(renewer))
        assert await renewer.step() == []  # The step was woken without a response.
        assert [answer.ID for answer in await renewer.step()] == [2]

    async def later(renewer: Renewer) -> None:
        renewer.add(2, 9)

    channel.io.run(main())


@pytest.mark.parametrize("ttl", [2, 4, 10, 60])
@pytest.mark.parametrize("share", [0.1, 0.2, 0.33, 0.5, 0.6, 0.7])
def test_a_late_renewal_counts_from_the_time_it_was_sent(ttl: int, share: float) -> None:
    channel = FakeChannel(lambda lease_id: ttl)

    async def main(leases: Leases) -> None:
        lease = await leases.keep(7, ttl, asked_at=0.0)
        await channel.io.sleep(0.3)
        channel.round_trip_s = share * ttl
        await channel.io.sleep(ttl)
        for _ in range(100):
            await channel.io.sleep(ttl / 17)
            assert lease.lost == (share > 2 / 3)
            assert lease.remaining() <= ttl - channel.round_trip_s + 1e-6

    run(channel, main)
    assert channel.streams <= 2


def test_the_time_that_the_machine_slept_counts_against_a_lease() -> None:
    lost = []
    channel = FakeChannel(lambda lease_id: lease_id)

    async def main(leases: Leases) -> None:
        short, long = await leases.keep(60, 60, lost.append), await leases.keep(100, 100)
        await channel.io.sleep(1)
        channel.io.slept_s = 90
        assert short.state == "closed" and long.remaining() == 9
        await channel.io.sleep(1.1)
        assert lost == [short] and long.remaining() > 98

    run(channel, main)
