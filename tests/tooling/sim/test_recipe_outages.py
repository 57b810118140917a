"""Recipes of programs that are cut off, on members that run in a simulated world."""

from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from petcd.client import errors as e
from sim.client_io import SimClient
from sim.options import Options
from sim.world import World

pytestmark = pytest.mark.slow


class Calm(World):
    """A cluster whose members are all there, or all gone."""

    def __init__(self) -> None:
        super().__init__(Options(seed=1, members=1, features="none", clients=0, watchers=0))
        self._start()

    def end_members(self) -> None:
        for slot in self.slots:
            slot.end(power_lost=False)

    def start_members(self) -> None:
        for slot in self.slots:
            slot.start()

    def play(self, client: SimClient, actor: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Until it has returned."""
        task = client.io.spawn(actor)
        self._until(self.schedule.now_s + 300, "it takes for ever", lambda: not task.is_running())


def test_a_service_registers_again_after_a_long_outage() -> None:
    world = Calm()
    client = SimClient(world, "service")

    async def main() -> None:
        mine = client.registry().register("web", "a:1", ttl=3)
        for _ in range(2):
            async with mine:
                world.end_members()
                await client.io.sleep(3 + 10 * client._calls.timeout_s)
                assert not mine.is_registered
                world.start_members()
                await client.io.sleep(10)
                assert mine.is_registered and len(await client.registry().discover("web")) == 1

    world.play(client, main)


def test_who_waits_for_a_lock_does_not_ask_without_a_pause_after_an_outage() -> None:
    """The new leader gives all leases their whole time again, also those that are lost here."""
    world = Calm()
    holder, waiter = SimClient(world, "holder"), SimClient(world, "waiter")
    calls = []
    unary = waiter._calls.channel.unary

    async def counted(*arguments):
        calls.append(arguments)
        return await unary(*arguments)

    async def main() -> None:
        async with holder.lock("door", ttl=600):
            waiting = waiter.io.spawn(lambda: waiter.lock("door", ttl=20).acquire())
            await holder.io.sleep(1)
            world.end_members()
            await holder.io.sleep(25)
            world.start_members()
            await holder.io.sleep(5)
            calls.clear()
            waiter._calls.channel.unary = counted
            await holder.io.sleep(10)
            assert waiting.is_running() and len(calls) < 20

    world.play(holder, main)


def test_a_push_is_given_up_when_its_own_time_is_over() -> None:
    world = Calm()
    client = SimClient(world, "pusher")

    async def main() -> None:
        queue = client.queue("q")
        await queue.push("1")
        for slot in world.slots:
            slot.run.process.pause(60)
        before = client.io.now()
        with pytest.raises(e.DeadlineExceeded):
            await queue.push("2", timeout=0.5)
        assert client.io.now() - before <= 0.6 < client._calls.timeout_s

    world.play(client, main)
