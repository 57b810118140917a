"""Runs of etcdctl, ours or the real one, against any server, with outputs made comparable.

A `Step` is one command line. What differs from run to run (ports, ids, times, sizes of files) is
replaced by names, everything else must be equal byte for byte.
"""

import contextlib
import io
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from petcd.cli import etcdctl
from petcd.cli.ctl.console import Console
from petcd.wire.varint import uvarint
from testkit.servers import Server, binaries_of
from tests.support.comparison import etcd_versions
from tests.support.harness.external_tools import etcd_kind

StartServer = Callable[..., Server]
COMMAND_TIMEOUT_S = 30
WATCH_TIMEOUT_S = 20

ALWAYS_HIDDEN = (
    r"took = \S+",
    r"(?<=\]\. )took \S+",
    r'"took":"[^"]*"',
    r'"Took" : \S+',
    r"(?s).\x08(?=<(?:cluster|member)_id>)",  # the length of a message with ids, as protobuf
)
# The lines of `-w fields` that etcdctl 3.5.1 and 3.7 do not both print. petcd follows 3.7, and
# test_commands_of_3_7.py compares these lines.
FIELDS_OF_ONE_RELEASE = re.compile(
    r'"(StorageVersion|DBSizeInUse|DBSizeQuota|Downgrade\w+|HashRevision)" : .*\n'
    r'|"RaftTerm" : \d+\n(?="RaftAppliedIndex")'
)

DIFFERENCES_SHOWN = 8
# With these words, etcdctl starts programs, handles signals or configures logging.
NEEDS_OWN_PROCESS = frozenset(
    ("watch", "exec-watch", "lock", "elect", "snapshot", "check", "--debug")
)
GROUPS = frozenset(("alarm", "auth", "endpoint", "lease", "member", "role", "user"))
FORMATS = frozenset(("extended", "fields", "json", "protobuf", "table"))

EXACT, HELP, FOLLOW = "exact", "help", "follow"


@dataclass(frozen=True)
class Step:
    """One command line.

    `line` is split like a shell's, with `{NAME}` replaced by what an earlier step saved. `save` is
    (name, pattern): the pattern's first group in stdout. `kind` HELP compares the flags of a help
    text only; FOLLOW runs until `lines` lines came, meanwhile carrying out the commands in `then`,
    each with its share of the lines, and is then interrupted. `hide` are patterns whose matches are
    no part of the comparison.
    """

    line: str
    stdin: str | None = None
    env: dict[str, str] = field(default_factory=dict)
    save: tuple[str, str] | None = None
    kind: str = EXACT
    lines: int = 0
    then: tuple[str, ...] = ()
    hide: tuple[str, ...] = ()


@dataclass(frozen=True)
class Seen:
    """What a step gave: exit code, stdout and stderr, made comparable."""

    line: str
    code: int
    out: str
    err: str

    def __str__(self) -> str:
        return f"$ etcdctl {self.line}\nexit {self.code}\n{self.out}--- stderr\n{self.err}"


# petcd's etcdctl warns of a blank or ignored security setting. etcd's etcdctl accepts it silently.
SETTING_WARNING = re.compile(r"(?m)^Warning: \S+ is (set but empty;|reached without TLS,) .*\n")


def is_same(wanted: Seen, seen: Seen) -> bool:
    """Compares two results of one command line, except for the known differences of newer etcd."""
    if etcd_versions.is_newer():
        if any(re.match(pattern, wanted.line) for pattern in etcd_versions.NEWER_EXIT_CODE_DIFFERS):
            return True
        if any(re.match(pattern, wanted.line) for pattern in etcd_versions.NEWER_OUTPUT_DIFFERS):
            return wanted.code == seen.code
    return wanted == seen


