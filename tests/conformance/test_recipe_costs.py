"""At ten times the size, an operation of a recipe costs at most twice as much.

The tests count requests, bytes, watch responses and the keys that the server counts, not time.
"""

import asyncio
import contextlib
import sys
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

import pytest

import petcd
from petcd.client import methods
from petcd.client.aio.channel import Channel
from petcd.client.aio.recipes.lock_queue import _ranges
from petcd.client.aio.watches import Watch
from petcd.wire.kv import RangeResponse, TxnResponse
from testkit.polling import async_wait_until
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd
SMALL = 6
Cost = Counter[str]


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    with contextlib.closing(start(request.param)) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.fixture
def cost(monkeypatch) -> Cost:
    """The work that all asyncio clients cause."""
    counted: Cost = Counter()
    unary, take = Channel.unary, Watch.take

    async def counting_unary(self, path: bytes, request: bytes, *rest, **options) -> bytes:
        response = await unary(self, path, request, *rest, **options)
        counted.update(requests=1, kilobytes=(len(request) + len(response)) / 1000)
        if path == methods.RANGE:
            counted.update(counted_keys=RangeResponse.decode(response).count)
        elif path == methods.TXN and "in_transactions" in counted:
            ranges = [each.response_range for each in TxnResponse.decode(response).responses]
            counted.update(in_transactions=sum(each.count for each in ranges if each))
        return response

    def counting_take(self, update) -> None:
        counted.update(wake_ups=bool(update.events))
        take(self, update)

    monkeypatch.setattr(Channel, "unary", counting_unary)
    monkeypatch.setattr(Watch, "take", counting_take)
    return counted


@contextlib.asynccontextmanager
async def clients(endpoint: str, number: int) -> AsyncIterator[list[petcd.AsyncClient]]:
    async with contextlib.AsyncExitStack() as stack:
        made = [petcd.AsyncClient(endpoint, timeout=60) for _ in range(number)]
        yield [await stack.enter_async_context(each) for each in made]


async def wait_for_keys(endpoint: str, prefix: str, count: int) -> None:
    with petcd.Client(endpoint, timeout=60) as uncounted:
        await async_wait_until(
            lambda: uncounted.range(prefix=prefix, count_only=True).count >= count, interval_s=0.01
        )


def assert_flat(
    cost: Cost, measure: Callable[[int], Awaitable[int]], *, ignore: str = "", floor: int = 1
) -> None:
    """Run `measure`, which returns its number of operations, at two sizes and compare the costs.

    A cost below `floor` counts as `floor`, which absorbs differences in who wins a race.
    """
    costs = []
    for size in (SMALL, 10 * SMALL):
        cost.clear()
        operations = asyncio.run(asyncio.wait_for(measure(size), 100))
        costs.append({what: round(total / operations, 2) for what, total in cost.items()})
    small, large = costs
    print(f"per operation: {small} and {large}")
    for what in large.keys() - {ignore}:
        assert large[what] <= 2 * max(small.get(what, 0), floor), (what, small, large)


