"""Runs shell scripts as root on a host, through the system's `ssh` and the user's configuration.

Other users can see a script in the process list, so secrets travel only on stdin.
"""

import contextlib
import getpass
import io
import os
import re
import select
import socket
import subprocess
import threading
import time
from collections.abc import Buffer, Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import IO

from petcd.base.ssh_config import connect_timeout_s, keepalive_options, read_ssh_config
from petcd.tools import ToolError
from petcd.tools.apply import scripts
from petcd.tools.apply.ssh_command import Output, command_line

type _Process = "subprocess.Popen[bytes]"

_SSH_FAILED = 255
_CONNECT_TIMEOUT_S = 10
# Only these options override the user's configuration.
_REQUIRED_OPTIONS = (
    "RequestTTY=no",  # A terminal would echo the private keys, and alter binary input.
    "RemoteCommand=none",  # ssh rejects a second command.
    "ClearAllForwardings=yes",  # A second connection could not bind the same ports.
    "ForwardAgent=no",  # A stolen host could log in to the others with the admin's agent,
    "ForwardX11=no",  # or read the admin's screen.
)
_CHAINED_COMMAND = re.compile(r"""(?=[^\s&])(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|(?!&&).)+""")
_LOGIN_S, _PROMPT_S = 20.0, 60.0
"""With connection sharing, the time beyond ConnectTimeout for a login, and for one that may ask."""
_POLL_S = 0.2
_SESSION_END_S = 5.0
_HEARTBEAT_S = 1.0
_LOCK_SILENCE_S_MAX = 25.0  # The host releases a lock after 30 seconds without a heartbeat.
LOCK_PATH = "/run/petcd-apply.lock"


class Unreachable(ToolError):
    """`ssh` could not log in, or has lost its connection."""


class LoginDenied(Unreachable):
    """The host responds, but rejects the user, or does not run the user's commands."""


class CommandDenied(LoginDenied):
    """The user can log in, but a forced command or a restricted shell runs instead of petcd's."""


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
        with ThreadPoolExecutor(2) as pool, self._started(script) as (process, output):
            pool.submit(_send, process, data)
            errors = pool.submit(_Reader(process, process.stderr).read)
            timer = threading.Timer(timeout_s, process.kill)
            timer.daemon = True  # A second signal can interrupt the `finally` before `cancel`.
            timer.start()
            try:
                for line in output.lines():
                    lines.append(line)
                    report(line)
                self._remember_user(output)
                if process.wait() or not output.has_begun:
                    raise self._failure(process.returncode, output, errors.result())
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
        script = scripts.script("lock", lock=LOCK_PATH, owner=_lock_owner())
        with self._session(script) as (line, process):
            if line != "locked":
                owner = line.removeprefix("busy").strip()
                whose = f" ({owner})" if owner else ""
                raise ToolError(
                    f"another petcd apply is working on {self.host}{whose}; retry when it has ended"
                )
            with contextlib.closing(_Heartbeat(process)) as heartbeat:
                yield heartbeat.is_acknowledged

    @contextlib.contextmanager
    def _session(self, script: str) -> Iterator[tuple[str, _Process]]:
        with ThreadPoolExecutor(1) as pool, self._started(script) as (process, output):
            assert process.stdin
            errors = pool.submit(_Reader(process, process.stderr).read)
            line = next(output.lines(), None)
            self._remember_user(output)
            if line is None and (process.wait() or not output.has_begun):
                raise self._failure(process.returncode, output, errors.result())
            try:
                yield line or "", process
            finally:
                process.stdin.close()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(_SESSION_END_S)

    def _remember_user(self, output: Output) -> None:
        if output.user_id is not None:
            self._is_root[self.destination, self.chosen_user] = output.user_id == 0

    @contextlib.contextmanager
    def _started(self, script: str) -> Iterator[tuple[_Process, Output]]:
        user = "" if "@" in self.address else self.user  # ssh would prefer -l to the address.
        config = read_ssh_config(self.destination, user)
        timeout_s = connect_timeout_s(config, _CONNECT_TIMEOUT_S)
        arguments = self._arguments(config, user, timeout_s)
        words = ["ssh", *arguments, "--", self.destination, command_line(script)]
        pipe = subprocess.PIPE
        try:
            process = subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=pipe)
        except FileNotFoundError:
            raise ToolError("cannot run ssh; install an OpenSSH client") from None
        output = Output(io.BufferedReader(_Reader(process, process.stdout)))

        def end_silent_login() -> None:
            if output.user_id is None:
                process.kill()

        # ssh's timeouts do not apply to a connection that it shares with an earlier login.
        login_s = _PROMPT_S if self.may_prompt else _LOGIN_S
        timer = threading.Timer(timeout_s + login_s, end_silent_login)
        timer.daemon = True
        with process:
            try:
                if "controlpath" in config:
                    timer.start()
                yield process, output
            finally:
                timer.cancel()
                process.kill()

    def _arguments(self, config: Mapping[str, str], user: str, timeout_s: int) -> list[str]:
        options = [*_REQUIRED_OPTIONS, f"ConnectTimeout={timeout_s}"]
        options += keepalive_options(config, interval_s=5, count=6)
        if not self.may_prompt:
            options.append("BatchMode=yes")
        arguments = [f"-o{option}" for option in options]
        return [*arguments, "-l", user] if user else arguments

    def _failure(self, code: int, output: Output, stderr: bytes) -> ToolError:
        text = output.explanation(stderr) or f"exit code {code}"
        if code < 0:
            return Unreachable(f"cannot reach {self._label}: no response")
        if code == _SSH_FAILED:
            return self._ssh_failure(text)
        if output.user_id is None:
            problem = f"cannot run commands on {self._label}: {text}"
            return CommandDenied(_advised(problem, f"choose another user {self._user_choice}"))
        if output.user_id and not output.has_begun:
            return self._sudo_failure(text)
        return ToolError(f"{self.host}: {re.sub('(?m)^Error: ', '', text)}")

    def _ssh_failure(self, text: str) -> Unreachable:
        problem = f"cannot reach {self._label}: {text}"
        # A jump host's denial is not the last line, and another user of this host would not help.
        last = text.splitlines()[-1]
        if "Permission denied" in last or "Too many authentication failures" in text:
            return LoginDenied(_advised(problem, f"choose the user {self._user_choice}"))
        if "Host key verification failed" in last:
            advice = (
                f"check the key with `ssh {self.destination}`. For a new machine at this address, "
                f"first run `ssh-keygen -R {self.host}`"
            )
            return Unreachable(_advised(problem, advice))
        return Unreachable(problem)

    def _sudo_failure(self, text: str) -> SudoDenied:
        if re.search(r"(?i)\btty\b", text):
            advice = (
                "petcd sends files through sudo, so it cannot use a terminal; add "
                f"`Defaults:{self.chosen_user or 'USER'} !requiretty` with visudo, or choose root"
            )
        else:
            advice = "choose root, or a user who may run sudo without a password,"
        return SudoDenied(_advised(f"{self.host}: {text}", f"{advice} {self._user_choice}"))

    @property
    def _label(self) -> str:
        return f"{self.host} (ssh {self.address})" if self.address else self.host

    @property
    def _user_choice(self) -> str:
        return "in the member's SSH address" if "@" in self.address else "with --ssh USER"


