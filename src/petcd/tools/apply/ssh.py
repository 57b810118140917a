"""Runs shell scripts as root on a host, through the system's `ssh` and the user's configuration.

Other users can see a script in the process list, so secrets travel only on stdin.
"""

import contextlib
import os
import shlex
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import IO

from petcd.tools import ToolError

_SSH_FAILED = 255
_OPTIONS = (
    "ConnectTimeout=10",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=6",
    "ClearAllForwardings=yes",  # A second connection could not bind the same ports.
    "ForwardAgent=no",  # A stolen host could log in to the others with the admin's agent.
)
_BEGIN = "petcd-output-begins"
"""Separates a script's output from what the login shell prints."""
_AS_ROOT = 'if [ "$(id -u)" = 0 ]; then exec bash -c "$0"; else exec sudo -n bash -c "$0"; fi'
_PREAMBLE = f"set -e; cd /; PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin; echo {_BEGIN}\n"
_HEARTBEAT_S = 1.0
LOCK_PATH = "/run/petcd-apply.lock"
# The lock ends with its connection, or after 30 seconds without a heartbeat. Each heartbeat changes
# the file. A second rollout therefore fails at once beside a live one, and outwaits a dead one.
_LOCK = """umask 077; exec 9>>"$lock"; seen=$(cat "$lock")
until flock -n 9; do
    sleep 0.5
    if [ "$(cat "$lock")" != "$seen" ] || [ $SECONDS -gt 60 ]; then echo busy; exit; fi
done
echo locked
while read -r -t 30 _; do echo $$ $SECONDS >"$lock"; done"""


class Unreachable(ToolError):
    """`ssh` could not log in, or has lost its connection."""


class LoginDenied(Unreachable):
    """The host responds, but rejects the user."""


class SudoDenied(ToolError):
    """The user can log in, but cannot become root."""


@dataclass(frozen=True, slots=True)
class Login:
    """A host, and the user to log in as. An empty `user` leaves the choice to ssh's configuration.

    With `may_prompt`, ssh can ask about host keys and for passphrases. Methods raise ToolError.
    """

    host: str
    user: str = ""
    may_prompt: bool = False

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
                for line in _output(process.stdout):
                    lines.append(line)
                    report(line)
                if process.wait():
                    raise self._failure(process.returncode, errors.result())
            finally:
                timer.cancel()
        return "\n".join(lines)

    @contextlib.contextmanager
    def locked(self) -> Iterator[Callable[[], bool]]:
        """Hold the host's rollout lock. Yields a function that says whether it is still held."""
        ended = threading.Event()
        with self._started(f"lock={shlex.quote(LOCK_PATH)}; {_LOCK}") as process:
            assert process.stdin and process.stdout and process.stderr
            answer = next(_output(process.stdout), "")
            if answer == "busy":
                raise ToolError(
                    f"another petcd apply is working on {self.host}; retry when it has ended"
                )
            if answer != "locked":
                errors = process.stderr.read()
                raise self._failure(process.wait(), errors)
            heartbeat = threading.Thread(target=_beat, args=(process.stdin.fileno(), ended))
            heartbeat.start()
            try:
                yield lambda: process.poll() is None
            finally:
                ended.set()
                heartbeat.join()

    @contextlib.contextmanager
    def _started(self, script: str) -> Iterator["subprocess.Popen[bytes]"]:
        options = [*_OPTIONS, "RemoteCommand=none"]
        options += [] if self.may_prompt else ["BatchMode=yes"]
        words = ["ssh", "-T", *(f"-o{each}" for each in options)]
        words += ["-l", self.user] if self.user else []
        words += ["--", self.host, shlex.join(["sh", "-c", _AS_ROOT, _PREAMBLE + script])]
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
                last += f"; check the key with `ssh {self.host}`"
            return Unreachable(f"cannot reach {self.host}: {'no response' if code < 0 else last}")
        if any(sign in last for sign in ("sudo: ", "sudo-rs: ", "sudoers")):
            advice = "pass --ssh root, or a user who may run sudo without a password"
            return SudoDenied(f"{self.host}: {last}; {advice}")
        return ToolError(f"{self.host}: {text.partition('Error: ')[2] or text}")


def _output(stream: IO[bytes]) -> Iterator[str]:
    lines = (line.decode(errors="replace").rstrip("\r\n") for line in stream)
    if any(line.endswith(_BEGIN) for line in lines):
        yield from lines


def _send(stream: IO[bytes], data: bytes) -> None:
    with contextlib.suppress(BrokenPipeError), stream:
        stream.write(data)


def _beat(fd: int, ended: threading.Event) -> None:
    with contextlib.suppress(BrokenPipeError):
        while not ended.wait(_HEARTBEAT_S):
            os.write(fd, b"\n")
