"""The hosts of one sequence, and an operator who follows the manual on them."""

import random
import re
import subprocess
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple, TextIO

from testkit.hosts import manual
from testkit.hosts.host import Host, Volume
from testkit.hosts.image import CommandFailed
from testkit.hosts.production import ProductionCluster
from testkit.polling import wait_until

DATA_VOLUME = "/data/etcd"
BACKUP_VOLUME = "/backup"
LOAD_INTERVAL_S = 1.0
_LONG_TIMEOUTS = "export ETCDCTL_{COMMAND,DIAL}_TIMEOUT=30s\n"  # for a busy machine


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
        preinstalled: The package that a new machine has, if any.
        interruptions: The probability of a reboot or a kill before a printed command.
        volumes: The volumes of each prepared host, by hostname and mount point.
        settings: The lines that each member's etcd.yaml must have, as regular expressions.
    """

    cluster: ProductionCluster
    layout: Layout
    package: Path
    preinstalled: Path | None
    rng: random.Random
    transcript: TextIO
    interruptions: float = 0.0
    is_production: bool = True
    last_number: int = 3
    packages: dict[str, Path] = field(default_factory=dict)
    volumes: dict[str, dict[str, Volume]] = field(default_factory=dict)
    settings: dict[str, list[str]] = field(default_factory=dict)
    shared_settings: dict[str, str] = field(default_factory=dict)

    @property
    def members(self) -> dict[str, Host]:
        return self.cluster.members

    @property
    def operator(self) -> Host:
        return self.cluster.operator

    def pick(self, count: int = 1) -> list[str]:
        """Returns the names of random members."""
        return self.rng.sample(sorted(self.members), count)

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
        """Runs a script, and returns its output. Raises CommandFailed.

        As the manual says, `unhealthy cluster` needs a retry. On a busy machine, `petcd doctor` may
        warn, which is accepted, or time out, which is retried.
        """
        is_doctor = script.rstrip().endswith("petcd doctor")

        def final() -> subprocess.CompletedProcess[str] | None:
            ended = self.attempt(host, script)
            is_busy = is_doctor and ended.returncode == 2
            is_early = ended.returncode and "unhealthy cluster" in ended.stdout
            return None if is_busy or is_early else ended

        ended = wait_until(final, f"this keeps failing: {script}", interval_s=2)
        if ended.returncode and not (
            is_doctor and ended.returncode == 1 and "NAME" in ended.stdout
        ):
            raise CommandFailed(f"{host.name}: {script}\n{ended.stdout[-1500:]}")
        return ended.stdout

    def expect_refusal(self, host: Host, script: str, reason: str) -> None:
        ended = self.attempt(host, script)
        assert ended.returncode and reason in ended.stdout, f"{script} did not fail with {reason!r}"

    # -- the manual --------------------------------------------------------------------------------

    def follow(self, heading: str, names: Mapping[str, str] = {}, *, chosen: str = "") -> None:
        """Runs all blocks of a section of "Run in production". See `run_block`."""
        for block in manual.blocks(heading):
            self.run_block(block, names, chosen=chosen)

    def run_block(
        self, block: manual.Block, names: Mapping[str, str] = {}, *, chosen: str = ""
    ) -> None:
        """Runs a block on the machines that it names, and then the commands that it prints.

        `names` replaces the example's names and values. `chosen` is the member whose host the
        manual singles out.
        """
        script = substituted(block.script, names)
        if block.where == "On the admin machine":
            self.run_printed(manual.printed_commands(self.run(self.operator, script)))
            return
        for name in {
            "On any host": self.pick(),
            "On one host": [chosen],
            "On the surviving host": [chosen],
            "On each other host": [name for name in self.members if name != chosen],
            "On each host": list(self.members),
            "On each host, one at a time": list(self.members),
        }[block.where]:
            self.run(self.members[name], script)

    def run_printed(self, commands: list[str]) -> None:
        for command in commands:
            if self.rng.random() < self.interruptions:
                self.rng.choice([self.reboot, self.cut_power, self.kill])(self.pick())
            self.run(self.operator, command)

    def install_line(self, name: str) -> str:
        """Returns a member's line of `petcd init --commands`."""
        [block] = manual.blocks("Replace a host")
        commands = manual.printed_commands(self.run(self.operator, block.script))
        [line] = [command for command in commands if command.endswith(f"/{name}")]
        return line

    # -- the environment ---------------------------------------------------------------------------

    def deliver(self, host: Host) -> None:
        """Puts the package into root's home directory, where the manual expects it."""
        host.run("rm -rf petcd_*.deb /var/lib/apt/lists/*")  # apt would parse them for seconds.
        host.copy(self.package, "/root")
        self.packages[host.name] = self.package

    def install_package(self, host: Host) -> str:
        """Installs the package unless the host has it, and returns apt's output."""
        if self.packages.get(host.name, self.preinstalled) == self.package:
            return ""
        self.deliver(host)
        return self.run(host, manual.blocks("Install a cluster")[0].script)

    def prepare(self, host: Host) -> None:
        """Gives a host its volumes and the package."""
        if host.name not in self.volumes:
            volumes = self.volumes[host.name] = {}
            if self.layout.has_data_volume:
                volumes[DATA_VOLUME] = host.add_volume(DATA_VOLUME)
            if self.layout.has_shared_backup:
                volumes[BACKUP_VOLUME] = host.add_volume(BACKUP_VOLUME, shared=True)
        self.install_package(host)

    def replace_machine(self, host: Host) -> None:
        self.note(f"{host.name} is a new machine")
        host.replace()
        [forget_key] = re.findall(r"`(ssh-keygen .*?)`", manual.section("Replace a host"))
        self.run(self.operator, substituted(forget_key, {"HOST": host.address}))
        for known in self.packages, self.volumes, self.settings:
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

    def restart_load(self) -> None:
        """Makes the application connect again, with its current files."""
        self.operator.run("systemctl restart load")
        self.cluster.wait_for_write()


def substituted(script: str, names: Mapping[str, str]) -> str:
    """Replaces each key of `names`, which must occur in `script`, with its value."""
    for old, new in names.items():
        assert old in script, f"the manual no longer has {old!r} in:\n{script}"
        script = script.replace(old, new)
    return script
