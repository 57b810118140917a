"""Client recipes during outages of a simulated cluster."""

from collections.abc import Callable, Coroutine
from functools import partial
from itertools import permutations
from typing import Any

import pytest

from petcd.client import errors as e
from petcd.client.aio.recipes.counter import Counter
from sim.client_io import SimClient
from sim.options import Options
from sim.simulation import Simulation

pytestmark = pytest.mark.slow


class FaultFree(Simulation):
    """A cluster whose members are either all running or all stopped."""

    def __init__(self, members: int = 1) -> None:
        super().__init__(Options(seed=1, members=members, features="none", clients=0, watchers=0))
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


def test_many_clients_of_one_counter_rarely_lose_a_race(monkeypatch) -> None:
    sim, totals, reads, read = FaultFree(3), [], [], Counter._read
    clients = [SimClient(sim, f"adder-{number}") for number in range(30)]
    monkeypatch.setattr(Counter, "_read", lambda *given: reads.append(1) or read(*given))

    async def add(client: SimClient) -> None:
        async with client.counter("sum", ttl=600) as counter:
            totals.extend([await counter.add(timeout=60) for _ in range(15)])
        assert sim.schedule.now_s < 3 + 7  # One client needs 5.4 simulated seconds for all writes.

    async def main() -> None:
        await clients[0].io.sleep(3)
        tasks = [client.io.spawn(partial(add, client)) for client in clients]
        while any(task.is_running() for task in tasks):
            await clients[0].io.sleep(1)

    sim.run_actor(clients[0], main)
    assert sorted(totals) == list(range(1, 451)) and len(reads) < 1.7 * 450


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
        async with holder.lock("shared", ttl=600):
            waiting = waiter.io.spawn(lambda: waiter.lock("shared", ttl=20).acquire())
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


TTL_S = 30


async def outlast_the_ttl(sim: FaultFree, client: SimClient, give_up: Callable) -> None:
    sim.end_members()
    await client.io.sleep(TTL_S + 1)
    await give_up()
    await client.io.sleep(5)
    sim.start_members()
    await client.ping(timeout=10)


@pytest.mark.parametrize("recipe", ["lock", "election", "double_barrier", "queue", "singleton"])
def test_a_recipe_does_not_wait_behind_the_key_that_it_gave_up_in_an_outage(recipe: str) -> None:
    sim = FaultFree()
    client = SimClient(sim, "owner")

    async def lock() -> None:
        mutex = client.lock("a", ttl=TTL_S)
        await mutex.acquire()
        await outlast_the_ttl(sim, client, mutex.release)
        assert await mutex.acquire(timeout=0)

    async def election() -> None:
        boss = client.election("a", ttl=TTL_S)
        await boss.campaign("")
        await outlast_the_ttl(sim, client, boss.resign)
        assert await boss.campaign("", 0)

    async def double_barrier() -> None:
        step = client.double_barrier("a", 1, ttl=TTL_S)
        await step.enter()
        await outlast_the_ttl(sim, client, step.give_up)
        assert await step.enter(0)

    async def queue() -> None:
        jobs = client.queue("a", ttl=TTL_S)
        await jobs.push("")
        await outlast_the_ttl(sim, client, (await jobs.pull()).again)
        assert await jobs.pull(0)

    async def singleton() -> None:
        async def task(leadership) -> None:
            pass

        async with client.singleton("a", task, ttl=TTL_S) as running:
            await outlast_the_ttl(sim, client, lambda: client.io.sleep(0))
            await client.io.sleep(3)
            assert running.is_leader

    sim.run_actor(client, locals()[recipe])


def test_a_lost_lock_or_job_is_not_handed_on_before_its_holder_gives_it_up() -> None:
    sim = FaultFree()
    client = SimClient(sim, "owner")

    async def main() -> None:
        jobs = client.queue("q", ttl=TTL_S)
        await jobs.push("")
        job = await jobs.pull()
        async with client.lock("a", ttl=TTL_S) as lock:
            await outlast_the_ttl(sim, client, lambda: client.io.sleep(0))
            assert lock.lost and not await client.lock("a").acquire(timeout=5)
        assert await jobs.pull(0) is None and await job.done()

    sim.run_actor(client, main)


@pytest.mark.parametrize("outages", [1, 2])
def test_a_worker_resumes_the_claims_that_outlast_an_outage(outages: int) -> None:
    sim = FaultFree()
    client = SimClient(sim, "owner")

    async def main() -> None:
        jobs, rival = (client.queue("q", ttl=TTL_S) for _ in range(2))
        await jobs.push("runs"), await jobs.push("given up")
        job, other = await jobs.pull(), await jobs.pull()
        for _ in range(outages):
            await outlast_the_ttl(sim, client, other.again)
            await client.io.sleep(3 * TTL_S)
        assert not job.lost and (await client.transaction([job.guard], [])).succeeded
        assert (await rival.pull(0)).value == "given up" and await rival.pull(0) is None
        assert (await jobs.get(job.id)).worker.host == "sim" and await job.done()

    sim.run_actor(client, main)


def test_a_job_that_is_finished_during_a_long_outage_is_not_delivered_again() -> None:
    sim = FaultFree()
    client = SimClient(sim, "owner")

    async def main() -> None:
        jobs = client.queue("q", ttl=TTL_S)
        await jobs.push("")
        await outlast_the_ttl(sim, client, (await jobs.pull()).done)
        assert await jobs.pull(3 * TTL_S) is None and not await jobs.size()

    sim.run_actor(client, main)


@pytest.mark.parametrize("is_leader", [False, True])
@pytest.mark.parametrize("call", ["get", "grant", "renew", "revoke"])
def test_a_call_that_is_safe_to_repeat_leaves_a_partitioned_member(call: str, is_leader) -> None:
    sim = FaultFree(3)
    client = SimClient(sim, "caller")

    async def main() -> None:
        lease, channel = await client.lease(60, renew=False, timeout=20), client._calls.channel
        while (status := await client.maintenance.status()).is_leader != is_leader:
            channel.leave(await channel._connected(None))
        ids = [member.id for member in await client.members.list()]
        cut = {link for link in permutations(ids, 2) if status.member_id in link}
        sim.wires.cut_links(cut, sim.schedule.now_s)
        calls = {"get": partial(client.get, "a"), "grant": partial(client.lease, 60)}
        await (calls.get(call) or getattr(lease, call))(timeout=5 if is_leader else 1.5)
        assert (await client.maintenance.status()).member_id != status.member_id

    sim.run_actor(client, main)


def test_a_started_singleton_reports_a_key_without_a_lease_until_it_is_deleted(caplog) -> None:
    sim = FaultFree()
    client = SimClient(sim, "second")

    async def task(leadership) -> None:
        pass

    async def main() -> None:
        singleton = client.singleton("a", task)
        async with client.lock("a"):
            await client.put("a/last_run", "")
            singleton.start()
            await client.io.sleep(1)
        await client.io.sleep(10)
        assert singleton.state == "recovering" and "'a/last_run'" in str(singleton.error)
        assert [each.levelname for each in caplog.records if "last_run" in each.message] == [
            "ERROR"
        ]
        await client.delete("a/last_run")
        await client.io.sleep(3)
        assert singleton.is_leader and await singleton.stop()

    sim.run_actor(client, main)
