"""What an embedded member keeps: in memory or in a directory, on a disk that may be slow.

MemoryDisk   outlives the member's runs, as files do
Pace         how long the syncs of the log take, whatever keeps it
"""

import random
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import replace
from typing import Any, TypeVar

from petcd.cluster import MemberInfo
from petcd.member.meta import load_applied
from petcd.server.certificates import PeerTls
from petcd.server.config.settings import ServerConfig
from petcd.server.start.initial_cluster import founders_of, founding_members, identity_of
from petcd.server.start.opening import Opened, Opening, WriteAheadLog
from petcd.server.surroundings import Data
from petcd.storage.memory import MemoryBackend, MemoryStore
from petcd.storage.memory_wal import MemoryWal
from petcd.storage.snapshot_store import settle_memory

ResultT = TypeVar("ResultT")


class MemoryDisk:
    """The rows and the log of one member."""

    def __init__(self) -> None:
        self.store = MemoryStore()
        self.wal: MemoryWal | None = None


class DataInMemory:
    """See `petcd.server.surroundings.Data`: opens a `MemoryDisk`."""

    snap_path = ""  # snapshots of other members are handed over, see `links`

    def __init__(self, config: ServerConfig, disk: MemoryDisk) -> None:
        self._config = config
        self._disk = disk

    async def open(
        self, tls: PeerTls, progress: Callable[[int], None]
    ) -> tuple[ServerConfig, Opened, Sequence[MemberInfo]]:
        """See `Data`."""
        config, disk = self._config, self._disk
        opening = Opening(config, random.randrange, progress)
        wal = disk.wal
        if wal is None:
            members = founding_members(config)
            identity = identity_of(config, members)
            wal = disk.wal = MemoryWal(identity.encode())
            return config, opening.found(wal, MemoryBackend(disk.store), identity, members), ()
        start = wal.start
        settle_memory(
            disk.store, lambda staged: load_applied(staged)[0], lambda index: start[0] == index
        )
        backend, replay = MemoryBackend(disk.store), wal.replay()
        opened = opening.reopen(
            wal, replay, start, backend, lambda identity: founders_of(config, identity)
        )
        return config, opened, ()

    def close(self) -> None:
        """Nobody else can have it."""


class SameThread:
    """A worker for what must not be touched by two threads: it does everything at once."""

    def submit(self, work: Callable[..., ResultT], /, *args: Any) -> "Future[ResultT]":
        """See `petcd.server.loop_and_clocks.Worker`."""
        future: Future[ResultT] = Future()
        try:
            future.set_result(work(*args))
        except Exception as error:  # is for whoever asks the future
            future.set_exception(error)
        return future


class SyncDelay:
    """`sync_s`: what a sync takes on top of what it takes anyway."""

    def __init__(self, sync_s: float = 0.0) -> None:
        self.sync_s = sync_s
        self._ended = threading.Event()

    def wait(self) -> None:
        """A sync is under way."""
        if self.sync_s > 0:
            self._ended.wait(self.sync_s)

    def end(self) -> None:
        """The member ends: nobody waits any more."""
        self._ended.set()


class DelayedData:
    """Data whose log syncs at a `Pace`."""

    def __init__(self, data: Data, delay: SyncDelay) -> None:
        self._data = data
        self._delay = delay

    @property
    def snap_path(self) -> str:
        """See `Data`."""
        return self._data.snap_path

    async def open(
        self, tls: PeerTls, progress: Callable[[int], None]
    ) -> tuple[ServerConfig, Opened, Sequence[MemberInfo]]:
        """See `Data`."""
        config, opened, hosts = await self._data.open(tls, progress)
        return config, replace(opened, wal=DelayedWal(opened.wal, self._delay)), hosts

    def close(self) -> None:
        """See `Data`."""
        self._data.close()


class DelayedWal:
    """See `petcd.server.start.opening.WriteAheadLog`."""

    def __init__(self, wal: WriteAheadLog, delay: SyncDelay) -> None:
        self._wal = wal
        self._delay = delay
        self.save = wal.save
        self.save_snapshot = wal.save_snapshot
        self.release_to = wal.release_to
        self.purge = wal.purge
        self.close = wal.close

    @property
    def bytes_written(self) -> int:
        """See `WriteAheadLog`."""
        return self._wal.bytes_written

    def sync(self) -> None:
        """At its pace."""
        self._delay.wait()
        self._wal.sync()
