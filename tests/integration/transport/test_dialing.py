"""Which address of a host is connected to, and how names are looked up."""

import asyncio
import socket
import threading

import pytest

from petcd.transport.dialing import STAGGER_S, Dialer
from petcd.transport.http1.client import HttpClient
from petcd.transport.name_lookups import STALE_FALLBACK_S, HostAddress, NameLookups
from tests.support.dns.fake_names import FakeNames
from tests.support.harness.skipping_loop import run_skipping


class FakeNetwork:
    """Hosts by address: a socket, an error, or None for one that swallows packets."""

    def __init__(self, **hosts):
        self.hosts = {name.replace("_", "."): host for name, host in hosts.items()}
        self.tried = []
        self.given_up = []

    async def connect(self, address, port):
        self.tried.append((address.ip, asyncio.get_running_loop().time()))
        answer = self.hosts[address.ip]
        if answer is None:
            try:
                await asyncio.get_running_loop().create_future()
            finally:
                self.given_up.append(address.ip)
        if isinstance(answer, Exception):
            raise answer
        return answer


def dial(network, *ips):
    """The socket that a dial to a host with these addresses gives, and how long it took."""
    found = []

    async def main():
        names = FakeNames()
        dialling = asyncio.ensure_future(
            Dialer(NameLookups(names.look_up), network.connect).dial("m", 1)
        )
        await asyncio.sleep(0)
        names.answer("m", *ips)
        found.append(await dialling)
        found.append(asyncio.get_running_loop().time())

    run_skipping(main())
    return found


def test_an_address_that_swallows_packets_does_not_hold_up_the_next():
    network = FakeNetwork(a=None, b=None, c="socket")
    assert dial(network, "a", "b", "c") == ["socket", pytest.approx(2 * STAGGER_S)]
    assert sorted(network.given_up) == ["a", "b"]


def test_the_next_address_is_tried_immediately_after_connection_refused():
    network = FakeNetwork(a=ConnectionRefusedError(), b="socket")
    assert dial(network, "a", "b") == ["socket", 0.0]


def test_when_no_address_can_be_connected_the_first_failure_is_raised():
    network = FakeNetwork(a=ConnectionRefusedError("a"), b=OSError("b"))
    with pytest.raises(ConnectionRefusedError, match="a"):
        dial(network, "a", "b")


def test_a_refused_connection_is_reported_rather_than_an_address_without_a_route():
    network = FakeNetwork(a=OSError("no route"), b=ConnectionRefusedError("b"))
    with pytest.raises(ConnectionRefusedError, match="b"):
        dial(network, "a", "b")


def test_a_second_connection_that_comes_in_the_same_moment_is_closed():
    made = []

    async def connect(address, port):
        await asyncio.sleep(1.0 - asyncio.get_running_loop().time())
        made.append(socket.socket())
        return made[-1]

    network = FakeNetwork()
    network.connect = connect
    winner, _ = dial(network, "a", "b")
    assert len(made) == 2 and sorted(sock.fileno() == -1 for sock in made) == [False, True]
    winner.close()


def test_callers_share_one_look_up_of_a_name():
    async def main():
        names = FakeNames()
        lookups = NameLookups(names.look_up)
        asking = [asyncio.ensure_future(lookups.addresses("m")) for _ in range(9)]
        await asyncio.sleep(0)
        asking.pop().cancel()  # the others still want to know
        await asyncio.sleep(0)
        names.answer("m", "10.0.0.1")
        assert len({each[0].ip for each in await asyncio.gather(*asking)}) == 1
        assert names.asked == ["m"]

    run_skipping(main())


def test_a_cached_address_is_used_while_dns_is_unresponsive():
    async def main():
        names, loop = FakeNames(), asyncio.get_running_loop()
        lookups = NameLookups(names.look_up)

        async def ask():
            return [each.ip for each in await lookups.addresses("m")]

        first = asyncio.ensure_future(ask())
        await asyncio.sleep(0)
        names.answer("m", "10.0.0.1")
        assert await first == ["10.0.0.1"]
        assert await ask() == ["10.0.0.1"] and loop.time() == pytest.approx(STALE_FALLBACK_S)
        names.running["m"].set_exception(socket.gaierror(-3, "Temporary failure"))
        await asyncio.sleep(0)
        again = asyncio.ensure_future(ask())
        await asyncio.sleep(0)
        names.answer("m", "10.0.0.2")
        assert await again == ["10.0.0.2"]
        assert names.asked == ["m"] * 3

    run_skipping(main())


def test_an_address_is_not_looked_up():
    async def main():
        lookups = NameLookups(FakeNames().look_up)
        assert await lookups.addresses("127.0.0.1") == [HostAddress(socket.AF_INET, "127.0.0.1")]
        assert await lookups.addresses("::1") == [HostAddress(socket.AF_INET6, "::1")]

    run_skipping(main())


def test_a_hung_dns_lookup_does_not_block_other_names(monkeypatch):
    """As many dials as a member makes in some seconds: streams, messages, probes."""
    plain, ended = socket.getaddrinfo, threading.Event()

    def getaddrinfo(host, *arguments, **more):
        if host == "dead.example" and not more.get("flags"):
            ended.wait(30)
        return plain("127.0.0.1" if host == "alive.example" else host, *arguments, **more)

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)

    async def main():
        server = await asyncio.start_server(answer, "127.0.0.1", 0)
        port = server.sockets[0].getsockname()[1]
        client = HttpClient(20.0)
        dead = [
            asyncio.ensure_future(client.fetch("http://dead.example:1", "GET", "/"))
            for _ in range(100)
        ]
        await asyncio.sleep(0)
        alive = await client.fetch(f"http://alive.example:{port}", "GET", "/", timeout_s=5.0)
        assert alive.status == 204
        for each in dead:
            each.cancel()
        ended.set()
        await client.close()
        server.close()

    async def answer(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        writer.close()

    asyncio.run(main())
