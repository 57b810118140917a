"""`petcd init` renews certificates and rotates the CA under load, without member restarts."""

import contextlib
import functools
import re
import shlex
import signal
import socket
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from petcd.client.blocking.channel import Channel
from petcd.client.blocking.io import Io
from petcd.client.endpoint import parse_endpoint
from petcd.client.errors import ClientError
from petcd.client.tls import ClientTls
from petcd.wire.kv import PutRequest
from testkit.polling import wait_until
from testkit.servers import ConfiguredServer
from tests.support.harness.external_tools import etcd_release
from tests.support.members.steady_clients import PUT, TIMEOUT_S, Clients, spaced_ports
from tests.support.tools.petcd_commands import run_init as run

NAMES = ("m1", "m2", "m3")


class Deployment:
    """Members started by the lines that `petcd init` printed."""

    def __init__(self, folder: Path, printed: str) -> None:
        self.folder = folder
        self.lines = re.findall(r"^  (.* --config-file .*)$", printed, re.MULTILINE)
        (self.etcdctl,) = re.findall(r"^  (.* endpoint health)$", printed, re.MULTILINE)
        self.endpoints = self.etcdctl.split("--endpoints ")[1].split()[0].split(",")
        self.servers = {name: ConfiguredServer("petcd", name=name) for name in NAMES}

    def start(self, name: str) -> None:
        """Without waiting for it to serve."""
        self.servers[name].flags = tuple(shlex.split(self.lines[NAMES.index(name)])[1:])
        self.servers[name].spawn()

    def stop(self, name: str) -> None:
        assert self.servers[name].stop() != -signal.SIGKILL, f"{name} ignored SIGTERM"

    def channel(self, files: Path, *endpoints: str) -> Channel:
        """A client with the CA and certificate in `files`."""
        pair = str(files / "clients/root.pem")
        tls = ClientTls("h2", ca_file=str(files / "ca.pem"), cert_file=pair, key_file=pair)
        found = [parse_endpoint(each) for each in endpoints or self.endpoints]
        return Channel(endpoints=found, io=Io(tls=tls))

    def shown(self, role: str, name: str) -> bytes:
        """The certificate that a member shows at its port for `server`s' clients or `peer`s."""
        member = self.folder / "members" / name
        trusted = member / ("ca.pem" if role == "server" else "peer-ca.pem")
        own = self.folder / "clients/root.pem" if role == "server" else member / "peer.pem"
        context = ssl.create_default_context(cafile=str(trusted))
        context.load_cert_chain(own)
        port = int(self.endpoints[NAMES.index(name)].rpartition(":")[2]) + (role == "peer")
        with (
            socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as sock,
            context.wrap_socket(sock, server_hostname="127.0.0.1") as stream,
        ):
            found = stream.getpeercert(binary_form=True)
            assert found is not None
            return found

    def is_ready(self) -> bool:
        logs = [(server.folder / "log").read_text() for server in self.servers.values()]
        return all("ready to serve" in log for log in logs)

    def show_their_files(self) -> bool:
        """Whether all members use the certificates that are in the folder now."""
        for name in NAMES:
            for role in ("server", "peer"):
                text = (self.folder / f"members/{name}/{role}.pem").read_text()
                own = text[text.index("-----BEGIN CERT") :].partition("-----END CERTIFICATE-----")
                if ssl.PEM_cert_to_DER_cert(own[0] + own[1]) != self.shown(role, name):
                    return False
        return True


@contextlib.contextmanager
def putting(cluster: Deployment, files: Path) -> Iterator[Clients]:
    """Clients with these files, at each member: some keep their connection, some do not."""
    clients = Clients()
    try:
        for name, endpoint in zip(NAMES, cluster.endpoints, strict=True):
            connect = functools.partial(cluster.channel, files, endpoint)
            clients.begin(f"{name} kept", connect, keeps=True)
            clients.begin(f"{name} new", connect, keeps=False)
        clients.all_put()
        yield clients
        clients.all_put()
    finally:
        clients.end()
    assert not clients.faults


@pytest.fixture
def cluster(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Iterator[Deployment]:
    ports = spaced_ports(len(NAMES))
    members = [f"--member={name}=127.0.0.1:{port}" for name, port in zip(NAMES, ports, strict=True)]
    assert run([str(tmp_path / "its tls"), *members]) == 0
    cluster = Deployment(tmp_path / "its tls", capsys.readouterr().out)
    try:
        for name in NAMES:
            cluster.start(name)
        wait_until(cluster.is_ready, lambda: [each.log() for each in cluster.servers.values()])
        yield cluster
    finally:
        for server in cluster.servers.values():
            server.close()


def test_certificate_and_ca_rotation_does_not_disrupt_clients(
    cluster: Deployment,
) -> None:
    folder, late = cluster.folder, cluster.folder.parent / "late"
    (late / "clients").mkdir(parents=True)
    for name in ("ca.pem", "clients/root.pem"):
        (late / name).write_bytes((folder / name).read_bytes())
    with putting(cluster, folder) as clients:
        with putting(cluster, late) as late_clients:
            for step in ("--renew --all", "--new-ca"):
                assert run([str(folder), *step.split()]) == 0
                clients.all_put()
                late_clients.all_put()
                assert cluster.show_their_files(), step
        assert run([str(folder), "--end-old-ca"]) == 0
        clients.all_put()
        assert cluster.show_their_files()
    # This client trusts only the new CA, so the members must have reloaded their files.
    cluster.stop("m1")
    cluster.start("m1")
    with contextlib.closing(cluster.channel(folder, cluster.endpoints[0])) as channel:
        channel.unary(PUT, PutRequest(key=b"a", value=b"b").encode(), TIMEOUT_S)
    with contextlib.closing(cluster.channel(late)) as channel, pytest.raises(ClientError):
        channel.unary(PUT, PutRequest(key=b"a", value=b"b").encode(), 0.5)
    for series in ("3.5", "3.7"):
        command = [str(etcd_release(series) / "etcdctl"), *shlex.split(cluster.etcdctl)[1:]]
        done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
        assert done.stdout.count("is healthy") == 3, done.stderr
