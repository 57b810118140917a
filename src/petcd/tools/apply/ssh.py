"""Runs shell scripts as root on a host, through the system's `ssh` and the user's configuration.

Other users can see a script in the process list, so secrets travel only on stdin.
"""

import contextlib
import getpass
import os
import re
import shlex
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import IO

from petcd.tools import ToolError
from petcd.tools.apply import scripts

_SSH_FAILED = 255
_OPTIONS = (
    "ConnectTimeout=10",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=6",
    "ClearAllForwardings=yes",  # A second connection could not bind the same ports.
    "ForwardAgent=no",  # A stolen host could log in to the others with the admin's agent.
)
_BEGIN = "petcd-output-begins"
"""Separates a script's output from what the login shell prints. The login's user ID follows."""
_AS_ROOT = (
    'set -- bash -c "$0" bash "$(id -u)"; if [ "$5" = 0 ]; then exec "$@"; fi; exec sudo -n "$@"'
)
_PREAMBLE = f"set -e; cd /; PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin; echo {_BEGIN} $1; shift\n"
_CHAINED_COMMAND = re.compile(r"""(?=[^\s&])(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|(?!&&).)+""")
_SESSION_END_S = 5.0
_HEARTBEAT_S = 1.0
LOCK_PATH = "/run/petcd-apply.lock"


class Unreachable(ToolError):
    """`ssh` could not log in, or has lost its connection."""


class LoginDenied(Unreachable):
    """The host responds, but rejects the user."""


class SudoDenied(ToolError):
    """The user can log in, but cannot become root."""


