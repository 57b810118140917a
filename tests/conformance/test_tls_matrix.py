"""The TLS matrix: servers of each mode against clients with each fault, on petcd and on etcd.

Clients are the real etcdctl, petcd's own and curl. petcd accepts exactly the clients that etcd
accepts. On a rejection, the client and petcd's log give the reason, in one line each.
"""

import asyncio
import contextlib
import os
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from testkit.ports import free_ports
from testkit.servers import Server
from tests.support.comparison.etcdctl_runs import program
from tests.support.tls.certificates import Authority, Pair

pytestmark = pytest.mark.real_etcd
WAIT_S = 30
AT_ONCE = 24
"""Clients; most of them wait."""
HEALTHY = '"health":"true"'


class Cell(NamedTuple):
    """A client at a server. Where it is not served: what petcd's log says, and our etcdctl."""

    mode: str
    client: str
    logged: str = ""
    told: str = ""

    @property
    def served(self) -> bool:
        return not self.told


CELLS = (
    Cell("none", "plain"),
    Cell("none", "trusting", "the client speaks TLS", "its URL begins with http://"),
    Cell("server", "trusting"),
    Cell("server", "plain", "the client does not speak TLS", "its URL begins with https://"),
    Cell(
        "server", "distrusting", "the client ended the handshake: unknown ca", "unknown authority"
    ),
    Cell("server", "misnaming", "the client ended the handshake", "is not valid for localhost"),
    Cell("mutual", "known"),
    Cell("mutual", "trusting", "did not return a certificate", "certificate required"),
    Cell("mutual", "stranger", "not signed by a trusted CA", "unknown ca"),
    Cell("mutual", "expired", "certificate has expired", "certificate expired"),
    Cell("mutual", "early", "certificate is not yet valid", "bad certificate"),
    Cell("mutual", "revoked", "certificate is revoked", "certificate is revoked"),
    Cell("mutual", "mismatched", "", "does not match the certificate"),
    Cell("mutual", "unreadable", "", "no such file or directory"),
    Cell("auto", "believing"),
    Cell("auto", "distrusting", "the client ended the handshake: unknown ca", "unknown authority"),
)


class Matrix:
    """Servers of one kind, and clients for them."""

    def __init__(self, kind: str, folder: Path) -> None:
        (folder / "other").mkdir(parents=True)
        self.ours, self.other = Authority(folder), Authority(folder / "other", "other")
        sign = self.ours.sign
        self.server = sign("server", host="db.example")
        self.known, revoked = sign("known"), sign("gone")
        self.clients: dict[str, tuple[str, ...]] = {
            "known": self.pair(self.known),
            "stranger": self.pair(self.other.sign("stranger")),
            "expired": self.pair(sign("expired", days=(-2, -1))),
            "early": self.pair(sign("early", days=(1, 2))),
            "revoked": self.pair(revoked),
            "mismatched": (revoked.cert, self.server.key),
            "unreadable": (revoked.cert, f"{folder}/missing"),
        }
        self.revoked = self.ours.revoke(revoked, encoding=Encoding.DER)  # etcd 3.7 rejects PEM
        cert = ("--cert-file", self.server.cert, "--key-file", self.server.key)
        demand = ("--trusted-ca-file", self.ours.ca, "--client-crl-file", self.revoked)
        flags = {"server": cert, "mutual": (*cert, *demand), "auto": ("--auto-tls",)}
        self.ports = dict(zip(flags, free_ports(len(flags)), strict=True))
        self.servers = {mode: self.listening(kind, mode, more) for mode, more in flags.items()}
        self.ports["none"] = self.servers["server"].port

    def listening(self, kind: str, mode: str, flags: tuple[str, ...]) -> Server:
        """A server whose own port is plain, beside one for the mode."""
        server = Server(kind)
        urls = f"http://127.0.0.1:{server.port},https://127.0.0.1:{self.ports[mode]}"
        server.flags = ("--listen-client-urls", urls, "--log-level", "warn", *flags)
        return server

    def log(self, mode: str) -> str:
        server = self.servers["server" if mode == "none" else mode]
        return (server.folder / "log").read_text()

    def pair(self, pair: Pair) -> tuple[str, str]:
        return pair.cert, pair.key

    def ask(self, program_name: str, cell: Cell) -> str:
        """What a client prints."""
        host = "localhost" if cell.client == "misnaming" else "127.0.0.1"
        scheme = "http" if cell.client == "plain" else "https"
        url = f"{scheme}://{host}:{self.ports[cell.mode]}"
        ca = self.ours.ca
        if cell.client == "distrusting":
            ca = self.other.ca
        elif cell.client == "believing":
            ca = str(self.servers["auto"].folder / "data/fixtures/client/cert.pem")
        files = ("--cacert", ca)
        if cell.client in self.clients:
            cert, key = self.clients[cell.client]
            files += ("--cert", cert, "--key", key)
        if program_name == "curl":
            return run("curl", "-sS", "--http0.9", *files, f"{url}/health")
        patience = ("--command-timeout", "20s" if cell.served else "2s")
        return run(*program(program_name), "--endpoints", url, *files, *patience, "get", "k")


