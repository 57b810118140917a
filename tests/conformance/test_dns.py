"""`petcd dns` serves the same records from etcd and from petcd, and continues during an outage."""

import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import dns.exception
import dns.message
import dns.query
import dns.resolver
import pytest

import petcd
from testkit.polling import wait_until
from tests.support.comparison.etcdctl_runs import StartServer

pytestmark = pytest.mark.real_etcd

WEB = "web.services.petcd.local"


@contextmanager
def name_server(endpoint: str) -> Iterator[tuple[dns.resolver.Resolver, subprocess.Popen[str]]]:
    """The command, and a resolver that asks it."""
    words = ("dns", f"--endpoints={endpoint}", "--listen-addr=127.0.0.1:0")
    command = [sys.executable, "-m", "petcd.cli.petcd", *words]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True) as process:
        try:
            assert process.stdout is not None
            ready = process.stdout.readline()
            assert ready.endswith(" for services.petcd.local, skydns.local, cluster.local\n"), ready
            resolver = dns.resolver.Resolver(configure=False)
            resolver.nameservers = ["127.0.0.1"]
            resolver.port = int(ready.split()[2].rpartition(":")[2])
            yield resolver, process
        finally:
            process.kill()


def found(resolver: dns.resolver.Resolver, name: str, kind: str, *, tcp: bool = False) -> list[str]:
    try:
        return sorted(each.to_text() for each in resolver.resolve(name, kind, tcp=tcp))
    except (dns.resolver.NXDOMAIN, dns.resolver.NoAnswer, dns.resolver.NoNameservers) as error:
        return [type(error).__name__]


def wait_for(ask: Callable[[], list[str]], wanted: list[str]) -> None:
    wait_until(lambda: ask() == wanted, lambda: f"expected {wanted}, got {ask()}", timeout_s=20)


@pytest.mark.parametrize("kind", ["petcd", "etcd"])
def test_names_follow_the_keys_and_outlive_the_cluster(
    start_server: StartServer, kind: str
) -> None:
    server = start_server(kind)
    with petcd.Client(f"127.0.0.1:{server.port}") as client:
        client["/skydns/local/cluster/svc/db/a"] = '{"host": "10.1.0.1", "port": 5432, "ttl": 60}'
        client["/skydns/local/cluster/svc/db/b"] = '{"host": 7}'
        with (
            client.registry().register("web", "10.0.0.7:80"),
            name_server(f"127.0.0.1:{server.port}") as (resolver, process),
        ):
            assert found(resolver, WEB, "A") == ["10.0.0.7"]
            db = "db.svc.cluster.local"
            assert found(resolver, db, "SRV", tcp=True) == [f"10 100 5432 a.{db}."]
            assert found(resolver, "nobody.svc.cluster.local", "A") == ["NXDOMAIN"]
            assert found(resolver, db, "TXT") == ["NoAnswer"]
            assert found(resolver, "example.org", "A") == ["NoNameservers"]
            with client.registry().register("web", "10.0.0.8:80"):
                wait_for(lambda: found(resolver, WEB, "A"), ["10.0.0.7", "10.0.0.8"])
            wait_for(lambda: found(resolver, WEB, "A"), ["10.0.0.7"])
            answers_in_pieces(resolver.port)
            server.stop()
            assert found(resolver, WEB, "A") == ["10.0.0.7"]
            process.terminate()
            _, err = process.communicate(timeout=30)
            client.close()  # no server is left to revoke the registration
    first, *others = err.splitlines()
    assert first == "skipping '/skydns/local/cluster/svc/db/b': host is not a string"
    assert (process.returncode, len(others) <= 1) == (0, True), err


def answers_in_pieces(port: int) -> None:
    """Over TCP, queries may be pipelined and split anywhere. An invalid query closes nothing."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.sendto(b"\xff" * 40, ("127.0.0.1", port))
    question = dns.message.make_query(WEB, "A").to_wire()
    framed = len(question).to_bytes(2, "big") + question
    with socket.create_connection(("127.0.0.1", port), timeout=10) as sock:
        sock.sendall(framed + framed[:9])
        first, _ = dns.query.receive_tcp(sock, 10)
        sock.sendall(framed[9:])
        second, _ = dns.query.receive_tcp(sock, 10)
        assert len(first.answer) == len(second.answer) == 1
        sock.sendall(b"\0\0")
        assert sock.recv(1) == b""
    with socket.create_connection(("127.0.0.1", port), timeout=10) as sock:
        sock.sendall(framed * 500)  # then disconnect: an error would show on stderr
