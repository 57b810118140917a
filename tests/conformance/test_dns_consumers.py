"""`petcd dns` and CoreDNS serve the same keys to dnspython, HAProxy and the C library."""

import csv
import json
import os
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import dns.message
import dns.query
import pytest
from dns.flags import TC

import petcd
from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.dns import libc_lookups
from tests.support.dns.name_servers import (
    Address,
    hosts,
    name_server,
    put_all,
    put_service,
    running,
)
from tests.support.harness.external_tools import missing_tool, require_tool

pytestmark = [
    pytest.mark.timeout(400),
    pytest.mark.skipif(sys.platform != "linux", reason="needs namespaces and large datagrams"),
]

SIZES = (1, 9, 12, 30, 100, 300, 2000)
HAPROXY = """
global
    maxconn 100
    stats socket ipv4@127.0.0.1:{port}
defaults
    timeout connect 5s
    timeout server 5s
resolvers names
    {name_servers}
    accepted_payload_size {payload}
    timeout resolve {interval}
backend web
    server-template web {slots} {name} resolvers names resolve-prefer ipv4 init-addr none
"""


@pytest.fixture(scope="module")
def client() -> Iterator[petcd.Client]:
    require_tool("coredns")
    with petcd.Server() as server, petcd.Client(server.endpoint, timeout=60) as client:
        for size in SIZES:
            put_service(client, f"_tcp/_n{size}", hosts(size))
        put_service(client, "_tcp/_ipv6", [f"fd00::{number + 1:x}" for number in range(100)])
        yield client


@pytest.fixture(scope="module")
def servers(client: petcd.Client, tmp_path_factory) -> Iterator[dict[str, Address]]:
    folder, endpoint = tmp_path_factory.mktemp("dns"), client.endpoints[0]
    with ExitStack() as stack:
        yield {
            kind: stack.enter_context(
                name_server(kind, endpoint, ("127.0.0.1", free_port()), folder)
            )
            for kind in ("petcd", "coredns")
        }


def ask(server: Address, service: str, kind: str, payload: int | str | None):
    size = None if payload == "tcp" else payload
    query = dns.message.make_query(f"_{service}._tcp.skydns.local", kind, payload=size)
    send = dns.query.tcp if payload == "tcp" else dns.query.udp
    return send(query, server[0], 60, server[1], one_rr_per_rrset=True)


def lines(section: list) -> set[str]:
    """Omits the SRV weight, which some versions of CoreDNS round down to 0."""
    fields = [f"{each.name} {each[0]}".split() for each in section]
    return {" ".join(each[:2] + each[3:]) for each in fields}


@pytest.mark.parametrize("payload", [None, 512, 1232, 8192, "tcp"])
@pytest.mark.parametrize(("service", "size"), [*((f"n{n}", n) for n in SIZES), ("ipv6", 100)])
def test_no_response_has_fewer_records_than_that_of_coredns(servers, service, size, payload):
    for kind in ("AAAA" if service == "ipv6" else "A", "SRV"):
        ours, theirs = (ask(server, service, kind, payload) for server in servers.values())
        records = lines(ours.answer)
        assert len(records) >= len(theirs.answer) > 0
        assert len(records) == size or (ours.flags & TC and payload != "tcp")
        if not theirs.flags & TC:
            assert not ours.flags & TC
            assert records == lines(theirs.answer)
            assert lines(ours.additional) == lines(theirs.additional)


@contextmanager
def haproxy(
    folder: Path, name: str, *servers: Address, slots: int, payload: int, interval: str = "1s"
) -> Iterator[Callable[[], dict[str, int]]]:
    """Yields a function that returns the address and the weight of each usable server.

    HAProxy gets no request and runs no health check, so it connects to none of these addresses.
    """
    port, protocol = free_port(), "tcp@" if payload == 65535 else ""
    listed = "\n".join(f"nameserver n{at} {protocol}{host}:{at}" for host, at in servers)
    settings = {"name": name, "slots": slots, "payload": payload, "interval": interval}
    config = folder / "haproxy.cfg"
    config.write_text(HAPROXY.format(port=port, name_servers=listed, **settings))

    def pool() -> dict[str, int]:
        with suppress(ConnectionError), socket.create_connection(("127.0.0.1", port)) as sock:
            sock.sendall(b"show stat -1 4 -1\n")
            with sock.makefile() as table:
                up = [row for row in csv.DictReader(table) if "MAINT" not in row["status"]]
            return {row["addr"]: int(row["weight"]) for row in up if row["addr"]}
        return {}

    with running(folder / "haproxy.log", require_tool("haproxy"), "-f", str(config)):
        yield pool