@pytest.mark.parametrize("seats", [1, 3, 5])
def test_a_release_wakes_few_waiters(endpoint: str, cost: Cost, seats: int) -> None:
    async def measure(size: int) -> int:
        name = f"semaphore-{seats}-{size}"
        async with clients(endpoint, 1) as (client,):
            holders = [client.semaphore(name, seats, ttl=100) for _ in range(seats)]
            for holder in holders:
                await holder.acquire()
            waiters = [client.semaphore(name, seats, ttl=100) for _ in range(size)]
            tasks = []
            for number, waiter in enumerate(waiters, seats + 1):
                tasks.append(asyncio.create_task(waiter.acquire()))
                await wait_for_keys(endpoint, f"{name}/", number)
            for waiter, task in zip(waiters, tasks, strict=True):
                await holders.pop(len(holders) // 2).release()
                assert await task
                holders.append(waiter)
            for holder in holders:
                await holder.release()
        return size

    assert_flat(cost, measure)


def test_a_waiter_watches_close_keys_with_one_request() -> None:
    first, second, third, far = (b"s/694d%012x" % number for number in (1, 2, 5, 900))
    assert _ranges([first, second, third, far]) == [(first, third), (far, far)]
    assert _ranges([b"s/data", b"s/more"]) == [(b"s/data", b"s/data"), (b"s/more", b"s/more")]


@pytest.mark.parametrize("endpoint", ["etcd"], indirect=True)
def test_a_job_wakes_few_idle_workers_on_etcd(endpoint: str, cost: Cost) -> None:
    async def measure(size: int) -> int:
        name, finished = f"idle-{size}", asyncio.Queue()

        async def work(queue) -> None:
            async for job in queue:
                finished.put_nowait(await job.done())

        async with clients(endpoint, 1) as (client,), client.queue(name) as pushing:
            queues = [client.queue(name, ttl=100) for _ in range(size)]
            workers = [asyncio.create_task(work(queue)) for queue in queues]
            await wait_for_keys(endpoint, f"{name}/waiters/", size)
            cost.clear()
            for _ in range(size):
                await pushing.push("job")
                assert await finished.get()
                await wait_for_keys(endpoint, f"{name}/waiters/", size)  # All are idle again.
            measured = cost.copy()
            await asyncio.gather(*[queue.close() for queue in queues], *workers)
            cost.clear()
            cost.update(measured)
        return size

    assert_flat(cost, measure, floor=3)


def test_a_participant_of_a_double_barrier_reads_few_keys(endpoint: str, cost: Cost) -> None:
    async def measure(size: int) -> int:
        async def take_part(client: petcd.AsyncClient) -> None:
            async with client.double_barrier(f"step-{size}", size, ttl=100):
                pass

        async with clients(endpoint, 1) as (client,):
            await asyncio.gather(*[take_part(client) for _ in range(size)])
        return size

    # Each participant must learn its position, which only a count on the server reveals.
    assert_flat(cost, measure, ignore="counted_keys")


@pytest.mark.parametrize("kind", ["queue", "topic"])
def test_a_write_does_not_count_the_backlog(endpoint: str, cost: Cost, kind: str) -> None:
    async def measure(size: int) -> int:
        name = f"backlog-{kind}-{size}"
        async with clients(endpoint, 1) as (client,), getattr(client, kind)(name) as recipe:
            for _ in range(size):
                await (recipe.push if kind == "queue" else recipe.publish)("x")
        return size

    assert_flat(cost, measure)


def test_delayed_jobs_cost_a_pull_nothing(endpoint: str, cost: Cost) -> None:
    async def measure(size: int) -> int:
        async with clients(endpoint, 1) as (client,):
            queue = client.queue(f"later-{size}")  # Closing it would count the jobs.
            await asyncio.gather(*[queue.push("later", delay=600) for _ in range(25 * size)])
            cost.clear()
            cost["in_transactions"] = 0
            for _ in range(10):
                await queue.push("now")
                assert await (await queue.pull(0)).done() and await queue.pull(0) is None
        return 10

    assert_flat(cost, measure)


@pytest.mark.parametrize("endpoint", ["petcd"], indirect=True)
def test_many_consumers_rarely_wait_for_a_copy(endpoint: str, cost: Cost) -> None:
    async def consume(client: petcd.AsyncClient) -> None:
        group = client.topic("crowded", ttl=600).group("g", after=0)
        for _ in range(40):
            assert await (await group.pull(60)).done()

    async def main() -> None:
        async with clients(endpoint, 40) as consumers:
            await asyncio.gather(*map(consumers[0].topic("crowded").publish, ["x"] * 1600))
            cost.clear()
            await asyncio.gather(*map(consume, consumers))
            assert cost["requests"] < 6 * 1600

    asyncio.run(main())


def test_concurrent_calls_of_a_client_share_transactions(endpoint: str, cost: Cost) -> None:
    async def main() -> None:
        async with clients(endpoint, 1) as (client,):
            async with client.counter("shared-sum") as one, client.counter("shared-sum") as other:
                totals = await asyncio.gather(*[each.add(2) for each in [one, other] * 100])
            assert totals == list(range(2, 402, 2)) and cost["requests"] < 25
            cost.clear()
            async with client.queue("shared-queue", max_jobs=120) as queue:
                pushes = [queue.push(str(number)) for number in range(200)]
                outcomes = await asyncio.gather(*pushes, return_exceptions=True)
            assert len({x for x in outcomes[:120] if isinstance(x, str)}) == 120
            assert cost["requests"] < 25
            assert all(isinstance(each, petcd.errors.ResourceExhausted) for each in outcomes[120:])
            jobs = await client.range(prefix="shared-queue/jobs/")
            assert [job.value for job in jobs] == [str(number) for number in range(120)]

    asyncio.run(main())


def test_clients_that_compete_for_a_counter_back_off(endpoint: str, cost: Cost) -> None:
    async def add(client: petcd.AsyncClient, name: str) -> None:
        async with client.counter(name, ttl=100) as counter:
            for _ in range(10):
                await counter.add()

    async def measure(size: int) -> int:
        async with clients(endpoint, size // 2) as competing:
            await asyncio.gather(*[add(client, f"sum-{size}") for client in competing])
            assert await competing[0].counter(f"sum-{size}").value() == 5 * size
        return 5 * size

    assert_flat(cost, measure, floor=4)


@pytest.mark.parametrize("endpoint", ["petcd"], indirect=True)
@pytest.mark.parametrize("policy", ["round robin", "weighted", "least used"])
def test_a_pick_does_not_visit_every_instance(endpoint: str, policy: str) -> None:
    def calls_per_pick(client: petcd.Client, size: int) -> int:
        name, calls = f"{policy}-{size}", []
        puts = [petcd.Put(f"services/{name}/{n}", f'{{"Addr":"{n}"}}') for n in range(size)]
        client.transaction(then=puts)
        with client.registry().balancer(name, policy) as balancer:
            assert len({balancer.pick().address for _ in range(size)}) == size
            sys.setprofile(lambda frame, event, argument: calls.append(event))
            try:
                with balancer.using():
                    balancer.pick()
            finally:
                sys.setprofile(None)
        return len(calls)

    with petcd.Client(endpoint, timeout=60) as client:
        assert calls_per_pick(client, 100) <= 2 * calls_per_pick(client, 10)
