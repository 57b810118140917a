"""One host: its commands, files, power and volumes."""

import shlex
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from testkit.hosts.image import CommandFailed, package_installation
from testkit.hosts.keeper import BOOT
from testkit.polling import wait_until

TIMEOUT_S = 300.0  # generous, so that only a failure reaches it, even on a loaded machine
_HOOKS = ("input", "output")


class Host:
    """A host with the hostname `name` and the IP address `address`."""

    def __init__(self, directory: Path, address: str) -> None:
        self.name = directory.name
        self.address = address
        self._directory = directory
        self._cgroup = Path((directory.parent / "cgroup").read_text(), self.name)

    def _systemd_pid(self) -> str:
        """Returns the machine's process ID of the host's systemd, or "" if the host is down."""
        try:
            pids = (self._cgroup / "init.scope" / "cgroup.procs").read_text().split()
            statuses = {pid: Path(f"/proc/{pid}/status").read_text() for pid in pids}
        except OSError:
            return ""
        return next((pid for pid, text in statuses.items() if "\t1\nNSpgid:" in text), "")

    @property
    def is_up(self) -> bool:
        return bool(self._systemd_pid())

    def command(self, script: str) -> list[str]:
        """Returns the command line that runs a bash script on the host, as root in /root."""
        pid = self._systemd_pid()
        if not pid:
            raise CommandFailed(f"cannot run {script!r}: {self.name} is down")
        return ["bash", str(BOOT), "enter", pid, "bash", "-eo", "pipefail", "-c", f"cd\n{script}"]

    def attempt(
        self, script: str, *, stdin: str = "", timeout_s: float = TIMEOUT_S
    ) -> subprocess.CompletedProcess[str]:
        """Runs a bash script until its first error, and returns its exit code and output."""
        command = self.command(script)
        return subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=timeout_s, check=False
        )

    def run(self, script: str, *, stdin: str = "", timeout_s: float = TIMEOUT_S) -> str:
        """Runs a bash script, and returns its standard output. Raises CommandFailed."""
        ended = self.attempt(script, stdin=stdin, timeout_s=timeout_s)
        if ended.returncode:
            output = ended.stdout + ended.stderr
            raise CommandFailed(f"{self.name}: exit code {ended.returncode}: {script}\n{output}")
        return ended.stdout

    def wait_for(self, script: str) -> str:
        """Repeats a bash script until it succeeds, and returns its standard output."""
        errors = [""]

        def succeeded() -> list[str]:
            try:
                return [self.run(script)]
            except CommandFailed as error:
                errors[0] = str(error)
                return []

        return wait_until(succeeded, lambda: errors[0], timeout_s=TIMEOUT_S, interval_s=0.5)[0]

    def write(self, path: str, text: str) -> None:
        """Writes a file on the host, and creates its directory if necessary."""
        parent = shlex.quote(str(Path(path).parent))
        self.run(f"mkdir -p {parent}; cat > {shlex.quote(path)}", stdin=text)

    def copy(self, source: Path, directory: str) -> None:
        """Copies a file or directory of the machine into a directory of the host."""
        pack = ["tar", "--create", "--directory", str(source.parent), source.name]
        target = shlex.quote(directory)
        unpack = self.command(f"mkdir -p {target}; tar --extract --no-same-owner -C {target}")
        with subprocess.Popen(pack, stdout=subprocess.PIPE) as packing:
            code = subprocess.run(unpack, stdin=packing.stdout, check=False).returncode
        if code or packing.returncode:
            raise CommandFailed(f"{self.name}: cannot copy {source} to {directory}")

    def install(self, deb: Path) -> str:
        """Installs a package unattended, as apt does, and returns what dpkg printed."""
        self.copy(deb, "/tmp")
        path = f"/tmp/{deb.name}"
        return self.run(f"{package_installation(path)} 2>&1; rm {path}")

    def filter_packets(self, *rules: str) -> None:
        """Replaces the host's firewall. A rule is `input` or `output`, and an nftables rule.

        The image has no `nft`, so this method runs the machine's in the host's network namespace.
        """
        lines = [
            "flush ruleset; add table inet f",
            *(f"add chain inet f {h} {{ type filter hook {h} priority 0; }}" for h in _HOOKS),
            *(f"add rule inet f {rule.strip()}" for rule in rules),
        ]
        command = ["nsenter", f"--net=/proc/{self._systemd_pid()}/ns/net", "nft", "--file", "-"]
        subprocess.run(command, input="\n".join(lines), text=True, check=True)

    def wait_for_boot(self) -> None:
        """Waits until the host accepts SSH connections. Other units may still be starting."""
        self.wait_for("systemctl is-active ssh dbus basic.target | grep -cx active | grep -x 3")

    def reboot(self) -> None:
        """Shuts the host down cleanly, and waits for its boot."""
        before = self._systemd_pid()
        self.attempt("systemctl reboot")  # The shutdown may kill the command.
        wait_until(lambda: self._systemd_pid() not in ("", before), timeout_s=TIMEOUT_S)
        self.wait_for_boot()

    def power_off(self) -> None:
        """Kills all of the host's processes. Unlike in a real power cut, unsynced writes stay."""
        (self._directory / "off").touch()
        if self._cgroup.exists():
            (self._cgroup / "cgroup.kill").write_text("1")
        wait_until(lambda: not self._cgroup.exists())

    def power_on(self) -> None:
        """Boots a host that is off."""
        (self._directory / "off").unlink()
        self.wait_for_boot()

    def replace(self) -> None:
        """Replaces the host with a new machine that has the same name and address."""
        self.power_off()
        for part in ("files", "work", "disks"):
            shutil.rmtree(self._directory / part)
        self.power_on()

    def add_volume(self, path: str, *, shared: bool = False) -> Volume:
        """Mounts a volume at `path`, with the option `nofail` in /etc/fstab as on a cloud host.

        The volume is new and belongs to root. With `shared`, all hosts that add the same path see
        the same files, as on an NFS share.
        """
        name = path.strip("/").replace("/", "_")
        source = f"/mnt/{name}" if shared else f"/.disks/{name}"
        options = f"bind,nofail,x-systemd.requires=disk@{name}.service"
        self.run(
            f"mkdir -p {path} {source}; mkdir -p -m 700 {source}/lost+found\n"
            f"echo '{source} {path} none {options}' >> /etc/fstab\n"
            f"systemctl daemon-reload; systemctl start {path}"
        )
        disks = self._directory / "disks"
        files = self._directory.parent / "shared" / name if shared else disks / name
        return Volume(files, disks / f"{name}.detached")


@dataclass(frozen=True)
class Volume:
    """A host's volume. `files` is the directory with its contents on the machine."""

    files: Path
    _detached: Path

    def detach(self) -> None:
        """Makes the next mount wait for `attach`. As with a device, it fails after 90 seconds."""
        self._detached.touch()

    def attach(self) -> None:
        """Lets a waiting mount continue."""
        self._detached.unlink()

    def replace(self) -> None:
        """Replaces the volume with an empty one. Its host must be off."""
        shutil.rmtree(self.files)
        self.files.mkdir()
        (self.files / "lost+found").mkdir(mode=0o700)
