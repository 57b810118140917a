"""Client recipes during outages of a simulated cluster."""

from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from petcd.client import errors as e
from sim.client_io import SimClient
from sim.options import Options
from sim.simulation import Simulation

pytestmark = pytest.mark.slow


class FaultFree(Simulation):
    """A cluster whose members are either all running or all stopped."""

    def __init__(self) -> None:
        super().__init__(Options(seed=1, members=1, features="none", clients=0, watchers=0))
        self._start()

    def end_members(self) -> None:
        for slot in self.slots:
            slot.end(power_lost=False)

    def start_members(self) -> None:
        for slot in self.slots:
            slot.start()

    def run_actor(self, client: SimClient, actor: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run the simulation until `actor` returns."""
        task = client.io.spawn(actor)
        self._until(
            self.schedule.now_s + 300, "the task does not finish", lambda: not task.is_running()
        )


def test_a_service_registers_again_after_a_long_outage() -> None:
    sim = FaultFree()
    client = SimClient(sim, "service")

    async def main() -> None:
        mine = client.registry().register("web", "a:1", ttl=3)
        for _ in range(2):
            async with mine:
                sim.end_members()
                await client.io.sleep(3 + 10 * client._calls.timeout_s)
                assert not mine.is_registered
                sim.start_members()
                await client.io.sleep(10)
                assert mine.is_registered and len(await client.registry().discover("web")) == 1

    sim.run_actor(client, main)


def test_a_lock_waiter_does_not_busy_loop_after_an_outage() -> None:
    """The new leader resets all lease TTLs, even for leases that the client considers lost."""
    sim = FaultFree()
    holder, waiter = SimClient(sim, "holder"), SimClient(sim, "waiter")
    calls = []
    unary = waiter._calls.channel.unary

    async def counted(*arguments):
        calls.append(arguments)
        return await unary(*arguments)

    async def main() -> None:
        async with holder.lock("door", ttl=600):
            waiting = waiter.io.spawn(lambda: waiter.lock("door", ttl=20).acquire())
            await holder.io.sleep(1)
            sim.end_members()
            await holder.io.sleep(25)
            sim.start_members()
            await holder.io.sleep(5)
            calls.clear()
            waiter._calls.channel.unary = counted
            await holder.io.sleep(10)
            assert waiting.is_running() and len(calls) < 20

    sim.run_actor(holder, main)


def test_a_push_fails_after_its_own_timeout() -> None:
    sim = FaultFree()
    client = SimClient(sim, "pusher")

    async def main() -> None:
        queue = client.queue("q")
        await queue.push("1")
        for slot in sim.slots:
            slot.run.process.pause(60)
        before = client.io.now()
        with pytest.raises(e.DeadlineExceeded):
            await queue.push("2", timeout=0.5)
        assert client.io.now() - before <= 0.6 < client._calls.timeout_s

    sim.run_actor(client, main)
