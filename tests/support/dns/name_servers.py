"""Runs `petcd dns` and CoreDNS on the same keys."""

import json
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import petcd
from testkit.polling import wait_until

Address = tuple[str, int]


def hosts(size: int, network: str = "127.1") -> list[str]:
    return [f"{network}.{number // 250}.{number % 250 + 1}" for number in range(size)]


def put_all(client: petcd.Client, values: dict[str, object]) -> None:
    puts = [petcd.Put(key, json.dumps(value)) for key, value in values.items()]
    for first in range(0, len(puts), 100):
        client.transaction(then=puts[first : first + 100])


def put_service(client: petcd.Client, name: str, addresses: Iterable[str]) -> None:
    """Creates the instances of `NAME.skydns.local`."""
    prefix, dashes = f"/skydns/local/skydns/{name}/", str.maketrans(".:", "--")
    put_all(client, {prefix + a.translate(dashes): {"host": a, "port": 80} for a in addresses})


@contextmanager
def running(log: Path, *command: str) -> Iterator[None]:
    with log.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file) as process:
        try:
            yield
        finally:
            process.kill()


@contextmanager
def name_server(kind: str, endpoint: str, address: Address, folder: Path) -> Iterator[Address]:
    """Runs "petcd" or "coredns"."""
    host, port = address
    command = [sys.executable, "-m", "petcd.cli.petcd", "dns", f"--listen-addr={host}:{port}"]
    command += [f"--endpoints={endpoint}", "--dial-timeout=60s", "--command-timeout=60s"]
    if kind == "coredns":
        plugins = f"bind {host}\netcd {{\nendpoint {endpoint}\n}}\nloadbalance"
        (folder / "Corefile").write_text(f"skydns.local:{port} {{\n{plugins}\n}}\n")
        command = ["coredns", "-conf", str(folder / "Corefile")]

    def responds() -> bool:
        with suppress(OSError, dns.exception.Timeout):
            query = dns.message.make_query("skydns.local", "SOA")
            return bool(dns.query.udp(query, host, 0.5, port).answer)
        return False

    log = folder / f"{kind}-{port}.log"
    with running(log, *command):
        wait_until(responds, log.read_text)
        yield address
