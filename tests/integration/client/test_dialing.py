"""Connecting to the first endpoint that accepts."""

import contextlib
import socket
import sys
import threading
import time
from collections.abc import Iterator

import pytest

from petcd.client import dialing
from petcd.client.dialing import DialError, DialTimeout, connect_any
from petcd.client.endpoint import parse_endpoint


class Clock:
    """A clock that advances by `step` seconds on each reading."""

    def __init__(self, step: float = 0.0) -> None:
        self.now = 0.0
        self.step = step

    def __call__(self) -> float:
        self.now += self.step
        return self.now


@pytest.fixture
def listening() -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


def connect(*texts: str, until: float | None = None, step: float = 0.0):
    return connect_any([parse_endpoint(text) for text in texts], until, Clock(step))


def test_the_first_that_listens_is_taken(listening: str) -> None:
    endpoint, sock = connect(listening, "127.0.0.1:1")
    with sock:
        assert endpoint.text == listening
        assert sock.getpeername()[1] == int(listening.rpartition(":")[2])


def test_an_endpoint_with_connection_refused_is_skipped(listening: str) -> None:
    endpoint, sock = connect("127.0.0.1:1", "bad", listening)
    sock.close()
    assert endpoint.text == listening


def test_a_name_is_looked_up(listening: str) -> None:
    _, sock = connect("localhost:" + listening.rpartition(":")[2])
    sock.close()


def test_a_unix_socket_is_connected(tmp_path) -> None:
    path = str(tmp_path / "s")
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(path)
        server.listen()
        endpoint, sock = connect(f"unix:{path}")
        sock.close()
    assert endpoint.network == "unix"


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("127.0.0.1:1", "dial tcp 127.0.0.1:1: connect: connection refused"),
        ("127.0.0.1", "dial tcp: address 127.0.0.1: missing port in address"),
        ("", "dial tcp: missing address"),
        ("foo://a:b:1", "dial tcp: address foo://a:b:1: too many colons in address"),
        ("unix:/nonexistent", "dial unix /nonexistent: connect: no such file or directory"),
    ],
)
def test_dial_errors_have_the_same_text_as_in_go(text: str, complaint: str) -> None:
    with pytest.raises(DialError) as caught:
        connect(text)
    assert str(caught.value) == complaint


def test_a_dial_timeout_is_distinct_from_a_dial_failure() -> None:
    with pytest.raises(DialTimeout) as caught:
        connect("127.0.0.1:1", until=0.0)
    assert str(caught.value) == ""
    with pytest.raises(DialTimeout) as caught:
        connect("127.0.0.1:1", "127.0.0.1:1", until=0.5, step=0.1)
    assert "refused" in str(caught.value) or str(caught.value) == ""


@pytest.fixture
def names(monkeypatch) -> Iterator[dict[str, list[str]]]:
    """Addresses by name. The lookup of a name without addresses hangs."""
    plain, over, known = socket.getaddrinfo, threading.Event(), {}

    def getaddrinfo(host, port, **wanted):
        name = host.decode()
        if name not in known:
            return plain(host, port, **wanted)
        if wanted.get("flags"):
            raise socket.gaierror(socket.EAI_NONAME, "not written as an address")
        if not known[name]:
            over.wait(30)
        return [entry for ip in known[name] for entry in plain(ip, port, **wanted)]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    monkeypatch.setattr(dialing, "STAGGER_S", 0.01)
    yield known
    over.set()


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere 127.0.0.2 is no address")
def test_an_address_that_swallows_packets_does_not_hold_up_the_next(listening: str, names) -> None:
    port = int(listening.rpartition(":")[2])
    names["two.example"] = ["127.0.0.2", "127.0.0.1"]
    with socket.socket() as full, contextlib.ExitStack() as waiting:
        full.bind(("127.0.0.2", port))
        full.listen(0)
        for _ in range(3):  # fill the backlog, so that further connections hang
            client = waiting.enter_context(socket.socket())
            client.setblocking(False)
            client.connect_ex(("127.0.0.2", port))
        until = time.monotonic() + 20
        endpoint = parse_endpoint(f"two.example:{port}")
        _, sock = connect_any([endpoint], until, time.monotonic)
        with sock:
            assert sock.getpeername() == ("127.0.0.1", port)


def test_a_hung_dns_lookup_does_not_delay_the_next_endpoint(listening, names) -> None:
    names["dead.example"] = []
    endpoints = [parse_endpoint(text) for text in ("dead.example:1", listening)]
    endpoint, sock = connect_any(endpoints, time.monotonic() + 20, time.monotonic)
    sock.close()
    assert endpoint.text == listening


def test_a_hung_dns_lookup_respects_the_timeout(names) -> None:
    names["dead.example"] = []
    with pytest.raises(DialTimeout):
        connect("dead.example:1", until=0.5, step=0.1)


def test_the_first_failure_among_several_addresses_is_reported(monkeypatch) -> None:
    def two(host, port, **wanted):
        family, kind = socket.AF_INET, socket.SOCK_STREAM
        return [(family, kind, 6, "", (name, 1)) for name in ("127.0.0.2", "127.0.0.1")]

    monkeypatch.setattr(socket, "getaddrinfo", two)
    with pytest.raises(DialError, match=r"127\.0\.0\.2:1"):
        connect("some.name:1")
