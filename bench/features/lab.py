"""Starts the members, proxies and commands of a run, and reads their CPU time."""

import asyncio
import gc
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import batched
from pathlib import Path
from typing import NamedTuple

import petcd
from testkit.polling import wait_until
from testkit.ports import free_port
from testkit.servers import ConfiguredServer, Server, ServerFailed, real_etcd, scratch_folder

TIMEOUT_S = 120
QUICK_DIVISOR = 50
PUTS_PER_REVISION = 500
STORE_KEYS = 100_000
FIRST_REVISION = 2
WAL_SEGMENT_BYTES = 64_000_000
WARM_UP_MIB = 5
"""A new petcd member preallocates its first full WAL segment once it has logged 4 MiB."""
COMMIT_S = 3.5
"""petcd commits its database once writes have paused for 3 s."""

type Side = Callable[[], float]
"""Runs one round, and returns its CPU seconds."""
type Sides = tuple[Side, Side]
"""petcd's side of a row, and then the peer's."""


class Row(NamedTuple):
    """`prepare` loads the data, and its docstring is the title. `target` is the least ratio."""

    prepare: Callable[[Lab], Sides]
    target: float


class Member(NamedTuple):
    """A member or a proxy, with a client."""

    server: Server
    client: petcd.Client[bytes]

    @property
    def endpoint(self) -> str:
        return f"127.0.0.1:{self.server.port}"

    def cpu_s(self) -> float:
        assert self.server.process is not None
        return cpu_of(self.server.process)

    def cost_s(self, action: Callable[[], object]) -> float:
        """Return the CPU time of the member during `action`."""
        before_s = self.cpu_s()
        action()
        return self.cpu_s() - before_s

    def load(self, pairs: Iterable[tuple[str, str | bytes]]) -> None:
        for batch in batched(pairs, PUTS_PER_REVISION, strict=False):
            self.client.transaction(then=[petcd.Put(key, value) for key, value in batch])


def cpu_of(process: subprocess.Popen[bytes]) -> float:
    """Return the CPU time of all threads of a running process."""
    return time.clock_gettime(~process.pid << 3 | 2)  # as clock_getcpuclockid(3) computes it


def own_cost_s(action: Callable[[], object]) -> float:
    """Return the CPU time of this process during `action`."""
    gc.collect()
    before_s = time.process_time()
    action()
    return time.process_time() - before_s


def program(kind: str, name: str) -> Path:
    """Return a command of `petcd` or of `etcd`."""
    return (Path(sys.executable).parent if kind == "petcd" else real_etcd()) / name


def command_cost_s(*command: str | Path) -> float:
    """Run a command, and return its CPU time. Raises ServerFailed if it fails."""
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        assert process.stderr is not None
        errors = process.stderr.read().decode(errors="replace")
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        last_line = errors.strip().rpartition("\n")[2]
        raise ServerFailed(f"{command[0]} exited with {process.returncode}: {last_line}")
    return usage.ru_utime + usage.ru_stime


def flags_for(member: Member) -> tuple[str, ...]:
    """Return the flags with which a command reaches `member`."""
    return f"--endpoints={member.endpoint}", "--dial-timeout=30s", f"--command-timeout={TIMEOUT_S}s"


def json_value(number: int) -> str:
    """Return about 110 bytes of JSON."""
    host = f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}"
    return json.dumps({"host": host, "port": number % 50_000, "token": f"{number**3:056x}"})


class Lab:
    """Owns the processes and files of a run. Only the `store` members outlive a `scope`."""

    def __init__(self, *, is_quick: bool) -> None:
        self.is_quick = is_quick
        self.rounds = 1 if is_quick else 3
        self._run, self._row = ExitStack(), ExitStack()
        self._stores: dict[str, Member] = {}

    def close(self) -> None:
        self._run.close()

    @contextmanager
    def scope(self) -> Iterator[None]:
        """Remove what one row has started when the block exits."""
        with self._row:
            yield

    def scaled(self, size: int) -> int:
        """Return `size`, or a part of it in a quick run."""
        return max(size // QUICK_DIVISOR, 1) if self.is_quick else size

    def await_commit(self) -> None:
        """Wait until the members have written their databases, which is part of a write's cost."""
        time.sleep(0 if self.is_quick else COMMIT_S)

    def warm_up(self, member: Member) -> None:
        """Let `member` preallocate its next WAL segment, which it does once for many writes."""
        if self.is_quick:
            return
        for _ in range(WARM_UP_MIB):
            member.client.put("/warm-up", bytes(1 << 20))
        wal = member.server.folder / "data" / "member" / "wal"
        wait_until(lambda: any(x.stat().st_size >= WAL_SEGMENT_BYTES for x in wal.glob("?.tmp")))

    def folder(self) -> Path:
        folder = scratch_folder("features")
        self._row.callback(shutil.rmtree, folder)
        return folder

    def spawn(self, *command: str | Path) -> subprocess.Popen[bytes]:
        """Start a command that runs until the end of the row."""
        output = self._row.enter_context(tempfile.TemporaryFile())  # noqa: SIM115
        process = self._row.enter_context(subprocess.Popen(command, stdout=output))
        self._row.callback(process.kill)
        return process

    def member(self, kind: str, *flags: str) -> Member:
        """Start an empty member."""
        return _start(self._row, kind, *flags)

    def store(self, kind: str) -> Member:
        """Return a member with `STORE_KEYS` keys under `/k/`, which the rows share."""
        if kind not in self._stores:
            member = _start(self._run, kind)
            numbers = range(self.scaled(STORE_KEYS))
            member.load((f"/k/{n * 7919 % 1_000_003:07}", json_value(n)) for n in numbers)
            self._stores[kind] = member
        return self._stores[kind]

    def proxy(self, kind: str, member: Member, *flags: str) -> Member:
        """Start a gRPC proxy in front of `member`."""
        proxy = self._row.enter_context(closing(ConfiguredServer(kind)))
        proxy.port = free_port()
        proxy.flags = (
            *("grpc-proxy", "start", f"--endpoints={member.endpoint}", *flags),
            *(f"--listen-addr=127.0.0.1:{proxy.port}", f"--data-dir={proxy.folder}"),
        )
        proxy.spawn()
        wait_until(lambda: _accepts(proxy.port), proxy.log)
        return _connect(self._row, proxy)


def _start(stack: ExitStack, kind: str, *flags: str) -> Member:
    server = stack.enter_context(closing(Server(kind, "--max-txn-ops=10000", *flags)))
    asyncio.run(server.start())
    return _connect(stack, server)


def _connect(stack: ExitStack, server: Server) -> Member:
    client = petcd.Client(f"127.0.0.1:{server.port}", codec=petcd.BYTES, timeout=TIMEOUT_S)
    return Member(server, stack.enter_context(client))


def _accepts(port: int) -> bool:
    with socket.socket() as probe:
        return not probe.connect_ex(("127.0.0.1", port))
