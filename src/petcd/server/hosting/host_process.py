"""The interface between a member and the process that hosts it.

There are two implementations:

* `OwnProcess` is for the `etcd` command: a dedicated process, real clocks and a data directory.
* `petcd.embedded.host_process` is for a member inside another application. The application's
  process settings stay unchanged, its tests can advance the clock, and a member's fatal error does
  not terminate it.
"""

import gc
import os
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Protocol

from petcd.core.cluster import MemberInfo
from petcd.server.config.settings import ServerConfig
from petcd.server.durability.wal_thread import WalThread
from petcd.server.hosting.peer_port import PeerPort
from petcd.server.observability.log import Logger, reason
from petcd.server.observability.member_state import MemberState
from petcd.server.offline.take_over import take_over_at_start
from petcd.server.peers.network import Network, PeerCalls
from petcd.server.peers.peer_sockets import Listen
from petcd.server.process.certificates import PeerTls
from petcd.server.process.cgroups import processors
from petcd.server.process.file_descriptors import connections_max
from petcd.server.process.loop_and_clocks import EndingLoop, Loop, WalWorker, Worker
from petcd.server.start.data_on_disk import DataOnDisk
from petcd.server.start.identity import MustRejoin
from petcd.server.start.opening import Opened
from petcd.storage.errors import BackendCorrupt

# Thresholds for Python's cyclic garbage collector. Reference counting frees the objects of a
# request, so the collector is only needed for rare reference cycles. With the default threshold of
# 700 objects, the collector would run every few requests. The first two thresholds bound the
# pauses: freeing a cycle, such as a closed connection, takes up to 2 us per object. The key
# index is hidden from the collector (`petcd.base.untracked`).
GC_THRESHOLDS = (20_000, 10, 250)
# How long one thread may hold the GIL while another waits. After an fsync, the event loop must
# reacquire the GIL. With Python's default interval of 5 ms, that wait could take many times longer
# than the fsync itself.
SWITCH_INTERVAL_S = 0.0005


class Data(Protocol):
    """A member's persistent state."""

    @property
    def snap_path(self) -> str:
        """The directory for incoming snapshots. Available once the data is open."""

    async def open(
        self, tls: PeerTls, progress: Callable[[int], None], state: MemberState, listen: Listen
    ) -> tuple[ServerConfig, Opened, Sequence[MemberInfo]]:
        """Open the existing data, or create it on first start.

        Returns the configuration (updated with the results of discovery), the opened data, and the
        members of the existing cluster if this member is joining one. `tls` is used for requests to
        peers. `progress` is called with the number of rows read, possibly in another thread.
        Each step is recorded in `state`. `listen` serves the peer port during a repair.
        """

    def watch(self, die: Callable[[BaseException], None]) -> None:
        """From now until `close`, call `die` if the open data is no longer at its path.

        Raises DirectoryLost if that is already known.
        """

    def close(self) -> None:
        """Release the data, so that another member can open it."""


class HostProcess(Protocol):
    """What a member needs from the process that hosts it.

    `processors` is the number of CPUs that the member may use. `outlive` is True if the process
    continues after the member stops, in which case the member must release all its resources.
    """

    processors: float
    outlive: bool

    @property
    def data(self) -> Data:
        """The member's persistent state."""

    def connections_max(self) -> int:
        """Return the limit on client connections. Raises ConfigError if it would be zero."""

    def wall_ns(self) -> int:
        """Return the wall-clock time in nanoseconds since the Unix epoch."""

    def loop(self, loop: Loop) -> EndingLoop:
        """Wrap the process's event loop for use by the member."""

    def wal_worker(self, thread: WalWorker) -> WalWorker:
        """Return the worker for WAL operations, given the WAL thread."""

    def backend_worker(self, threads: Worker) -> Worker:
        """Return the worker that commits, copies and hashes the backend.

        `threads` is a worker that runs jobs in a thread pool. It is returned unchanged, unless the
        backend does not support multiple threads.
        """

    def network(self, port: PeerPort) -> tuple[Network, PeerCalls]:
        """Return the transports for Raft messages and for requests to other members."""

    def loaded(self) -> None:
        """Called when the data is loaded and the member is about to serve."""

    def die(self, error: BaseException) -> None:
        """Handle a fatal error. The member must not process any more Raft events afterwards."""


class OwnProcess:
    """The `HostProcess` for a process that runs only this member.

    The member may therefore change process-wide settings. While `may_restart` is set, a corrupt
    database makes the process execute its command line again, because startup repairs the database.
    While `may_rejoin` is set, so does an automatic removal, because startup joins again.
    """

    outlive = False

    def __init__(self, config: ServerConfig, log: Logger) -> None:
        self.data = DataOnDisk(config, log, take_over_at_start)
        self.processors = processors()
        self.may_restart = self.may_rejoin = False
        self._log = log
        self._wal_thread: WalWorker | None = None

    def connections_max(self) -> int:
        """Raise the file descriptor limit as far as possible and return the connection limit."""
        return connections_max()

    def wall_ns(self) -> int:
        """Return the system time in nanoseconds since the Unix epoch."""
        return time.time_ns()

    def loop(self, loop: Loop) -> EndingLoop:
        """Wrap `loop` so that the member's callbacks are dropped once it stops."""
        return EndingLoop(loop)

    def wal_worker(self, thread: WalWorker) -> WalWorker:
        """Return the WAL thread."""
        self._wal_thread = thread
        return thread

    def backend_worker(self, threads: Worker) -> Worker:
        """Return `threads` unchanged."""
        return threads

    def network(self, port: PeerPort) -> tuple[Network, PeerCalls]:
        """Use the peer port for both Raft messages and requests."""
        return port.network, port

    def loaded(self) -> None:
        """Tune the interpreter, and exempt the long-lived loaded data from garbage collection."""
        gc.collect()
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        sys.setswitchinterval(SWITCH_INTERVAL_S)
        self._log.write_in_thread()

    def die(self, error: BaseException) -> None:
        """Log the error and exit immediately: no code may run after a failed write."""
        if isinstance(error, BackendCorrupt):
            if isinstance(self._wal_thread, WalThread):
                self._wal_thread.stop()  # A torn WAL write would rule out the repair.
            if self.may_restart:
                self._log.fatal("restarting to repair the corrupt database", error=reason(error))
                _restart()
        if isinstance(error, MustRejoin) and self.may_rejoin:
            self._log.fatal("restarting to join the cluster again", error=reason(error))
            _restart()
        self._log.fatal("exiting after a fatal error", error=reason(error))
        die(f"fatal error: {reason(error)}")


def _restart() -> None:
    """Replace this process with a new run of its command line. Returns only if that fails."""
    with suppress(OSError):
        for fd in map(int, os.listdir("/dev/fd")):
            with suppress(OSError):
                os.set_inheritable(fd, fd <= 2)  # LMDB leaves its database file inheritable.
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])


def die(message: str) -> None:
    """Print one line to standard error and exit immediately: no code may run after a failed write.

    The process exits even if the line cannot be written, for example because the disk is full.
    """
    try:
        os.write(2, f"etcd: {message}\n".encode())
    finally:
        os._exit(1)