def assert_same(wanted: Sequence[Seen], seen: Sequence[Seen]) -> None:
    """Every step gave the same; else the first of those that differ are shown."""
    different = [
        f"expected:\n{one}\nseen:\n{other}\n"
        for one, other in zip(wanted, seen, strict=True)
        if not is_same(one, other)
    ]
    assert not different, f"{len(different)} of {len(seen)} differ\n" + "\n".join(
        different[:DIFFERENCES_SHOWN]
    )


def program(kind: str) -> list[str]:
    """Returns the command that starts the etcdctl of `petcd`, `etcd` or a series (`etcd-3.7`).

    `etcd` means the etcdctl that petcd's etcdctl is compared with, whichever server the test runs.
    """
    if kind == "petcd":
        return [sys.executable, "-m", "petcd.cli.etcdctl"]
    directory = etcd_versions.REFERENCE_ETCDCTL if kind == "etcd" else binaries_of(kind)
    return [str(_unwrapped(directory / "etcdctl"))]


def etcdctl_of_server() -> str:
    """Returns the kind of the etcdctl that was released with the etcd server of this test."""
    series = etcd_versions.selected()
    return "etcd" if series == etcd_versions.OLD else etcd_kind(series)


def _unwrapped(path: Path) -> Path:
    """The binary itself where the folder holds a starter script in Python (saves 0.1 s a call)."""
    inside = sorted(path.parent.parent.glob(f"lib/python3*/site-packages/*/etcdbin/{path.name}"))
    return inside[0] if inside else path


