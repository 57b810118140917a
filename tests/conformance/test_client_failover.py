"""Both clients survive frozen members, expired tokens and restarts, on petcd and on etcd."""

import asyncio
import contextlib
import inspect
import logging
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

import petcd
from petcd.client.liveness import UNRESPONSIVE
from tests.support.comparison.peers import start

pytestmark = [pytest.mark.real_etcd, pytest.mark.parametrize("kind", ["etcd", "petcd"])]
CLIENTS = (petcd.Client, petcd.AsyncClient)


async def call(function, *arguments, **options):
    """Call a method of either client. A blocking method runs in a thread."""
    if not type(function.__self__).__module__.startswith("petcd.client.aio"):
        return await asyncio.to_thread(function, *arguments, **options)
    result = function(*arguments, **options)
    return await result if inspect.isawaitable(result) else result


def for_both_clients(scenario) -> None:
    with ThreadPoolExecutor(len(CLIENTS)) as threads:
        list(threads.map(lambda cls: asyncio.run(scenario(cls)), CLIENTS))


class Relay:
    """An endpoint that forwards to a server until `frozen` is set, and is silent afterwards."""

    def __init__(self, port: int) -> None:
        self.frozen = False
        self._sockets = [socket.create_server(("127.0.0.1", 0))]
        self.endpoint = f"127.0.0.1:{self._sockets[0].getsockname()[1]}"
        threading.Thread(target=self._accept, args=(port,), daemon=True).start()

    def _accept(self, port: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                pair = [self._sockets[0].accept()[0], socket.create_connection(("127.0.0.1", port))]
                self._sockets += pair
                for ends in (pair, pair[::-1]):
                    threading.Thread(target=self._forward, args=ends, daemon=True).start()

    def _forward(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while (data := source.recv(65536)) and not self.frozen:
                target.sendall(data)

    def close(self) -> None:
        for each in self._sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()


@contextlib.contextmanager
def serving(kind: str, *flags: str) -> Iterator:
    with contextlib.closing(start(kind, *flags)) as peer:
        yield peer.server


def test_calls_watches_and_leases_leave_a_frozen_member(kind: str, caplog) -> None:
    async def scenario(cls) -> None:
        key, states = cls.__name__, []
        with contextlib.closing(Relay(server.port)) as relay:
            clients = [cls([relay.endpoint, direct], timeout=15) for _ in range(3)]
            writer, reader, watcher = clients
            reader.add_listener(states.append)
            await call(writer.ping), await call(reader.ping)
            watch, lease = watcher.watch(key), await call(watcher.lease, 8)
            await call(watch.start)
            relay.frozen = True
            with petcd.Client(direct) as other:
                other.put(key, "1")
            write, read, event = await asyncio.gather(
                call(writer.put, f"{key}/lost", ""),
                call(reader.get, key),
                call(watch.next, 15),
                return_exceptions=True,
            )
            assert isinstance(write, petcd.errors.OutcomeUnknown) and UNRESPONSIVE in str(write)
            assert (read.value, event.value, lease.lost) == ("1", "1", False)
            await call(lease.renew)
            for client in clients:
                await call(client.close)
        assert states == ["connected", "disconnected", "connected", "closed"]

    with serving(kind) as server:
        direct = f"127.0.0.1:{server.port}"
        for_both_clients(scenario)
    assert f"{UNRESPONSIVE}; failing over to {direct}" in caplog.text


def test_a_server_accepts_the_pings_of_a_quiet_watch(kind: str, caplog) -> None:
    """A gRPC server would close the connection after the fourth PING frame."""

    async def scenario(cls) -> None:
        client = cls(f"127.0.0.1:{server.port}")
        assert await call(client.watch("quiet").next, 5) is None
        await call(client.close)

    with serving(kind) as server:
        for_both_clients(scenario)
    assert not [each.message for each in caplog.records if each.levelno >= logging.WARNING]


def test_watches_and_leases_outlive_tokens_and_a_restart(kind: str) -> None:
    async def scenario(cls) -> None:
        key, logins = cls.__name__, []
        client = cls(endpoint, user="root", password=lambda: logins.append(1) or "pw", timeout=20)
        watches = [client.watch(key)]
        await call(watches[0].start)
        lease = await call(client.lease, 60)
        await call(client.put, f"{key}/leased", "", lease=lease)
        for _ in range(20):
            await call(lease.renew)
        assert len(logins) < 5
        await asyncio.sleep(3.2)  # The token expires.
        watches.append(client.watch(key))
        assert await call(watches[1].start, 20)
        await call(lease.renew)
        await asyncio.to_thread(restarted.wait)
        await call(client.ping)
        await call(client.put, key, "1")
        assert [(await call(watch.next, 20)).value for watch in watches] == ["1", "1"]
        await call(lease.renew)
        await call(client.close)
        ann = cls(f"http://ann:pw@{endpoint}")
        assert await call(ann.ping)
        with pytest.raises(petcd.errors.PermissionDenied):
            await call(ann.watch(key).start, 20)
        await call(ann.close)

    def restart() -> None:
        server.kill()
        server.spawn()

    restarted = threading.Barrier(len(CLIENTS), restart, timeout=60)
    with serving(kind, "--auth-token-ttl=2", "--bcrypt-cost=4") as server:
        endpoint = f"127.0.0.1:{server.port}"
        with petcd.Client(endpoint) as admin:
            admin.users.add("root", "pw"), admin.users.add("ann", "pw")
            admin.roles.add("root"), admin.users.grant("root", "root"), admin.users.enable()
        for_both_clients(scenario)
