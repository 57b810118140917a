"""Enable and disable TLS and authentication in a running cluster, as docs/operating/ describes.

Clients write throughout, and none of their requests may fail.
"""

import contextlib
import functools
import io
import signal
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
import yaml

from petcd.cli import etcdctl
from petcd.cli.ctl.console import Console
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.io import Io
from petcd.client.endpoint import parse_endpoint
from petcd.client.tls import ClientTls
from testkit.servers import ConfiguredServer
from tests.support.members.steady_clients import Clients, spaced_ports
from tests.support.tools.petcd_commands import run_init as petcd_init

NAMES = ("m1", "m2", "m3")
PLAIN, SECURE = "http", "https"


class Deployment:
    """Three members on this machine, each with a pair of ports for each scheme."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.files = folder / "petcd-tls"
        self._ports = {PLAIN: spaced_ports(len(NAMES)), SECURE: spaced_ports(len(NAMES))}
        self.servers = {name: ConfiguredServer("petcd", name=name) for name in NAMES}

    def urls(self, scheme: str, step: int) -> dict[str, str]:
        """Of all members, for clients (0) or peers (1)."""
        ports = zip(NAMES, self._ports[scheme], strict=True)
        return {name: f"{scheme}://127.0.0.1:{port + step}" for name, port in ports}

    def plain_flags(self, name: str) -> list[str]:
        """The command line that the cluster had from the beginning."""
        client, peers = self.urls(PLAIN, 0)[name], self.urls(PLAIN, 1)
        return [
            *("--name", name, "--data-dir", f"{self.folder}/{name}.etcd"),
            *("--listen-client-urls", client, "--advertise-client-urls", client),
            *("--listen-peer-urls", peers[name], "--initial-advertise-peer-urls", peers[name]),
            *("--initial-cluster", ",".join(f"{each}={url}" for each, url in peers.items())),
        ]

    def secure_flags(self, name: str) -> list[str]:
        return ["--config-file", f"{self.files}/members/{name}/etcd.yaml"]

    def listen(self, name: str, *schemes: str) -> None:
        """Edit the member's configuration file."""
        path = self.files / f"members/{name}/etcd.yaml"
        values = yaml.safe_load(path.read_text())
        for flag, step in (
            ("listen-client-urls", 0),
            ("advertise-client-urls", 0),
            ("listen-peer-urls", 1),
        ):
            values[flag] = ",".join(self.urls(scheme, step)[name] for scheme in schemes)
        path.write_text(yaml.safe_dump(values))

    def start(self, name: str, flags: Sequence[str]) -> None:
        self.servers[name].flags = tuple(flags)
        self.servers[name].spawn()

    def stop(self, name: str) -> None:
        assert self.servers[name].stop() != -signal.SIGKILL, f"{name} ignored SIGTERM"

    def restart(self, name: str, scheme: str, flags: Sequence[str]) -> None:
        """The next one's turn comes when this one serves again."""
        self.stop(name)
        self.start(name, flags)
        self.etcdctl(scheme, "get a --command-timeout 30s", self.urls(scheme, 0)[name])

    def etcdctl(self, scheme: str, line: str, endpoint: str = "") -> str:
        """As root, who has a certificate."""
        endpoints = endpoint or ",".join(self.urls(scheme, 0).values())
        pair = str(self.files / "clients/root.pem")
        tls = ["--cacert", f"{self.files}/ca.pem", "--cert", pair, "--key", pair]
        words = ["--endpoints", endpoints, *(tls if scheme == SECURE else ()), *line.split()]
        out, err = io.BytesIO(), io.BytesIO()
        code = etcdctl.run(words, {}, Console(io.BytesIO(), out, err))
        assert code == 0, (line, err.getvalue())
        return out.getvalue().decode()

    def name_peers(self, scheme: str, way: str) -> None:
        """`member update`, one by one; `way` is how etcdctl reaches them."""
        for line in self.etcdctl(way, "member list").splitlines():
            member_id, _, name, *_ = line.split(", ")
            url = self.urls(scheme, 1)[name]
            self.etcdctl(way, f"member update {member_id} --peer-urls {url}")

    def channel(self, scheme: str, first: int) -> Channel:
        """A client `app` of all members."""
        found = [parse_endpoint(url) for url in self.urls(scheme, 0).values()]
        turned = found[first:] + found[:first]
        if scheme == PLAIN:
            return Channel(endpoints=turned)
        ca, pair = f"{self.files}/ca.pem", f"{self.files}/clients/app.pem"
        tls = ClientTls("h2", ca_file=ca, cert_file=pair, key_file=pair)
        return Channel(endpoints=turned, io=Io(tls=tls))

    def close(self) -> None:
        for server in self.servers.values():
            server.close()


@contextlib.contextmanager
def putting(cluster: Deployment, scheme: str) -> Iterator[Clients]:
    """Clients at all members; some keep their connection, some of the plain ones do not."""
    clients = Clients()
    try:
        for first, name in enumerate(NAMES):
            connect = functools.partial(cluster.channel, scheme, first)
            clients.begin(f"app/{scheme}/{name}/kept", connect, keeps=True)
            clients.begin(f"app/{scheme}/{name}/new", connect, keeps=False)
        clients.all_put()
        yield clients
        clients.all_put()
    finally:
        clients.end()
    assert not clients.faults


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Deployment]:
    cluster = Deployment(tmp_path)
    try:
        for name in NAMES:
            cluster.start(name, cluster.plain_flags(name))
        yield cluster
    finally:
        cluster.close()


USERS = (
    "user add root --no-password",
    "user grant-role root root",
    "role add app",
    "role grant-permission app readwrite app/ --prefix",
    "user add app --no-password",
    "user grant-role app app",
)


def test_a_running_cluster_gets_tls_and_users_and_loses_them_again_and_no_call_fails(
    cluster: Deployment,
) -> None:
    with contextlib.ExitStack() as secure_clients:
        with putting(cluster, PLAIN):
            ports = cluster.urls(SECURE, 0).items()
            members = [f"--member={name}={url.partition('//')[2]}" for name, url in ports]
            assert petcd_init([str(cluster.files), "--client=root,app", *members]) == 0
            for name in NAMES:
                cluster.listen(name, SECURE, PLAIN)
                cluster.restart(name, PLAIN, cluster.secure_flags(name))
            cluster.name_peers(SECURE, PLAIN)
            for line in USERS:
                cluster.etcdctl(SECURE, line)
            secure_clients.enter_context(putting(cluster, SECURE))
        cluster.etcdctl(SECURE, "auth enable")
        for name in NAMES:
            cluster.listen(name, SECURE)
            cluster.restart(name, SECURE, cluster.secure_flags(name))
        # And back.
        for name in NAMES:
            cluster.listen(name, SECURE, PLAIN)
            cluster.restart(name, SECURE, cluster.secure_flags(name))
        cluster.etcdctl(SECURE, "auth disable")
        plain_clients = secure_clients.pop_all()
        with putting(cluster, PLAIN):
            plain_clients.close()
            cluster.name_peers(PLAIN, SECURE)
            for name in NAMES:
                cluster.restart(name, PLAIN, cluster.plain_flags(name))
