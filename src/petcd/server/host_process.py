"""What is around a member, and who decides over it.

OwnProcess             the `etcd` command: a process, its clocks and a directory
petcd.embedded.guest   somebody else's program: its settings stay as they are, its tests turn
                       the clock, and a member that cannot go on does not take it along
"""

import gc
import sys
import time
from collections.abc import Callable, Sequence
from typing import Protocol

from petcd.cluster import MemberInfo
from petcd.server.certificates import PeerTls
from petcd.server.config.settings import ServerConfig
from petcd.server.cpu_quota import processors
from petcd.server.data_on_disk import DataOnDisk
from petcd.server.file_descriptors import connections_max
from petcd.server.log import Logger, reason
from petcd.server.loop_and_clocks import EndingLoop, Loop, Worker
from petcd.server.network import Network, PeerCalls
from petcd.server.peer_port import PeerPort
from petcd.server.runtime import die
from petcd.server.start.opening import Opened

# What a request leaves behind is freed by reference counts; the collector is for the rare cycle.
# Its default of 700 young objects would run it every few requests of a batch.
GC_THRESHOLDS = (50_000, 20, 50)
# How long one thread may keep another waiting for the interpreter. Python's default of 5 ms is many
# times what a sync takes whose end the loop waits for.
SWITCH_INTERVAL_S = 0.0005


class Data(Protocol):
    """What a member keeps."""

    @property
    def snap_path(self) -> str:
        """The directory in which snapshots arrive, once the data is open."""
        ...

    async def open(
        self, tls: PeerTls, progress: Callable[[int], None]
    ) -> tuple[ServerConfig, Opened, Sequence[MemberInfo]]:
        """Go on with what is there, or begin; also the configuration with what was found out about
        the cluster, and the members of the one that this member joins. `tls` is for asking them;
        `progress` is told the rows that were read."""
        ...

    def close(self) -> None:
        """Let others have it."""
        ...


class HostProcess(Protocol):
    """`processors`: how many the member may keep busy. `outlive`: the process goes on when the
    member has ended, so nothing of it may be left."""

    processors: float
    outlive: bool

    @property
    def data(self) -> Data:
        """What the member keeps."""
        ...

    def connections_max(self) -> int:
        """How many clients may be connected at a time. Raises ConfigError when that is nobody."""
        ...

    def wall_ns(self) -> int:
        """Nanoseconds since 1970."""
        ...

    def loop(self, loop: Loop) -> EndingLoop:
        """The loop as the member sees it."""
        ...

    def backend_worker(self, threads: Worker) -> Worker:
        """What commits, copies and hashes the backend: these threads, unless it is not made for
        several."""
        ...

    def network(self, port: PeerPort) -> tuple[Network, PeerCalls]:
        """The way to the other members."""
        ...

    def loaded(self) -> None:
        """The data is in memory, and the member is about to serve."""
        ...

    def die(self, error: BaseException) -> None:
        """The member cannot go on, and may take no further turn."""
        ...


class OwnProcess:
    """See `HostProcess`: everything here is the member's."""

    outlive = False

    def __init__(self, config: ServerConfig, log: Logger) -> None:
        self.data = DataOnDisk(config, log)
        self.processors = processors()
        self._log = log

    def connections_max(self) -> int:
        """See `HostProcess`. Raises the process's own limit of open files as far as it may."""
        return connections_max()

    def wall_ns(self) -> int:
        """See `HostProcess`."""
        return time.time_ns()

    def loop(self, loop: Loop) -> EndingLoop:
        """See `HostProcess`."""
        return EndingLoop(loop)

    def backend_worker(self, threads: Worker) -> Worker:
        """See `HostProcess`."""
        return threads

    def network(self, port: PeerPort) -> tuple[Network, PeerCalls]:
        """See `HostProcess`."""
        return port.network, port

    def loaded(self) -> None:
        """See `HostProcess`. What was loaded stays: the collector need not look at it again."""
        gc.collect()
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        sys.setswitchinterval(SWITCH_INTERVAL_S)

    def die(self, error: BaseException) -> None:
        """See `HostProcess`. Nothing may run on after a failed write."""
        self._log.fatal("stopping at once", error=reason(error))
        die(f"cannot go on: {reason(error)}")