def wait_for_pool(pool: Callable[[], dict[str, int]], wanted: dict[str, int]) -> None:
    wait_until(lambda: pool() == wanted, lambda: f"{len(pool())} servers", interval_s=0.5)


def equal_weights(size: int) -> dict[str, int]:
    return {f"{host}:80": 1 for host in hosts(size)}


@pytest.mark.parametrize("kind", ["petcd", "coredns"])
def test_haproxy_follows_a_growing_service(client, servers, tmp_path, kind) -> None:
    name = f"_{kind}._tcp.skydns.local"
    with haproxy(tmp_path, name, servers[kind], slots=100, payload=8192) as pool:
        for size in (1, 20, 40, 100):
            put_service(client, f"_tcp/_{kind}", hosts(size))
            wait_for_pool(pool, equal_weights(size))


@pytest.mark.parametrize(("size", "payload"), [(12, 512), (2000, 65000), (300, 65535)])
def test_haproxy_uses_every_instance(servers, tmp_path, size, payload) -> None:
    name = f"_n{size}._tcp.skydns.local"
    with haproxy(tmp_path, name, servers["petcd"], slots=size, payload=payload) as pool:
        wait_for_pool(pool, equal_weights(size))


def test_many_clients_can_retry_over_tcp_together(servers) -> None:
    with ExitStack() as stack:
        for _ in range(300):
            last = stack.enter_context(socket.create_connection(servers["petcd"], 60))
        dns.query.send_tcp(last, dns.message.make_query("skydns.local", "SOA"))
        assert last.recv(2)


def test_haproxy_reaches_every_instance_through_truncated_responses(servers, tmp_path) -> None:
    name, seen = "_n30._tcp.skydns.local", set()
    with haproxy(tmp_path, name, servers["petcd"], slots=30, payload=512, interval="100ms") as pool:
        wait_until(pool, "HAProxy has no server")

        def has_seen_all() -> bool:
            current = pool()
            assert current
            seen.update(current)
            return len(seen) == 30

        wait_until(has_seen_all, lambda: seen)
    assert "no server available" not in (tmp_path / "haproxy.log").read_text()


def test_haproxy_follows_the_weights_of_instances_on_one_host(client, servers, tmp_path) -> None:
    weights = {f"127.1.0.1:{8000 + number}": number % 4 for number in range(200)}
    values = [{"Addr": each, "Metadata": {"weight": weights[each]}} for each in weights]
    put_all(client, {f"services/web/{value['Addr']}": value for value in values})
    name = "_web._tcp.services.petcd.local"
    with haproxy(tmp_path, name, servers["petcd"], slots=200, payload=8192) as pool:
        wait_for_pool(pool, {address: 80 * weight for address, weight in weights.items()})


def test_the_c_library_gets_every_address_and_spreads_its_load(tmp_path: Path) -> None:
    for tool in ("coredns", "unshare", "ip"):
        require_tool(tool)
    if subprocess.run([*libc_lookups.UNSHARE, "true"]).returncode:
        missing_tool("this user cannot create namespaces")
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).resolve().parents[2])}
    found = json.loads(
        subprocess.check_output(libc_lookups.command(), cwd=tmp_path, env=environment)
    )
    sizes = list(libc_lookups.SIZES)
    assert [each["addresses"] for each in found["petcd"] + found["coredns"]] == [sizes] * 6
    # glibc repeats a query whose result outgrows its buffer, so it sees a random part of each
    # round. N random draws have about 0.63 N different results.
    for each in found["petcd"]:
        assert each["first"][:2] == [1, 9] and each["first"][2] > 13 and each["first"][3] > 44
