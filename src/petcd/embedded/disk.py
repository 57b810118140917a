"""Storage for embedded members: in memory or in a directory, with an optional sync delay.

A `MemoryDisk` keeps its contents when a member restarts, as files would. A `SyncDelay` slows down
WAL syncs, whether the WAL is in memory or in a directory.
"""

import random
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import replace
from typing import Any

from petcd.core.cluster import MemberInfo
from petcd.core.member.meta import load_applied
from petcd.server.config.settings import ServerConfig
from petcd.server.hosting.host_process import Data
from petcd.server.observability.member_state import MemberState
from petcd.server.peers.peer_sockets import Listen
from petcd.server.process.certificates import PeerTls
from petcd.server.process.loop_and_clocks import WalWorker
from petcd.server.start.initial_cluster import bootstrap_members, bootstrap_members_of, identity_of
from petcd.server.start.opening import Opened, Opening, WriteAheadLog
from petcd.storage.memory import MemoryBackend, MemoryStore
from petcd.storage.snapshots.store import settle_memory
from petcd.storage.wal.memory import MemoryWal


class MemoryDisk:
    """The in-memory backend and WAL of one member."""

    def __init__(self) -> None:
        self.store = MemoryStore()
        self.wal: MemoryWal | None = None


class DataInMemory:
    """Gives a member access to the backend and WAL in a `MemoryDisk`. It implements `Data`, the
    protocol through which the server opens its storage."""

    # An in-memory member has no snapshot files. The `links` module passes its snapshots directly to
    # the receiving member.
    snap_path = ""

    def __init__(self, config: ServerConfig, disk: MemoryDisk) -> None:
        self._config = config
        self._disk = disk

    async def open(
        self, tls: PeerTls, progress: Callable[[int], None], state: MemberState, listen: Listen
    ) -> tuple[ServerConfig, Opened, Sequence[MemberInfo]]:
        """Bootstrap a new member on the first start, or recover from the WAL on a restart."""
        config, disk = self._config, self._disk
        opening = Opening(config, random.randrange, progress)
        wal = disk.wal
        if wal is None:
            members = bootstrap_members(config)
            identity = identity_of(config, members)
            wal = disk.wal = MemoryWal(identity.encode())
            return config, opening.found(wal, MemoryBackend(disk.store), identity, members), ()
        start = wal.start
        settle_memory(
            disk.store, lambda staged: load_applied(staged)[0], lambda index: start[0] == index
        )
        backend, replay = MemoryBackend(disk.store), wal.replay()
        opened = opening.reopen(
            wal, replay, start, backend, lambda identity: bootstrap_members_of(config, identity)
        )
        return config, opened, ()

    def watch(self, die: Callable[[BaseException], None]) -> None:
        """Do nothing: data in memory has no path."""

    def close(self) -> None:
        """Do nothing: there is no directory lock to release."""


class SameThread:
    """A `Worker` that runs each job on the caller's thread instead of a background thread. Use it
    when the jobs access objects that are not thread-safe."""

    def submit[ResultT](self, work: Callable[..., ResultT], /, *args: Any) -> Future[ResultT]:
        """Run `work` immediately and return a completed future."""
        future: Future[ResultT] = Future()
        try:
            future.set_result(work(*args))
        except Exception as error:  # The caller gets the exception from the future.
            future.set_exception(error)
        return future


class SyncDelay:
    """An extra delay of `sync_s` seconds for each WAL sync."""

    def __init__(self, sync_s: float = 0.0) -> None:
        self.sync_s = sync_s
        self._ended = threading.Event()

    def wait(self) -> None:
        """Block for the delay, or until `end` is called."""
        if self.sync_s > 0:
            self._ended.wait(min(self.sync_s, threading.TIMEOUT_MAX))

    def end(self) -> None:
        """Cancel current and future waits, because the member is stopping."""
        self._ended.set()


class InlineUnlessDelayed:
    """The `WalWorker` of an in-memory WAL, which blocks only while it has a `SyncDelay`."""

    def __init__(self, delay: SyncDelay, thread: WalWorker) -> None:
        self._delay = delay
        self._thread = thread

    def run(
        self, job: Callable[[], None], wait_s: float, ended: Callable[[Exception | None], None]
    ) -> bool:
        """Run `job` on the caller's thread, or in the WAL thread if syncs are delayed."""
        if self._delay.sync_s > 0:
            return self._thread.run(job, wait_s, ended)
        job()
        return True


class DelayedData:
    """Wraps a member's storage (the server's `Data` protocol), and delays each sync of its WAL."""

    def __init__(self, data: Data, delay: SyncDelay) -> None:
        self.delay = delay
        self._data = data

    @property
    def snap_path(self) -> str:
        """The snapshot directory of the wrapped `Data`."""
        return self._data.snap_path

    async def open(
        self, tls: PeerTls, progress: Callable[[int], None], state: MemberState, listen: Listen
    ) -> tuple[ServerConfig, Opened, Sequence[MemberInfo]]:
        """Open the wrapped `Data`, and wrap its WAL in a `DelayedWal`."""
        config, opened, hosts = await self._data.open(tls, progress, state, listen)
        return config, replace(opened, wal=DelayedWal(opened.wal, self.delay)), hosts

    def watch(self, die: Callable[[BaseException], None]) -> None:
        """Watch the wrapped `Data`."""
        self._data.watch(die)

    def close(self) -> None:
        """Close the wrapped `Data`."""
        self._data.close()


class DelayedWal:
    """Wraps a `WriteAheadLog` and delays each sync."""

    def __init__(self, wal: WriteAheadLog, delay: SyncDelay) -> None:
        self._wal = wal
        self._delay = delay
        self.save = wal.save
        self.save_snapshot = wal.save_snapshot
        self.release_to = wal.release_to
        self.purge = wal.purge
        self.verify = wal.verify
        self.rewrite = wal.rewrite
        self.reserve = wal.reserve
        self.close = wal.close

    @property
    def bytes_written(self) -> int:
        """The number of bytes written to the wrapped WAL."""
        return self._wal.bytes_written

    def sync(self) -> None:
        """Wait for the delay, then sync."""
        self._delay.wait()
        self._wal.sync()