@dataclass(frozen=True, slots=True)
class Login:
    """A way to log in to a host. Methods raise ToolError.

    Attributes:
        host: The host's name in messages, and the default SSH destination.
        user: The user to log in as, unless `address` has one. If empty, ssh chooses.
        may_prompt: Whether ssh can ask about host keys and for passphrases.
        address: The SSH destination: an alias, `user@host` or `ssh://user@host:port`.
    """

    host: str
    user: str = ""
    may_prompt: bool = False
    address: str = ""
    # What earlier scripts have shown, by destination and user. `replace` shares it among copies.
    _is_root: dict[tuple[str, str], bool] = field(default_factory=dict, compare=False, repr=False)

    @property
    def destination(self) -> str:
        return self.address or self.host

    @property
    def chosen_user(self) -> str:
        """The user in `address`, or else `user`. If empty, ssh's configuration chooses."""
        return self.address.removeprefix("ssh://").rpartition("@")[0] or self.user

    def as_typed(self, command: str) -> str:
        """Return a command, or an `&&` chain, as this login must type it on the host."""
        if self._is_root.get((self.destination, self.chosen_user), self.chosen_user == "root"):
            return command
        return _CHAINED_COMMAND.sub(r"sudo \g<0>", command)

    def run(
        self,
        script: str,
        data: bytes = b"",
        report: Callable[[str], None] = lambda line: None,
        timeout_s: float = 1800,
    ) -> str:
        """Run `script` with `data` on stdin. Return its output, and also `report` each line."""
        lines = []
        with ThreadPoolExecutor(2) as pool, self._started(script) as process:
            assert process.stdin and process.stdout and process.stderr
            pool.submit(_send, process.stdin, data)
            errors = pool.submit(process.stderr.read)
            timer = threading.Timer(timeout_s, process.kill)
            timer.start()
            try:
                for line in self._output(process.stdout):
                    lines.append(line)
                    report(line)
                if process.wait():
                    raise self._failure(process.returncode, errors.result())
            finally:
                timer.cancel()
        return "\n".join(lines)

    @contextlib.contextmanager
    def session(self, script: str) -> Iterator[str]:
        """Start `script`, and yield the first line of its output, or "" if it exits without one.

        The script must exit when its input ends, which happens when the block or this process ends.
        """
        with self._session(script) as (line, _):
            yield line

    @contextlib.contextmanager
    def locked(self) -> Iterator[Callable[[], bool]]:
        """Hold the host's rollout lock. Yields a function that says whether it is still held."""
        ended = threading.Event()
        script = scripts.script("lock", lock=LOCK_PATH, owner=_lock_owner())
        with self._session(script) as (line, process):
            assert process.stdin
            if line != "locked":
                owner = line.removeprefix("busy").strip()
                whose = f" ({owner})" if owner else ""
                raise ToolError(
                    f"another petcd apply is working on {self.host}{whose}; retry when it has ended"
                )
            heartbeat = threading.Thread(target=_beat, args=(process.stdin.fileno(), ended))
            heartbeat.start()
            try:
                yield lambda: process.poll() is None
            finally:
                ended.set()
                heartbeat.join()

    @contextlib.contextmanager
    def _session(self, script: str) -> Iterator[tuple[str, "subprocess.Popen[bytes]"]]:
        with ThreadPoolExecutor(1) as pool, self._started(script) as process:
            assert process.stdin and process.stdout and process.stderr
            errors = pool.submit(process.stderr.read)
            line = next(self._output(process.stdout), None)
            if line is None and process.wait():
                raise self._failure(process.returncode, errors.result())
            try:
                yield line or "", process
            finally:
                process.stdin.close()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(_SESSION_END_S)

    def _output(self, stream: IO[bytes]) -> Iterator[str]:
        lines = (line.decode(errors="replace").rstrip("\r\n") for line in stream)
        for line in lines:
            if found := re.search(rf"{_BEGIN} (\d+)$", line):
                self._is_root[self.destination, self.chosen_user] = found[1] == "0"
                yield from lines

    @contextlib.contextmanager
    def _started(self, script: str) -> Iterator["subprocess.Popen[bytes]"]:
        options = [*_OPTIONS, "RemoteCommand=none"]
        options += [] if self.may_prompt else ["BatchMode=yes"]
        words = ["ssh", "-T", *(f"-o{option}" for option in options)]
        words += ["-l", self.user] if self.user and "@" not in self.address else []
        words += ["--", self.destination, shlex.join(["sh", "-c", _AS_ROOT, _PREAMBLE + script])]
        pipe = subprocess.PIPE
        try:
            process = subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=pipe)
        except FileNotFoundError:
            raise ToolError("cannot run ssh; install an OpenSSH client") from None
        with process:
            try:
                yield process
            finally:
                process.kill()

    def _failure(self, code: int, errors: bytes) -> ToolError:
        text = errors.decode(errors="replace").strip() or f"exit code {code}"
        last = text.splitlines()[-1].rstrip(".")
        if code == _SSH_FAILED or code < 0:
            if "Permission denied" in last or "Too many authentication failures" in text:
                advice = "choose the user with --ssh USER"
                return LoginDenied(f"cannot reach {self.host}: {last}; {advice}")
            if "Host key verification failed" in last:
                last += f"; check the key with `ssh {self.destination}`"
            return Unreachable(f"cannot reach {self.host}: {'no response' if code < 0 else last}")
        if any(sign in last for sign in ("sudo: ", "sudo-rs: ", "sudoers")):
            advice = "pass --ssh root, or a user who may run sudo without a password"
            return SudoDenied(f"{self.host}: {last}; {advice}")
        return ToolError(f"{self.host}: {text.partition('Error: ')[2] or text}")


def _lock_owner() -> str:
    try:
        user = getpass.getuser()
    except (KeyError, OSError):  # A container's user may have no name.
        user = "a user"
    since = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime())
    return f"{user} on {socket.gethostname()}, since {since}"


def _send(stream: IO[bytes], data: bytes) -> None:
    with contextlib.suppress(BrokenPipeError), stream:
        stream.write(data)


def _beat(fd: int, ended: threading.Event) -> None:
    with contextlib.suppress(BrokenPipeError):
        while not ended.wait(_HEARTBEAT_S):
            os.write(fd, b"\n")
