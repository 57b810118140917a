"""Deprecated names still work, and warn."""

import asyncio

import pytest

import petcd


@pytest.fixture(scope="module")
def server():
    with petcd.Server() as server:
        yield server


def test_tell_calls_on_lost_until_the_lease_is_stopped(server):
    calls = []
    with server.client() as client:
        granted = client.lease(600, on_lost=calls.append)
        with pytest.deprecated_call():
            constructed = petcd.Lease(granted._leases, granted._session, on_lost=calls.append)
        for lease in (granted, constructed) * 2:
            with pytest.deprecated_call():
                lease.tell()
            lease.stop()
    assert calls == [granted, constructed]


def test_the_asyncio_client_has_tell_and_has_news(server):
    async def run():
        calls = []
        async with petcd.AsyncClient(server.endpoint) as client:
            lease = await client.lease(600, on_lost=calls.append)
            with pytest.deprecated_call():
                await lease.tell()
            assert calls == [lease]
            async with client.watch("key") as watch:
                with pytest.deprecated_call():
                    assert not watch.has_news()
            with pytest.deprecated_call():
                assert watch.has_news()

    asyncio.run(run())
