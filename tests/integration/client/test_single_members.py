"""Requests that target one member or need a dedicated connection."""

import asyncio
import hashlib
import math
from concurrent.futures import ThreadPoolExecutor

import pytest

import petcd
from petcd import errors
from petcd.client import methods
from petcd.wire.maintenance import MoveLeaderRequest, SnapshotResponse


def test_a_client_without_tls_rejects_an_https_member(serve) -> None:
    server = serve().start()
    wanted = f"https://{server.endpoint.text}"

    async def main() -> None:
        async with petcd.AsyncClient(server.endpoint.text) as client:
            await client.maintenance.status(wanted)

    with pytest.raises(errors.InvalidArgument, match="this client has no TLS"):
        asyncio.run(main())
    client, refused = petcd.Client(server.endpoint.text), pytest.raises(errors.InvalidArgument)
    with client, refused:
        client.maintenance.status(wanted)


def test_closing_a_client_ends_its_calls_to_single_members(serve) -> None:
    waiting = []
    server = serve().unary(methods.STATUS, lambda call, body: waiting.append(call)).start()
    member = server.endpoint.text

    async def main() -> None:
        client = petcd.AsyncClient(member)
        under_way = asyncio.create_task(client.maintenance.status(member, timeout=20))
        while not waiting:
            await asyncio.sleep(0.001)
        await client.close()
        with pytest.raises(errors.ClientClosed):
            await under_way
        with pytest.raises(errors.ClientClosed):
            await client.maintenance.status(member)

    asyncio.run(main())
    waiting.clear()
    with ThreadPoolExecutor(1) as threads:
        client = petcd.Client(member)
        call = threads.submit(client.maintenance.status, member, timeout=20)
        while not waiting:
            pass
        client.close()
        with pytest.raises(errors.ClientClosed):
            call.result(5)
        with pytest.raises(errors.ClientClosed):
            client.maintenance.status(member)


def test_a_snapshot_is_read_from_the_first_reachable_member(serve, dead_endpoint, tmp_path) -> None:
    data = b"database" * 100

    def send(call) -> None:
        call.on_message = lambda body: None
        whole = data + hashlib.sha256(data).digest()
        call.send(SnapshotResponse(blob=whole).encode())
        call.finish()

    server = serve().stream(methods.SNAPSHOT, send).start()
    with petcd.Client([dead_endpoint.text, server.endpoint.text]) as client:
        assert client.maintenance.snapshot(tmp_path / "a.db") == len(data) + 32
        with pytest.raises(errors.DeadlineExceeded, match=r"snapshot at 127\.0\.0\.1:1: "):
            client.maintenance.snapshot(tmp_path / "b.db", dead_endpoint.text, timeout=0.1)
    assert [path.name for path in tmp_path.iterdir()] == ["a.db"]


def test_closing_a_client_ends_its_snapshot(serve, tmp_path) -> None:
    begun = []
    server = serve().stream(methods.SNAPSHOT, begun.append).start()

    async def main() -> None:
        client = petcd.AsyncClient(server.endpoint.text)
        snapshot = asyncio.create_task(client.maintenance.snapshot(tmp_path / "a.db"))
        while not begun:
            await asyncio.sleep(0.001)
        await client.close()
        with pytest.raises(errors.ClientError, match="snapshot at"):
            await snapshot

    asyncio.run(main())
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("timeout", [0.2, math.inf])
def test_another_member_leads_though_one_is_down(
    serve, dead_endpoint, monkeypatch, timeout: float
) -> None:
    monkeypatch.setattr("petcd.client.blocking.administration.PER_MEMBER_TIMEOUT_S", 0.2)
    asked = []

    def move(call, body: bytes) -> None:
        asked.append(MoveLeaderRequest.decode(body).targetID)
        call.reply(b"")

    server = serve().unary(methods.MOVE_LEADER, move).start()
    with petcd.Client([dead_endpoint.text, server.endpoint.text]) as client:
        client.maintenance.move_leader(7, timeout=timeout)
    assert asked == [7]
