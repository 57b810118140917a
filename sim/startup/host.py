"""One machine: its flags, its volume, and the production server that it runs.

A process ends by leaving a copy of its data directory to its successor. It can therefore end in the
middle of a step: the rest of that step, and all cleanup code, change only the abandoned directory.
"""

import asyncio
import os
import re
import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import Any

from petcd.core.cluster import MemberInfo
from petcd.core.raft.types import Message
from petcd.server.config.settings import ServerConfig
from petcd.server.hosting.peer_port import PeerPort
from petcd.server.peers.network import Network as PeerNetwork
from petcd.server.peers.network import PeerCalls
from petcd.server.process.loop_and_clocks import EndingLoop, Loop, WalWorker, Worker
from petcd.server.server import Server
from petcd.server.start.data_on_disk import DataOnDisk
from petcd.server.start.identity import MemberRemoved
from petcd.server.start.opening import Opened
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import Replay, read_wal
from sim.check.durable import Durable, RecordingWal
from sim.cluster import RunLog
from sim.startup.evidence import Evidence, ProcessRecord
from sim.startup.tcp import Network, SocketLoop
from sim.startup.volume import Facts, Volume

# The supervisor's pause before it restarts a process that has exited or crashed.
RESTART_S = 1.0
_CONNECTION_LINE = re.compile("remote peer|incompatible peer|peer became")


class _Log(RunLog):
    """Omits the lines about connections, which would displace all other lines."""

    def _write(self, level: str, message: str, fields: dict[str, object]) -> None:
        if level != "debug" and not _CONNECTION_LINE.search(message):
            super()._write(level, message, fields)


class Host:
    """A machine whose supervisor restarts the server from `down_until_s` on.

    Attributes:
        config: The flags of the next process.
        crash_in: The number of disk syncs until a power loss, or 0.
        error: Why a process last exited by itself.
        is_embedded: The process outlives a fatal error, and then shuts its member down.
    """

    def __init__(
        self, config: ServerConfig, volume: Volume, network: Network, evidence: Evidence
    ) -> None:
        self.name, self.config, self.volume = config.name, config, volume
        self.network, self.evidence = network, evidence
        self.log = _Log(self.name, network.schedule)
        self.process: ServerProcess | None = None
        self.down_until_s = 0.0
        self.crash_in = 0
        self.is_embedded = False
        self.error: BaseException | None = None
        self.ended: list[ServerProcess] = []
        network.hosts[self.name] = self.name

    @property
    def serves(self) -> bool:
        """Whether the host serves clients in the cluster's history."""
        return bool(self.process and self.process.is_ready and not self.volume.facts.is_foreign)

    def supervise(self) -> None:
        """Release the ended processes, and start a new process if one is due."""
        while self.ended:
            self.ended.pop().release()
        if self.process is None and self.network.schedule.now_s >= self.down_until_s:
            self.network.powered_off.discard(self.name)
            self.process = ServerProcess(self)

    def start(self) -> None:
        """Start the server now, unless it runs."""
        self.down_until_s, self.error = 0.0, None
        self.supervise()

    def stop(self, down_s: float = float("inf"), *, power_lost: bool = False) -> None:
        """Kill the server, and keep it down for `down_s`."""
        self.down_until_s = self.network.schedule.now_s + down_s
        if (process := self.process) is not None:
            self.log.info("stopped", power_lost=power_lost)
            self.process, self.volume = None, process.kill(power_lost)
            self.ended.append(process)
            del self.evidence.lives[self.name]
        if power_lost:
            self.network.powered_off.add(self.name)

    def wipe(self) -> None:
        """Stop the server, and give the host an empty volume."""
        self.stop()
        self.evidence.automatic.replaceable.add(self.volume.facts.member_id)
        self.volume = Volume(self.volume.path.parent)


