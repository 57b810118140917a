"""Three hosts that run a cluster as the systemd unit does, and a client outside of them."""

import io
import json
import os
import signal
import sys
import time
from base64 import b64decode
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from cryptography.x509.oid import ExtendedKeyUsageOID

from faults.namespaces import Network, Volume, fork
from petcd.cli import etcd, etcdctl, petcd_runner
from petcd.cli.ctl.console import Console
from petcd.tools.cluster_files.authority import Authority
from testkit.polling import wait_until

NAMES = ("m1", "m2", "m3")
PASSWORD = "incident"
RESTART_S = 10.0
WAIT_S = 90.0
MARKER = "the-first-value-of-this-cluster"
_USES = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
Json = dict[str, Any]


class Setup(NamedTuple):
    """How a cluster is configured. `is_secure` enables TLS and authentication."""

    is_secure: bool
    has_client_certificates: bool
    joins: bool  # --join and --bootstrap-expect, instead of --initial-cluster
    has_backup: bool


class Host:
    """A machine. Its supervisor restarts the member `RESTART_S` after a failure."""

    def __init__(self, root: Path, name: str, scheme: str) -> None:
        self.name, self.folder = name, root / name
        self.network = Network(NAMES.index(name) + 1)
        self.volume = Volume(self.folder / "disk")
        self.data, self.config = self.volume.path / "etcd", self.folder / "etcd.conf"
        self.url, self.peer_url = (f"{scheme}://{self.network.address}:{p}" for p in (2379, 2380))
        self.aliases = {name, self.url}
        self._pid, self._restart_s = 0, float("inf")

    def configure(self, **settings: object) -> None:
        with self.config.open("a") as file:
            file.writelines(f"ETCD_{name.upper()}={value}\n" for name, value in settings.items())

    def variables(self) -> dict[str, str]:
        return dict(line.split("=", 1) for line in self.config.read_text().split())

    def start(self) -> None:
        self._reap()
        if not self._pid:
            with self.network.entered():
                self._pid, self._restart_s = fork(self._run_member), float("inf")

    def _run_member(self) -> int:
        log = os.open(self.folder / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        os.dup2(log, 1)
        os.dup2(log, 2)
        sys.stdout, sys.stderr = sys.__stdout__, sys.__stderr__
        os.environ.update(self.variables())
        sys.orig_argv = [sys.executable, "-m", "petcd.cli.etcd"]  # for a self-restart
        return etcd.run([])

    def send(self, number: int) -> None:
        if self._pid:
            os.kill(self._pid, number)

    def stop(self, number: int = signal.SIGTERM) -> None:
        self.send(number)
        self.send(signal.SIGCONT)
        wait_until(self._reap, timeout_s=WAIT_S)
        self._restart_s = float("inf")

    def _reap(self) -> bool:
        if self._pid and (ended := os.waitpid(self._pid, os.WNOHANG))[0]:
            self._pid = 0
            if ended[1]:
                self._restart_s = time.monotonic() + RESTART_S
        return not self._pid

    def supervise(self) -> None:
        if self._reap() and time.monotonic() >= self._restart_s:
            self.start()


class Site:
    """The hosts. `acknowledged` has the keys and values that the cluster has accepted."""

    def __init__(self, root: Path, setup: Setup) -> None:
        self.root, self.setup = root, setup
        self.hosts = [Host(root, name, "https" if setup.is_secure else "http") for name in NAMES]
        self.backup_volume = Volume(root / "nfs")
        self.backup, self.backup_key = root / "nfs/backups/etcd", root / "backup.key"
        self.backup.parent.mkdir()
        self.client = {"ETCDCTL_ENDPOINTS": ",".join(host.url for host in self.hosts)}
        self.acknowledged: dict[str, str] = {}
        self.backed_up: set[str] = set()
        self._writes = 0
        self._ca = Authority.make("ca", datetime.now(UTC) - timedelta(days=500))
        (root / "ca.pem").write_bytes(self._ca.trusted())
        self.petcd("backup", "keygen", str(self.backup_key))
        if setup.is_secure:
            self.client |= {"ETCDCTL_CACERT": f"{root}/ca.pem", "ETCDCTL_USER": f"root:{PASSWORD}"}
        if setup.has_client_certificates:
            path = str(self.issue(self.hosts[0], "root"))
            self.client |= {"ETCDCTL_CERT": path, "ETCDCTL_KEY": path}
        for host in self.hosts:
            self._configure(host)

    def _configure(self, host: Host) -> None:
        setup, ca = self.setup, self.root / "ca.pem"
        host.configure(name=host.name, data_dir=host.data, bcrypt_cost=4)
        host.configure(heartbeat_interval=250, election_timeout=2000)
        host.configure(listen_client_urls=host.url, advertise_client_urls=host.url)
        host.configure(listen_peer_urls=host.peer_url, initial_advertise_peer_urls=host.peer_url)
        if setup.joins:
            host.configure(join=self.client["ETCDCTL_ENDPOINTS"], bootstrap_expect=len(NAMES))
        else:
            host.configure(initial_cluster=",".join(f"{h.name}={h.peer_url}" for h in self.hosts))
        if setup.has_backup:
            host.configure(backup_dir=self.backup, backup_key_file=self.backup_key)
        if setup.is_secure:
            server, peer = self.issue(host, "server"), self.issue(host, "peer")
            host.configure(cert_file=server, key_file=server, root_password=PASSWORD)
            host.configure(peer_cert_file=peer, peer_key_file=peer, peer_trusted_ca_file=ca)
        if setup.has_client_certificates:
            host.configure(trusted_ca_file=ca, client_cert_auth="true")

    def issue(self, host: Host, use: str, *, age_days: int = 0, is_trusted: bool = True) -> Path:
        """Write a key and a certificate with a lifetime of one year."""
        moment, path = datetime.now(UTC) - timedelta(days=age_days), host.folder / f"{use}.pem"
        ca = self._ca if is_trusted else Authority.make("other", moment)
        identity = ca.sign(
            use, hosts=[host.network.address], uses=_USES, lifetime=timedelta(days=365), now=moment
        )
        path.write_bytes(identity.pem())
        return path

    def start(self) -> None:
        """Bootstrap the cluster, and write `MARKER`."""
        for host in self.hosts:
            host.start()
        self.wait(lambda: self.etcdctl(self.hosts[0], "put", "marker", MARKER))
        self.acknowledged["marker"] = MARKER
        self.write_everywhere()
        for host in self.hosts:
            host.aliases.add(f"{self.status(host)['header']['member_id']:x}")

    def close(self) -> None:
        for host in self.hosts:
            host.stop(signal.SIGKILL)

    def wait(self, condition: Callable[[], Any]) -> Any:
        return wait_until(condition, timeout_s=WAIT_S, interval_s=0.5)

    def sleep(self, span_s: float) -> None:
        time.sleep(span_s)
        for host in self.hosts:
            host.supervise()

    def petcd(self, *words: str) -> tuple[int, str]:
        return _run(petcd_runner.run, words, self.client)

    def etcdctl(self, host: Host, *words: str, timeout_s: int = 15) -> Json:
        """Return the response of one member, or {} if the command fails."""
        variables = self.client | {"ETCDCTL_ENDPOINTS": host.url}
        timeouts = (f"--{name}-timeout={timeout_s}s" for name in ("dial", "command"))
        code, out = _run(etcdctl.run, (*words, "-wjson", *timeouts), variables)
        response = json.loads(out) if not code and out.startswith(("{", "[")) else {}
        return dict(response[0] if isinstance(response, list) else response)

    def status(self, host: Host) -> Json:
        return dict(self.wait(lambda: self.etcdctl(host, "endpoint", "status"))["Status"])

    def write(self, host: Host, timeout_s: int = 15) -> bool:
        """Write a new key, unless the member belongs to a new cluster that lacks `MARKER`."""
        self._writes += 1
        key, value = f"key{self._writes}", os.urandom(4000).hex()
        etcdctl = partial(self.etcdctl, host, timeout_s=timeout_s)
        if etcdctl("get", "marker").get("kvs") and etcdctl("put", key, value):
            self.acknowledged[key] = value
        return key in self.acknowledged

    def write_everywhere(self) -> None:
        """Write a key, and wait until every database and the backup has it."""
        self.wait(lambda: self.write(self.hosts[0]))
        last = [*self.acknowledged.values()][-1].encode()
        self.wait(lambda: all(last in (h.data / "member/snap/db").read_bytes() for h in self.hosts))
        if self.setup.has_backup:
            text = f'"revision":{self.status(self.hosts[0])["header"]["revision"]},'
            words = ("backup", "list", str(self.backup), "-wjson")
            self.wait(lambda: text in self.petcd(*words)[1].replace(" ", ""))
            self.backed_up = set(self.acknowledged)

    def stored_keys(self, host: Host) -> set[str]:
        """Return the acknowledged writes whose random values are in a member's own files."""
        member, found = Path(host.variables()["ETCD_DATA_DIR"], "member"), set()
        for path in (member / "snap/db", *member.glob("wal/*.wal")):
            with suppress(OSError), path.open("rb") as file:
                data = file.read(1 << 20)  # The rest is preallocated.
                found |= {key for key, value in self.acknowledged.items() if value.encode() in data}
        return found - {"marker"}

    def missing_keys(self, host: Host) -> list[str] | None:
        """Return the acknowledged writes that a linearizable read lacks, or None if it fails."""
        if not (response := self.etcdctl(host, "get", "", "--prefix")):
            return None
        found = {b64decode(kv["key"]): b64decode(kv["value"]) for kv in response.get("kvs", ())}
        return [k for k, v in self.acknowledged.items() if found.get(k.encode()) != v.encode()]

    def backup_verifies(self) -> bool:
        return not self.petcd(
            "backup", "verify", str(self.backup), f"--key-file={self.backup_key}"
        )[0]


def _run(
    program: Callable[..., int], words: tuple[str, ...], variables: dict[str, str]
) -> tuple[int, str]:
    """Return a command's exit code, and its output or else its errors."""
    out, errors = io.BytesIO(), io.BytesIO()
    console = Console(io.BytesIO(), out, errors)
    code = program(words, variables, console)
    console.flush()
    return code, (out.getvalue() or errors.getvalue()).decode()
