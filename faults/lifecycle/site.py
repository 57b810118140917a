"""The hosts of one sequence, and the state that they should have."""

import contextlib
import random
import re
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple, TextIO

from testkit.hosts import manual
from testkit.hosts.host import Host, Volume
from testkit.hosts.image import CommandFailed
from testkit.hosts.production import ProductionCluster

DATA_VOLUME = "/data/etcd"
BACKUP_VOLUME = "/backup"
LOAD_INTERVAL_S = 1.0
_LONG_TIMEOUTS = "export ETCDCTL_{COMMAND,DIAL}_TIMEOUT=30s\n"  # for a busy machine
SSH_ONLY_GID = 2222
"""The admin machine's firewall lets the processes of this group connect only to port 22."""
_ROOT_KEYS, _ADMIN_KEYS = "/root/.ssh/authorized_keys", "/home/admin/.ssh/authorized_keys"
_SUDO_LOGIN_ONLY = f"""
useradd --create-home admin; echo 'admin ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/admin
install -D -m 644 {_ROOT_KEYS} {_ADMIN_KEYS}; rm -r /root/.ssh/*
"""
_SSH_CONFIGURATION = """
User admin
# The default algorithms take ten times as much CPU time for each connection.
KexAlgorithms curve25519-sha256
Ciphers aes128-gcm@openssh.com
"""
_NO_APT_LISTS = "rm -rf /var/lib/apt/lists/*"  # apt would parse them for seconds.

Step = Callable[["Site"], None]


class Layout(NamedTuple):
    """Whether the data has its own volume, and whether the hosts share a backup volume."""

    has_data_volume: bool = False
    has_shared_backup: bool = False

    @property
    def backup_dir(self) -> str:
        return f"{BACKUP_VOLUME}/etcd" if self.has_shared_backup else "/var/backups/etcd"