class ServerProcess(SocketLoop):
    """One process that runs `petcd.server.server.Server`.

    Attributes:
        files: Closes the files that the process has opened.
        replay: Where the process last opened its WAL, and what it found there.
    """

    def __init__(self, host: Host) -> None:
        super().__init__(host.network, host.name)
        self.host, self.evidence, self._volume = host, host.evidence, host.volume
        config = replace(host.config, data_dir=str(host.volume.path))
        self.life = ProcessRecord(host.name, config, host.volume.facts, host.network.schedule.now_s)
        self.is_ready = False
        self.server: Server | None = None
        self.files = ExitStack()
        self.replay: tuple[tuple[int, int], Replay] | None = None
        self._wal: RecordingWal | None = None
        self._synced = {each.stat().st_ino: each.read_bytes() for each in host.volume.segments()}
        self.evidence.started(self.life)
        self.create_task(self._main())

    async def _main(self) -> None:
        try:
            server = self.server = Server(self.life.config, self.host.log, _HostProcess(self))
            await server.start()
            self.is_ready = True
            await server.removed
            await asyncio.sleep(RESTART_S)  # The command also lets its last messages leave.
            raise MemberRemoved
        except Exception as error:
            self.exit(error)

    def exit(self, error: BaseException) -> None:
        """End the process after a fatal error."""
        if not self.process.ended:
            self.host.log.info("exited", error=repr(error))
            self.host.error = error
            self.evidence.exiting(self.life, error)
            self.host.stop(RESTART_S)

    def kill_member(self, error: BaseException) -> None:
        """Shut the member down after a fatal error, as a program that embeds the member does."""
        server = self.server
        assert server is not None and server.engine is not None

        async def kill() -> None:
            await server.kill()
            self.exit(error)

        server.engine.cycles.hooks.append(lambda: self.evidence.ran_after_failure(self.life))
        self.create_task(kill()).add_done_callback(lambda task: task.result())

    def stepped(self) -> None:
        self.evidence.observe(self.life)

    def syncing(self, fd: int, *, is_wal: bool) -> None:
        """Sync a file or a directory, unless the power fails first."""
        if self.process.ended:
            return
        if self.host.crash_in:
            self.host.crash_in -= 1
            if not self.host.crash_in:
                self.evidence.counts["crashes at a sync"] += 1
                self.host.stop(RESTART_S, power_lost=True)
        if is_wal:
            status = os.fstat(fd)
            self._synced[status.st_ino] = os.pread(fd, status.st_size, 0)

    def opened(self, opened: Opened) -> Opened:
        """Check the data with which Raft is about to run, and record its WAL from now on."""
        if self.process.ended:
            raise asyncio.CancelledError
        self.evidence.opened(self.life, opened)
        if self.life.facts.is_foreign:
            return opened
        assert isinstance(opened.wal, Wal)
        self._wal = RecordingWal(opened.wal, self.evidence.raft.durable(opened.member.id))
        if self.replay is not None:
            start, replay = self.replay
            if opened.forced_out:  # The recovery has appended entries.
                replay = read_wal(opened.wal.directory, start)
            self._wal.record.resumed(start, replay)
        return replace(opened, wal=self._wal)

    def forget_member(self) -> None:
        """Record that the process has set its data aside."""
        self.replay = None
        self.life.facts = self._volume.facts = Facts()
        self.life.donor_id = 0
        volume = self.host.volume  # a copy, if the process has crashed meanwhile
        if not volume.segments():
            volume.facts = self.life.facts

    def kill(self, power_lost: bool) -> Volume:
        """End the process, and return what remains on its disk."""
        self.end()
        if self._wal is not None:
            self._wal.record = Durable()
        remains = self._volume.copy()
        if power_lost:
            for old, new in zip(self._volume.segments(), remains.segments(), strict=True):
                new.write_bytes(self._synced.get(old.stat().st_ino, b""))
        return remains

    def release(self) -> None:
        """Free the coroutines and the files of the ended process."""
        self.unwind()
        with suppress(Exception):
            self.files.close()
        shutil.rmtree(self._volume.path)


class _Data(DataOnDisk):
    def __init__(self, process: ServerProcess) -> None:
        super().__init__(process.life.config, process.host.log)
        self._process = process
        process.files.callback(self.close)

    async def open(self, *args: Any) -> tuple[ServerConfig, Opened, Sequence[MemberInfo]]:
        config, opened, hosts = await super().open(*args)
        self._process.files.callback(opened.backend.close)
        self._process.files.callback(opened.wal.close)
        return config, self._process.opened(opened), hosts


class _CheckedNetwork:
    """Shows each Raft message to the invariants before `network` sends it."""

    def __init__(self, network: PeerNetwork, process: ServerProcess) -> None:
        self._network, self._process = network, process

    def send(self, messages: Sequence[Message]) -> None:
        process = self._process
        if not process.process.ended:
            for message in messages:
                process.evidence.raft.sent(process.life.facts.member_id, message)
            self._network.send(messages)

    def send_snapshot(self, message: Message, snapshot: Any, size_bytes: int) -> None:
        self._process.evidence.raft.sent(message.from_, message)
        self._network.send_snapshot(message, snapshot, size_bytes)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._network, name)


class _HostProcess:
    """Implements `petcd.server.hosting.host_process.HostProcess`, and its `WalWorker`."""

    processors = 1.0
    outlive = True

    def __init__(self, process: ServerProcess) -> None:
        self.data = _Data(process)
        self._process = process
        self._member_loop: EndingLoop | None = None
        self._has_failed = False

    def connections_max(self) -> int:
        return 1000

    def wall_ns(self) -> int:
        return int(time.time() * 1e9)

    def loop(self, loop: Loop) -> EndingLoop:
        self._member_loop = EndingLoop(loop)
        return self._member_loop

    def wal_worker(self, thread: WalWorker) -> WalWorker:
        return self

    def run(
        self, job: Callable[[], None], wait_s: float, ended: Callable[[Exception | None], None]
    ) -> bool:
        job()
        return True

    def backend_worker(self, threads: Worker) -> Worker:
        return threads

    def network(self, port: PeerPort) -> tuple[PeerNetwork, PeerCalls]:
        is_foreign = self._process.life.facts.is_foreign
        return port.network if is_foreign else _CheckedNetwork(port.network, self._process), port

    def loaded(self) -> None:
        """Leave the interpreter's settings unchanged."""

    def die(self, error: BaseException) -> None:
        process = self._process
        if not process.host.is_embedded or self._member_loop is None:
            process.exit(error)
        elif not self._has_failed:
            self._has_failed = True
            self._member_loop.end()
            process.kill_member(error)
