"""One host of a disaster run: its disks, its member process and its supervisor.

The data directory is `mount/etcd`. The directory `system` is always mounted at `mount`, and the
directory `volume` is normally mounted on top. Both stay readable under their own names.
"""

import errno
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from importlib import import_module
from pathlib import Path

from faults.disasters.security import member_flags
from faults.namespaces import bind, fork, mount_memory, unmount

VALUE = re.compile(rb"value-\d+-end")
# The supervisor's delays after the first, second and later exits within one step.
RESTART_DELAYS_S = (0.5, 2.0, 4.0)
# petcd reports a broken invariant in one line, like a deliberate stop. The deliberate stops name
# the data's path, the history, the log, the force flag or an earlier bootstrap.
_CRASH = re.compile(
    rb'Traceback \(most recent|\npanic: |"level":"panic"'
    rb"|etcd: fatal error: (?!.*(its path|histor|raft log|WAL|--force|bootstrapped))"
)


def spawn(binaries: str, words: list[str], log: Path) -> int:
    """Start a command of the etcd in `binaries`, or of petcd if that is empty. Return its pid."""
    return fork(partial(_run_command, binaries, words, log))


def _run_command(binaries: str, words: list[str], log: Path) -> int:
    output = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    os.dup2(output, 1)
    os.dup2(output, 2)
    os.closerange(3, 1024)
    if binaries:
        os.execv(f"{binaries}/{words[0]}", words)
    module = f"petcd.cli.{words[0]}"
    sys.argv = words
    sys.orig_argv = [sys.executable, "-m", module, *words[1:]]  # for a self-restart
    try:
        import_module(module).main()
    except SystemExit as ended:
        return ended.code if isinstance(ended.code, int) else int(bool(ended.code))
    return 0


def stored_values(directory: Path) -> set[str]:
    """Return the clients' values that occur in any file below `directory`."""
    found: set[bytes] = set()
    for parent, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):
                for extent in _extents(Path(parent, name)):
                    found.update(VALUE.findall(extent))
    return {value.decode() for value in found}


def _extents(path: Path) -> Iterator[bytes]:
    """Yield the written parts of a file. Most of a WAL segment is only preallocated."""
    with path.open("rb", buffering=0) as file:
        end = 0
        while True:
            try:
                start = file.seek(end, os.SEEK_DATA)
                end = file.seek(start, os.SEEK_HOLE)
            except OSError as error:
                if error.errno == errno.ENXIO:
                    return
                raise
            yield os.pread(file.fileno(), end - start, start)


def _empty(directory: Path) -> None:
    while entries := list(directory.iterdir()):  # A running member may create a file meanwhile.
        for entry in entries:
            shutil.rmtree(entry, ignore_errors=True)


def _copy(source: Path, target: Path) -> None:
    _empty(target)
    subprocess.run(["cp", "-a", "--sparse=always", f"{source}/.", target], check=True)


class Host:
    """A machine whose supervisor restarts the member after every exit, while the power is on."""

    def __init__(self, number: int, root: Path, logs: Path, binaries: str, scheme: str) -> None:
        self.name, self.port = f"m{number}", 2379 + 100 * number
        self.url, self.peer_url = (f"{scheme}://127.0.0.1:{self.port + n}" for n in (0, 1))
        self.log = logs / f"{self.name}.log"
        self.cluster_flags: list[str] = []
        self._security_flags = member_flags(logs) if scheme == "https" else []
        self.is_forced = self.is_powered = False
        self.is_learner = False
        self.is_unused = False  # No client writes to the member.
        self.member_name = self.name
        self.was_forced = False  # at the latest start
        self.pid = 0
        self.exits = 0  # in the current step
        self.crashes = 0  # exits with a traceback, a panic or a signal
        self._binaries, self._restart_s, self._log_start = binaries, 0.0, 0
        self._folders = [root / self.name / each for each in ("mount", "system", "volume", "image")]
        self._mount, self._system, self._volume, self._image = self._folders
        for folder in self._folders:
            folder.mkdir(parents=True)
        if number % 2:  # petcd treats an empty file system as a lost disk, not as a mount point.
            mount_memory(self._volume, 1024)
        bind(self._system, self._mount)
        self.mount_volume()
        self.data = self._mount / "etcd"

    def identity_flags(self) -> list[str]:
        return [
            *(f"--name={self.member_name}", f"--data-dir={self.data}"),
            f"--initial-advertise-peer-urls={self.peer_url}",
        ]

    def note(self, text: str) -> None:
        with self.log.open("a") as log:
            print(f"=== {text}", file=log)

    def power_on(self) -> None:
        self.is_powered, self._restart_s = True, 0.0
        if self.pid:
            os.kill(self.pid, signal.SIGCONT)

    def silence(self) -> None:
        """Freeze the member, so that requests time out as they do for a host without power."""
        self.is_powered = False
        if self.pid:
            os.kill(self.pid, signal.SIGSTOP)

    def accepts_peers(self) -> bool:
        with socket.socket() as probe:
            return not probe.connect_ex(("127.0.0.1", self.port + 1))

    def power_off(self) -> None:
        self.is_powered = False
        if self.pid:
            os.kill(self.pid, signal.SIGKILL)
            os.waitpid(self.pid, 0)
            self.pid = 0

    def supervise(self, now_s: float) -> str:
        """Start the member if that is due. If the member has exited, describe the exit."""
        if not self.pid:
            if self.is_powered and now_s >= self._restart_s:
                self._start()
            return ""
        pid, status = os.waitpid(self.pid, os.WNOHANG)
        if not pid:
            return ""
        code, output = os.waitstatus_to_exitcode(status), self.log.read_bytes()[self._log_start :]
        self._restart_s = now_s + RESTART_DELAYS_S[min(self.exits, len(RESTART_DELAYS_S) - 1)]
        self.pid = 0
        self.exits += 1
        is_crash = code < 0 or bool(_CRASH.search(output))
        self.crashes += is_crash
        last = output.strip().rpartition(b"\n")[2].decode(errors="replace")
        return f"{self.name} {'crashed' if is_crash else 'exited'} with code {code}: {last[:500]}"

    def _start(self) -> None:
        words = [
            *("etcd", *self.identity_flags(), f"--listen-peer-urls={self.peer_url}"),
            *(f"--listen-client-urls={self.url}", f"--advertise-client-urls={self.url}"),
            *("--heartbeat-interval=100", "--election-timeout=500", *self.cluster_flags),
            *(["--force-new-cluster"] if self.is_forced else []),
            *self._security_flags,
        ]
        self.note(" ".join(words))
        self._log_start, self.was_forced = self.log.stat().st_size, self.is_forced
        self.pid = spawn(self._binaries, words, self.log)

    def mount_volume(self) -> None:
        bind(self._volume, self._mount)

    def unmount_volume(self) -> None:
        unmount(self._mount)

    def wipe(self) -> None:
        _empty(self._volume)

    def take_image(self) -> None:
        if self.pid:
            os.kill(self.pid, signal.SIGSTOP)
            os.waitid(os.P_PID, self.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        _copy(self._volume, self._image)
        if self.pid:
            os.kill(self.pid, signal.SIGCONT)

    def roll_back(self) -> None:
        _copy(self._image, self._volume)

    def volume_values(self) -> set[str]:
        return stored_values(self._volume)

    def stored_values(self) -> set[str]:
        """Return the values on the host's disks, including set-aside data and hidden volumes."""
        return stored_values(self._system) | self.volume_values()
