"""A write that a client sees as rejected for lack of space has not been applied."""

import asyncio
import urllib.error
import urllib.request
from collections.abc import Awaitable, Callable

import pytest

import petcd
from petcd import errors
from petcd.client.errors import is_transient
from tests.support.comparison.etcdctl_runs import StartServer

FLAGS = ("--quota-backend-bytes=1000000", "--unsafe-no-fsync")
VALUE = "x" * 20_000
WRITERS = 20

type Write = Callable[[petcd.AsyncClient, str], Awaitable[object]]


def _v2_set(endpoint: str, key: str) -> None:
    url, form = f"{endpoint}/v2/keys{key}", f"value={VALUE}".encode()
    try:
        urllib.request.urlopen(urllib.request.Request(url, form, method="PUT"), None, 60).close()
    except urllib.error.HTTPError as error:
        with error:
            assert b"database space exceeded" in error.read()
        raise errors.ResourceExhausted("v2") from None


WRITES: dict[str, Write] = {
    "put": lambda client, key: client.put(key, VALUE),
    "create": lambda client, key: client.create(key, VALUE),
    "puts": lambda client, key: client.transaction(then=[petcd.Put(key, VALUE)]),
    "large transaction": lambda client, key: client.transaction(
        then=[petcd.Put(key + "+" * n, VALUE[:300]) for n in range(100)]
    ),
}


async def fill(client: petcd.AsyncClient, write: Write) -> dict[str, errors.ClientError]:
    """Write concurrently until each writer fails, and return the errors by key."""

    async def until_error(writer: int) -> tuple[str, errors.ClientError]:
        for number in range(1000):
            try:
                await write(client, key := f"/{writer}/{number}")
            except errors.ClientError as error:
                return key, error
        raise AssertionError("the quota was not enforced")

    return dict(await asyncio.gather(*map(until_error, range(WRITERS))))


@pytest.mark.parametrize("kind", [*WRITES, "v2"])
def test_no_rejected_write_is_applied(kind: str) -> None:
    async def run(endpoint: str) -> None:
        write = WRITES.get(kind, lambda _, key: asyncio.to_thread(_v2_set, endpoint, key))
        async with petcd.AsyncClient(endpoint, timeout=60) as client:
            failed = await fill(client, write)
            assert {type(error) for error in failed.values()} == {errors.ResourceExhausted}
            assert [key for key in failed if await client.get(key) is not None] == []
            assert await client.maintenance.alarms()
            with pytest.raises(errors.ResourceExhausted):
                await client.lease(60)

    with petcd.Server(quota_backend_bytes=1_000_000) as server:
        asyncio.run(run(server.endpoint))


@pytest.mark.real_etcd
def test_the_outcome_at_etcds_quota_is_unknown(start_server: StartServer) -> None:
    async def run(port: int) -> None:
        async with petcd.AsyncClient(f"127.0.0.1:{port}", timeout=60) as client:
            for error in (await fill(client, WRITES["create"])).values():
                assert type(error) is errors.OutcomeUnknown and "space exceeded" in str(error)
                assert isinstance(error.__cause__, errors.ResourceExhausted)
                assert not is_transient(error)
            with pytest.raises(errors.ResourceExhausted):  # The key is not even sent.
                await client.put("key", VALUE, ttl=60)

    asyncio.run(run(start_server("etcd", *FLAGS).port))
