"""A callback that raises CancelledError or SystemExit has failed, and does not end its recipe."""

import asyncio
import sys
from queue import Queue

import pytest

import petcd
from petcd import errors
from testkit.polling import async_wait_until, wait_until

WAIT_S = 60


async def await_a_cancelled_task() -> None:
    other = asyncio.create_task(asyncio.sleep(WAIT_S))
    other.cancel()
    await other


def test_on_change_survives_an_exit(petcd_client) -> None:
    values = Queue()

    def changed(events) -> None:
        values.put(events[0].value)
        if events[0].value == "bad":
            sys.exit("bad setting")

    with petcd_client.cache(prefix="a", on_change=changed) as cache:
        petcd_client["a"] = "bad"
        wait_until(lambda: isinstance(cache.error, errors.Aborted))
        petcd_client["a"] = "good"
        assert [values.get(timeout=WAIT_S) for _ in range(2)] == ["bad", "good"]


def test_on_change_survives_the_cancellation_of_another_task(petcd_server) -> None:
    values = []

    async def changed(events) -> None:
        values.append(events[0].value)
        await await_a_cancelled_task()

    async def main() -> None:
        client = petcd.AsyncClient(petcd_server.endpoint)
        async with client, client.cache(prefix="a", on_change=changed) as cache:
            for value in "12":
                await client.put("a", value)
            await async_wait_until(lambda: values == ["1", "2"] and cache.error)

    asyncio.run(main())


def test_a_health_check_survives_an_exit(petcd_client) -> None:
    runs = []

    def check() -> bool:
        runs.append(None)
        return len(runs) != 2 or sys.exit()

    with petcd_client.registry().register("web", "a:1", check=check, every=0.01) as mine:
        wait_until(lambda: len(runs) > 2 and mine.is_registered)


def test_an_exit_in_the_main_thread_is_not_a_failed_check(petcd_client) -> None:
    with pytest.raises(SystemExit), petcd_client.registry().register("web", "a:1", check=sys.exit):
        pass


def test_a_health_check_survives_the_cancellation_of_another_task(petcd_server) -> None:
    runs = []

    async def check() -> bool:
        runs.append(None)
        if len(runs) == 2:
            await await_a_cancelled_task()
        return True

    async def main() -> None:
        client = petcd.AsyncClient(petcd_server.endpoint)
        async with (
            client,
            client.registry().register("web", "a:1", check=check, every=0.01) as mine,
        ):
            await async_wait_until(lambda: len(runs) > 2 and mine.is_registered)

    asyncio.run(main())


def test_cancelling_the_caller_is_not_a_failed_check(petcd_server) -> None:
    async def main() -> None:
        client = petcd.AsyncClient(petcd_server.endpoint)
        registration = client.registry().register("web", "a:1", check=asyncio.Event().wait)
        async with client, asyncio.timeout(0.1), registration:
            pytest.fail("the cancellation was lost")

    with pytest.raises(TimeoutError):
        asyncio.run(main())