def run(*command: str) -> str:
    """Exit code and outputs of a client."""
    env = {k: v for k, v in os.environ.items() if not k.startswith("ETCD")}
    done = subprocess.run(
        command, capture_output=True, text=True, env=env, timeout=WAIT_S, check=False
    )
    return f"{done.returncode} {done.stdout}{done.stderr}"


@pytest.fixture(scope="module")
def matrices(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Matrix]]:
    made = {kind: Matrix(kind, tmp_path_factory.mktemp(kind)) for kind in ("petcd", "etcd")}
    servers = [server for matrix in made.values() for server in matrix.servers.values()]

    async def start() -> None:
        await asyncio.gather(*(server.start() for server in servers))

    with contextlib.ExitStack() as stack:
        for server in servers:
            stack.callback(server.close)
        asyncio.run(start())
        yield made


def test_access_errors_and_log_lines_match_the_tls_matrix(matrices: dict[str, Matrix]) -> None:
    asks = [
        (kind, client, cell)
        for kind, client in (
            ("etcd", "etcd"),
            ("petcd", "etcd"),
            ("petcd", "petcd"),
            ("petcd", "curl"),
        )
        for cell in CELLS
    ]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        heard = list(pool.map(lambda ask: matrices[ask[0]].ask(*ask[1:]), asks))
    for (kind, client, cell), text in zip(asks, heard, strict=True):
        where = f"{client} at {kind}, {cell}: {text}"
        got_in = text.startswith("0 ") and "HTTPS server" not in text
        assert got_in == cell.served, where
        if client == kind == "petcd" and not cell.served:
            assert text.count(cell.told) == 1, where
    for cell in CELLS:
        assert cell.logged in matrices["petcd"].log(cell.mode), cell


def test_changed_certificate_files_apply_to_the_next_connection(
    matrices: dict[str, Matrix],
) -> None:
    trusting, known = Cell("server", "trusting"), Cell("mutual", "known")
    for kind, matrix in matrices.items():
        pair, gone = matrix.server, matrix.ours.sign("old", days=(-2, -1))
        assert HEALTHY in matrix.ask("curl", trusting), kind
        good = [Path(path).read_bytes() for path in (pair.key, pair.cert)]
        os.replace(gone.key, pair.key)
        os.replace(gone.cert, pair.cert)
        assert "certificate has expired" in matrix.ask("curl", trusting), kind
        Path(pair.key).write_bytes(good[0])
        Path(pair.cert).write_bytes(good[1])
        assert HEALTHY in matrix.ask("curl", trusting), kind
        assert HEALTHY in matrix.ask("curl", known), kind
        matrix.ours.revoke(matrix.known, encoding=Encoding.DER)
        assert HEALTHY not in matrix.ask("curl", known), kind