class _Reader(io.RawIOBase):
    """An output of ssh that ends with ssh, although a shared connection keeps the pipe open."""

    def __init__(self, process: _Process, pipe: IO[bytes] | None) -> None:
        assert pipe
        self._process = process
        self._pipe = pipe

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Buffer, /) -> int:
        while True:
            has_exited = self._process.poll() is not None
            if select.select([self._pipe], [], [], _POLL_S)[0]:
                return os.readv(self._pipe.fileno(), [buffer])
            if has_exited:
                return 0


class _Heartbeat:
    """Keeps a lock, and notices its loss even if ssh has not yet given up the connection."""

    def __init__(self, process: _Process) -> None:
        self._process = process
        self._acknowledged_s = time.monotonic()
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._beat)
        self._thread.start()

    def is_acknowledged(self) -> bool:
        silence_s = time.monotonic() - self._acknowledged_s
        return self._process.poll() is None and silence_s < _LOCK_SILENCE_S_MAX

    def close(self) -> None:
        self._ended.set()
        self._thread.join()

    def _beat(self) -> None:
        assert self._process.stdin and self._process.stdout
        output = self._process.stdout.fileno()
        with contextlib.suppress(BrokenPipeError):
            while not self._ended.wait(_HEARTBEAT_S):
                os.write(self._process.stdin.fileno(), b"\n")
                if select.select([output], [], [], _HEARTBEAT_S)[0] and os.read(output, 4096):
                    self._acknowledged_s = time.monotonic()


def can_prompt(*, has_terminal: bool) -> bool:
    """Return whether ssh can ask the user, on the terminal or through an SSH_ASKPASS program."""
    return has_terminal or os.environ.get("SSH_ASKPASS_REQUIRE") in ("prefer", "force")


def _advised(problem: str, advice: str) -> str:
    separator = "\n" if "\n" in problem else " "
    return f"{problem.rstrip('.')};{separator}{advice}"


def _lock_owner() -> str:
    try:
        user = getpass.getuser()
    except KeyError, OSError:  # A container's user may have no name.
        user = "a user"
    since = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime())
    return f"{user} on {socket.gethostname()}, since {since}"


def _send(process: _Process, data: bytes) -> None:
    """Write until ssh exits. A shared connection to a lost host would never break the pipe."""
    assert process.stdin
    remaining = memoryview(data)
    with contextlib.suppress(BrokenPipeError, ValueError), process.stdin as pipe:
        os.set_blocking(pipe.fileno(), False)
        while remaining and process.poll() is None:
            if select.select([], [pipe], [], _POLL_S)[1]:
                remaining = remaining[os.write(pipe.fileno(), remaining) :]