@dataclass
class Site:
    """A cluster, and the state that the steps so far should have given it.

    Attributes:
        package: The package that the hosts should have.
        interruptions: The probability of an interruption at each step of a rollout.
        volumes: The volumes of each prepared host, by hostname and mount point.
        settings: The lines that each member's etcd.yaml must have.
        quota: The quota that each member must run with, if one was set.
        retired: The former host of each retired member.
        secrets: A part of each key and password that the directory has ever had.
    """

    cluster: ProductionCluster
    layout: Layout
    package: Path
    rng: random.Random
    transcript: TextIO
    interruptions: float = 0.0
    is_production: bool = True
    last_number: int = 3
    volumes: dict[str, dict[str, Volume]] = field(default_factory=dict)
    settings: dict[str, list[str]] = field(default_factory=dict)
    shared_settings: dict[str, str] = field(default_factory=dict)
    quota: int | None = None
    retired: dict[str, Host] = field(default_factory=dict)
    secrets: set[str] = field(default_factory=set)

    @property
    def members(self) -> dict[str, Host]:
        return self.cluster.members

    @property
    def operator(self) -> Host:
        return self.cluster.operator

    @property
    def free_hosts(self) -> list[Host]:
        return [host for host in self.cluster.hosts.values() if host not in self.members.values()]

    def pick(self, count: int = 1) -> list[str]:
        """Returns the names of random members."""
        return self.rng.sample(sorted(self.members), count)

    def shuffled(self, texts: Iterable[str]) -> list[str]:
        return sorted(texts, key=lambda _: self.rng.random())

    @contextlib.contextmanager
    def interrupting(self, probability: float) -> Iterator[None]:
        previous, self.interruptions = self.interruptions, probability
        yield
        self.interruptions = previous

    def note(self, text: str) -> None:
        print(f"{time.strftime('%T')} {text}", file=self.transcript, flush=True)

    def attempt(self, host: Host, script: str) -> subprocess.CompletedProcess[str]:
        """Runs a script, and adds it to the transcript. The result's `stdout` has all output."""
        self.note(f"{host.name}$ {script.strip()}")
        timeouts = _LONG_TIMEOUTS * ("etcdctl " in script)
        ended = host.attempt(f"exec 2>&1\n{timeouts}{script}")
        self.transcript.write(
            ended.stdout + f"exit code {ended.returncode}\n" * bool(ended.returncode)
        )
        return ended

    def run(self, host: Host, script: str) -> str:
        """Runs a script, and returns its output. Raises CommandFailed."""
        ended = self.attempt(host, script)
        if ended.returncode:
            raise CommandFailed(f"{host.name}: {script}\n{ended.stdout[-1500:]}")
        return ended.stdout

    def expect_refusal(self, host: Host, script: str, reason: str) -> None:
        ended = self.attempt(host, script)
        assert ended.returncode and reason in ended.stdout, f"{script} did not fail with {reason!r}"

    # -- the manual --------------------------------------------------------------------------------

    def run_block(self, block: manual.Block, *, chosen: str = "") -> None:
        """Runs a block on the machines that it names.

        `chosen` is the member whose host the manual singles out.
        """
        if block.where == "On the admin machine":
            self.run(self.operator, block.script)
            return
        for name in {
            "On one host": [chosen],
            "On the surviving host": [chosen],
            "On each other host": [name for name in self.members if name != chosen],
            "On each host": list(self.members),
        }[block.where]:
            self.run(self.members[name], block.script)

    def install_line(self, name: str, directory: str = "petcd-tls") -> str:
        """Returns the admin machine's command that installs a member without `petcd apply`."""
        address = self.members[name].address
        return f"tar -C {directory}/members/{name} -c . | ssh {address} sudo petcd install -"

    def curl(self, host: Host, path: str, pair: str = "petcd-tls/clients/root.pem") -> str:
        """Returns the admin machine's command for one request, which costs less than etcdctl."""
        url = f"https://{host.address}:2379/{path}"
        return f"curl -sS --fail-with-body -m 30 --cacert petcd-tls/ca.pem --cert {pair} {url}"

    # -- the environment ---------------------------------------------------------------------------

    def deliver(self, host: Host) -> None:
        """Puts the package into root's home directory, where the manual expects it."""
        host.run(f"rm -f petcd_*.deb; {_NO_APT_LISTS}")
        host.copy(self.package, "/root")

    def has_package(self, host: Host) -> bool:
        version = self.operator.run("dpkg-deb --show petcd_*.deb")
        return host.attempt("dpkg-query --show petcd").stdout == version

    def install_package(self, host: Host) -> str:
        """Installs the package by hand, and returns apt's output."""
        self.deliver(host)
        return self.run(host, manual.blocks("Upgrade")[0].script.splitlines()[1])

    def prepare_all(self) -> None:
        """Prepares the members' hosts, and the admin machine's SSH configuration and firewall."""
        self.operator.run("cat >> .ssh/config", stdin=_SSH_CONFIGURATION)
        self.operator.filter_packets(f"output meta skgid {SSH_ONLY_GID} tcp dport != 22 reject")
        for host in self.members.values():
            self.prepare(host)
        self.expect_refusal(self.operator, "ssh root@10.0.0.1 true", "Permission denied")

    def prepare(self, host: Host) -> None:
        """Gives a host its volumes, and replaces root's SSH login with that of a sudo user."""
        if host.name not in self.volumes:
            host.run(_SUDO_LOGIN_ONLY + _NO_APT_LISTS)
            volumes = self.volumes[host.name] = {}
            if self.layout.has_data_volume:
                volumes[DATA_VOLUME] = host.add_volume(DATA_VOLUME)
            if self.layout.has_shared_backup:
                volumes[BACKUP_VOLUME] = host.add_volume(BACKUP_VOLUME, shared=True)

    def replace_machine(self, host: Host) -> None:
        self.note(f"{host.name} is a new machine")
        host.replace()
        [forget_key] = re.findall(r"`(ssh-keygen .*?)`", manual.section("Replace a host"))
        self.run(self.operator, substituted(forget_key, {"HOST": host.address}))
        for known in self.volumes, self.settings:
            known.pop(host.name, None)
        self.prepare(host)

    def reboot(self, names: list[str]) -> None:
        self.note(f"rebooting {names}")
        for name in names:
            self.members[name].reboot()
        self.wait_for_status(names, "^serving")

    def cut_power(self, names: list[str]) -> None:
        self.note(f"cutting the power of {names}")
        for action in Host.power_off, Host.power_on:
            for name in names:
                action(self.members[name])
        self.wait_for_status(names, "^serving")

    def kill(self, names: list[str]) -> None:
        pids = {name: self.unit(name, "MainPID") for name in names}
        for name, pid in pids.items():
            assert pid != "0", f"{name} is not running"
            self.run(self.members[name], f"kill -KILL {pid}")
        for name, pid in pids.items():
            self.members[name].wait_for(f"systemctl show -P MainPID etcd | grep -vxe 0 -e {pid}")
        self.wait_for_status(names, "^serving")

    def unit(self, name: str, key: str) -> str:
        """Returns a property of a member's unit."""
        return self.members[name].run(f"systemctl show -P {key} etcd").strip()

    def wait_for_status(self, names: list[str], pattern: str) -> None:
        """Waits until the status text of each member's unit matches a regular expression."""
        for name in names:
            script = f"systemctl show -P StatusText etcd | tee >(cat >&2) | grep -E '{pattern}'"
            self.note(f"{name}: {self.members[name].wait_for(script).strip()}")

    def starts(self) -> dict[str, str]:
        """Returns an ID of each member's current start."""
        return {name: self.unit(name, "InvocationID") for name in self.members}


def substituted(script: str, names: Mapping[str, str]) -> str:
    """Replaces each key of `names`, which must occur in `script`, with its value."""
    for old, new in names.items():
        assert old in script, f"the manual no longer has {old!r} in:\n{script}"
        script = script.replace(old, new)
    return script
