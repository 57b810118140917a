"""Three members that serve clients without TLS, with TLS and with mutual TLS, one member each.

All members use mutual TLS between peers, and have continuous backup and an audit log.
"""

import contextlib
import datetime
import json
import socket
import ssl
import time
import urllib.request
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from cryptography.x509.oid import ExtendedKeyUsageOID

from petcd.tools.cluster_files.authority import Authority
from testkit.clusters import Cluster
from testkit.ports import free_port
from testkit.servers import START_TIMEOUT_S, Server, ServerFailed

HOST = "127.0.0.1"
TIMEOUT_S = 30.0
USERS = ("root", "app")
PASSWORD = "secret"
PLAIN, TLS, MUTUAL_TLS = "plain", "tls", "mtls"


class Member(Server):
    """A member whose name is the security of its client port. `program` is the `etcd` command."""

    def __init__(
        self, name: str, program: Sequence[str], ca: Authority, *flags: str, is_audited: bool = True
    ) -> None:
        super().__init__("petcd", *flags, name=name)
        self.is_audited = is_audited
        self.program = list(program)
        self.metrics_port = free_port()
        self.peer_url = f"https://{HOST}:{self.peer_port}"
        self.url = f"{'http' if name == PLAIN else 'https'}://{HOST}:{self.port}"
        self.tokens: dict[str, str] = {}  # by user; empty while authentication is disabled
        self.ca_file = self.folder / "ca.pem"
        self.ca_file.write_bytes(ca.trusted())
        self.certificate = issue(ca, self.folder / "member.pem")
        self.untrusted_certificate = issue(new_ca(), self.folder / "untrusted.pem")

    def command(self) -> list[str]:
        flags: dict[str, object] = {
            "name": self.name,
            "data-dir": self.folder / "data",
            "listen-client-urls": self.url,
            "advertise-client-urls": self.url,
            "listen-peer-urls": self.peer_url,
            "initial-advertise-peer-urls": self.peer_url,
            "initial-cluster": self.initial_cluster,
            "listen-metrics-urls": f"http://{HOST}:{self.metrics_port}",
            "backup-dir": self.folder / "backup",
            "bcrypt-cost": 4,
            "auth-token-ttl": 3600,
            "election-timeout": 3000,  # a busy machine must not cause elections
        }
        if self.is_audited:
            flags["audit-log"] = self.folder / "audit.log"
        for prefix, security in (("", self.name), ("peer-", MUTUAL_TLS)):
            if security != PLAIN:
                flags[prefix + "cert-file"] = flags[prefix + "key-file"] = self.certificate
            if security == MUTUAL_TLS:
                flags[prefix + "trusted-ca-file"] = self.ca_file
        return [*self.program, *(f"--{name}={value}" for name, value in flags.items()), *self.flags]

    def tls_context(self, certificate: Path | None) -> ssl.SSLContext:
        """Returns a client context that trusts this member and presents `certificate`."""
        context = ssl.create_default_context(cafile=self.ca_file)
        if certificate is not None:
            context.load_cert_chain(certificate)
        return context

    def dial(self, port: int, alpn: str) -> socket.socket:
        """Connects to one of the member's ports, with TLS if the port requires it."""
        connection = socket.create_connection((HOST, port), TIMEOUT_S)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if port == self.metrics_port or (port == self.port and self.name == PLAIN):
            return connection
        context = self.tls_context(self.certificate)
        context.set_alpn_protocols([alpn])
        return context.wrap_socket(connection, server_hostname=HOST)

    def post(self, path: str, **fields: object) -> Any:
        """Calls the JSON gateway as root, with keys and values as text. Raises OSError."""
        headers = {"authorization": self.tokens["root"]} if self.tokens else {}
        url, body = f"{self.url}/v3/{path}?plain", json.dumps(fields).encode()
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=self.tls_context(self.certificate)),
        )
        with opener.open(urllib.request.Request(url, body, headers), timeout=TIMEOUT_S) as response:
            return json.load(response)

    def log_in(self) -> None:
        """Gets a token for each of USERS. Raises OSError."""
        self.tokens = {
            user: self.post("auth/authenticate", name=user, password=PASSWORD)["token"]
            for user in USERS
        }

    def wait_until_ready(self) -> None:
        """Waits until the member has caught up with the cluster. Raises ServerFailed."""
        assert self.process is not None
        deadline = time.monotonic() + START_TIMEOUT_S
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(OSError):
                if self.tokens:  # A restart invalidates tokens.
                    self.log_in()
                self.post("kv/range", key="key")
                return
            time.sleep(0.1)
        raise ServerFailed(f"member {self.name} does not serve requests: {self.log()}")


def new_ca() -> Authority:
    return Authority.make("test", datetime.datetime.now(datetime.UTC))


def issue(ca: Authority, path: Path) -> Path:
    """Writes a key and a certificate for servers and clients to `path`, and returns the path."""
    identity = ca.sign(
        "member",
        hosts=[HOST],
        uses=[ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH],
        lifetime=datetime.timedelta(days=30),
        now=datetime.datetime.now(datetime.UTC),
    )
    path.write_bytes(identity.pem())
    return path


def enable_authentication(members: Sequence[Member]) -> None:
    """Enables authentication, and logs in as `root` and as `app`, who has no permissions."""
    first = members[0]
    for user in USERS:
        first.post("auth/user/add", name=user, password=PASSWORD)
    first.post("auth/user/grant", user="root", role="root")
    first.post("auth/enable")
    for member in members:
        member.log_in()


@contextlib.contextmanager
def running_members(
    program: Sequence[str], *flags: str, is_audited: bool = True
) -> Iterator[list[Member]]:
    """Yields the started members. Their directories are removed afterwards."""
    ca = new_ca()
    members = [
        Member(name, program, ca, *flags, is_audited=is_audited)
        for name in (PLAIN, TLS, MUTUAL_TLS)
    ]
    with contextlib.closing(Cluster(list(members))):
        for member in members:
            member.spawn()
        for member in members:
            member.wait_until_ready()
        yield members