class Run:
    """A script against one server with one etcdctl."""

    def __init__(self, ctl: str, server: Server) -> None:
        self.program = program(ctl)
        self.server = server
        self.saved = {"EP": f"127.0.0.1:{server.port}"}
        self.names: list[tuple[str, str]] = [
            (f"127.0.0.1:{server.port}", "CLIENT"),
            (f"127.0.0.1:{server.peer_port}", "PEER"),
        ]
        self.binary_names: list[tuple[bytes, str]] = []

    def play(self, steps: Sequence[Step]) -> list[Seen]:
        return [self.do(step) for step in steps]

    def do(self, step: Step, timeout_s: float = COMMAND_TIMEOUT_S) -> Seen:
        words = [self._filled(word) for word in shlex.split(step.line)]
        if step.kind == FOLLOW:
            code, out, err = self._follow(words, step)
        else:
            code, out, err = self._once(words, step.stdin, self._env(step), timeout_s)
        for varint, name in self.binary_names:
            out = out.replace(varint, f"<{name}>".encode())
        text = FIELDS_OF_ONE_RELEASE.sub("", out.decode("utf-8", "backslashreplace"))
        if step.save is not None:
            self._remember(step.save[0], re.search(step.save[1], text))
        if step.kind == HELP:
            text = flags_of_help(text)
        hidden = (*step.hide, *ALWAYS_HIDDEN)
        errors = SETTING_WARNING.sub("", err.decode("utf-8", "backslashreplace"))
        return Seen(
            step.line,
            code,
            self._comparable(text, hidden),
            self._comparable(logs_reduced(errors), hidden),
        )

    def identities(self) -> None:
        """Learn the ids of cluster and member, so that they can be named."""
        _, out, _ = self._once(["member", "list", "-w", "json"], None, self._env(Step("")))
        header = json.loads(out)["header"]
        for name in ("cluster_id", "member_id"):
            number = header[name]
            self.names += [(str(number), name), (f"{number:x}", name)]
            self.binary_names.append((uvarint(number), name))

    # -- processes ---------------------------------------------------------------------------------

    def _env(self, step: Step) -> dict[str, str]:
        env = {k: v for k, v in os.environ.items() if not k.startswith(("ETCDCTL_", "ETCD_"))}
        env["ETCDCTL_ENDPOINTS"] = self.saved["EP"]
        given = {name: self._filled(value) for name, value in step.env.items()}
        return {k: v for k, v in {**env, **given}.items() if v != "(unset)"}

    def _once(
        self,
        words: Sequence[str],
        stdin: str | None,
        env: dict[str, str],
        timeout_s: float = COMMAND_TIMEOUT_S,
    ) -> tuple[int, bytes, bytes]:
        ended = subprocess.run(
            [*self.program, *words],
            input=(stdin or "").encode(),
            capture_output=True,
            env=env,
            timeout=timeout_s,
            check=False,
        )
        return ended.returncode, ended.stdout, ended.stderr

    def _follow(self, words: Sequence[str], step: Step) -> tuple[int, bytes, bytes]:
        """A command that does not end by itself."""
        env = self._env(step)
        process = subprocess.Popen(
            [*self.program, *words],
            env=env,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        assert process.stdin is not None
        if step.stdin is not None:
            process.stdin.write(self._filled(step.stdin).encode())
            process.stdin.flush()
        reader = _LineReader(process)
        try:
            for done, line in enumerate(step.then, 1):
                filled = [self._filled(word) for word in shlex.split(line)]
                code, _, err = self._once(filled, None, self._env(Step("")))
                assert code == 0, f"{line}: {err!r}"
                reader.wait_for(step.lines * done // len(step.then))  # none is overtaken
            reader.wait_for(step.lines)
            if process.poll() is None:
                process.send_signal(signal.SIGINT)
            process.wait(COMMAND_TIMEOUT_S)
        finally:
            process.kill()
            process.wait()
            with contextlib.suppress(OSError):
                process.stdin.close()
        return process.returncode, *reader.end()

    # -- names -------------------------------------------------------------------------------------

    def _filled(self, text: str) -> str:
        for name, value in self.saved.items():
            text = text.replace("{" + name + "}", value)
        return text

    def _remember(self, name: str, found: re.Match[str] | None) -> None:
        assert found is not None, f"nothing to save as {name}"
        value = found.group(1)
        self.saved[name] = value
        if len(value) > 6:  # an id, not a revision
            self.names.append((value, name))
            if re.fullmatch("[0-9a-f]{16}", value):
                self.names.append((str(int(value, 16)), name))

    def _comparable(self, text: str, hidden: Sequence[str]) -> str:
        for value, name in sorted(self.names, key=lambda pair: -len(pair[0])):
            text = text.replace(value, f"<{name}>")
        for pattern in hidden:
            text = re.sub(pattern, "<hidden>", text)
        return text


class RunHere(Run):
    """Calls petcd's etcdctl in this process, which saves the start of Python for each step."""

    def _once(
        self,
        words: Sequence[str],
        stdin: str | None,
        env: dict[str, str],
        timeout_s: float = COMMAND_TIMEOUT_S,
    ) -> tuple[int, bytes, bytes]:
        if self._needs_process(words, stdin):
            return super()._once(words, stdin, env, timeout_s)
        return call_etcdctl(words, stdin or "", env)

    def _needs_process(self, words: Sequence[str], stdin: str | None) -> bool:
        return not NEEDS_OWN_PROCESS.isdisjoint(words)


class RunRepeatsHere(RunHere):
    """Also starts a process for the first use of each command, with and without input."""

    def __init__(self, ctl: str, server: Server) -> None:
        super().__init__(ctl, server)
        self._commands = Commands()

    def _needs_process(self, words: Sequence[str], stdin: str | None) -> bool:
        return self._commands.is_new(words, stdin) or super()._needs_process(words, stdin)


class Commands:
    """The commands that have run as a process, which checks their lazy imports and streams."""

    def __init__(self) -> None:
        self._seen: set[tuple[object, ...]] = set()

    def is_new(self, words: Sequence[str], stdin: str | None) -> bool:
        """Records the command and its output format. Returns whether either is new."""
        name = words[: 1 if GROUPS.isdisjoint(words[:1]) else 2]
        uses = {(*name, "--help" in words, bool(stdin)), tuple(FORMATS.intersection(words))}
        is_new = not uses <= self._seen
        self._seen |= uses
        return is_new or not "".join(words).isascii()  # Python decodes a process's arguments.


def call_etcdctl(words: Sequence[str], stdin: str, env: dict[str, str]) -> tuple[int, bytes, bytes]:
    """Calls petcd's etcdctl in this process, and returns the exit code, stdout and stderr."""
    out, err = io.BytesIO(), io.BytesIO()
    code = etcdctl.run(words, env, Console(io.BytesIO(stdin.encode()), out, err))
    return code, out.getvalue(), err.getvalue()


class _LineReader:
    """Collects what a process writes, on threads of their own."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self.out: list[bytes] = []
        self.err: list[bytes] = []
        assert process.stdout is not None and process.stderr is not None
        self.pipes = [(process.stdout, self.out), (process.stderr, self.err)]
        self.threads = [
            threading.Thread(target=_collect, args=(pipe.readline, lines))
            for pipe, lines in self.pipes
        ]
        for thread in self.threads:
            thread.start()

    def wait_for(self, count: int) -> None:
        """Wait until stdout has this many lines or is closed, or the wait times out."""
        ending = time.monotonic() + WATCH_TIMEOUT_S
        while len(self.out) < count and time.monotonic() < ending and self.threads[0].is_alive():
            time.sleep(0.01)

    def end(self) -> tuple[bytes, bytes]:
        for thread in self.threads:
            thread.join(COMMAND_TIMEOUT_S)
        for pipe, _ in self.pipes:
            pipe.close()
        return b"".join(self.out), b"".join(self.err)


def _collect(readline: Callable[[], bytes], lines: list[bytes]) -> None:
    while line := readline():
        lines.append(line)


def logs_reduced(text: str) -> str:
    """JSON log lines without what names one program's insides: time, place, addresses. And without
    what etcd says of commands that petcd keeps."""
    text = re.sub(r"Deprecated: Use `etcdutl [^\n]*\n\n", "", text)
    # With --debug, grpc-go logs multi-line JSON that lists the endpoints in random order.
    text = re.sub(r"(?m)^(.*(?:INFO|WARNING): .*\{)(?:\n[ }].*)+", r"\1", text)
    lines = []
    for line in text.split("\n"):
        if line.startswith('{"level"'):
            entry = json.loads(line)
            for name in ("ts", "caller", "stacktrace", "peer", "target"):
                entry.pop(name, None)
            line = json.dumps(entry, sort_keys=True)
        # grpc-go's own log with --debug, and what hides a password where there is no terminal
        if not re.match(r"([\d/]{10} [\d:]{8} )?(INFO|WARNING): |stty: ", line):
            lines.append(line)
    return "\n".join(lines)


# Flags that came after 3.5.1.
LATER_FLAGS = re.compile(
    "--((min|max)-(create|mod)-rev|stream|bump-revision|mark-compacted|initial-memory-map-size)"
)


def _is_newer(flag: str, command: str) -> bool:
    """Returns whether etcdctl 3.5.1 lacks the flag. `test_commands_of_3_7` compares these flags."""
    is_global = flag.startswith(("--auth-jwt-token", "--max-request-bytes", "--max-recv-bytes"))
    is_of_member_list = command == "member list" and flag.startswith("--consistency")
    return is_global or is_of_member_list or LATER_FLAGS.match(flag) is not None


def flags_of_help(text: str) -> str:
    """What must be equal in two help texts: the command's name and its flags with defaults."""
    name = re.search(r"NAME:\n\s+(\S[^-\n]*?) - ", text)
    flags = re.findall(r"^\s+(?:(-\w), )?(--[a-z-]+\S*)", text, re.MULTILINE)
    command = name.group(1) if name else "(no help)"
    shown = [f"{short or '  '} {long}" for short, long in flags if not _is_newer(long, command)]
    return "\n".join([command, *sorted(shown), ""])
