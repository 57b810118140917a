"""Opens, locks and releases a member's data directory. What happens depends on its contents:

etcd's data   is converted first, if --take-over is set (`take_over`)
a WAL         the member restarts (`restarting`), or sets the data aside if it needs a new ID
nothing       the member joins (`joining`), or takes its ID from the initial members (`first_start`)
"""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import replace

from petcd.api.doctor.data_faults import Fault, fault_in
from petcd.core.cluster import MemberInfo
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import Logger
from petcd.server.observability.member_state import MemberState, Phase
from petcd.server.peers.peer_sockets import Listen
from petcd.server.process.certificates import PeerTls, peer_tls_for
from petcd.server.start.bootstrap import check_unused, create_member, has_run
from petcd.server.start.bootstrap_expect import (
    agree_on_members,
    confirm_members,
    was_in_cluster,
    with_members,
)
from petcd.server.start.bootstrap_only import bootstrap_only
from petcd.server.start.first_start import FirstStart, first_start
from petcd.server.start.identity import MustRejoin
from petcd.server.start.join_link import join_cluster, read_record
from petcd.server.start.opening import Opened
from petcd.server.start.restarting import Restart, closed_by, in_thread
from petcd.server.start.take_over import describe_plan, needs_take_over, settle_take_over, take_over
from petcd.storage.datadir import DataDir
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.old_data import begin_setting_aside, finish_setting_aside, has_old_data
from petcd.transport.http1.client import HttpClient


class DataOnDisk:
    """The `petcd.server.hosting.host_process.Data` implementation that uses a data directory."""

    def __init__(self, config: ServerConfig, log: Logger) -> None:
        self._config = config
        self._log = log
        self._lock: DirectoryLock | None = None
        self._data_dir: DataDir | None = None

    @property
    def snap_path(self) -> str:
        """The directory for incoming snapshots. Available after `open`."""
        assert self._data_dir is not None
        return self._data_dir.snap_path

    async def open(
        self, tls: PeerTls, progress: Callable[[int], None], state: MemberState, listen: Listen
    ) -> tuple[ServerConfig, Opened, Sequence[MemberInfo]]:
        """Open or create the data directory, as specified by `Data.open`.

        Raises ConfigError, OSError and the errors of `petcd.storage`.
        """
        lock = self._lock = DirectoryLock(self._config.data_dir, self._config.wal_dir)
        if self._config.take_over:
            await in_thread(lambda: self._maybe_take_over(lock))
        if self._config.discovery.is_enabled:
            from petcd.server.start.discovery.methods import discovered  # optional part

            state.enter(Phase.BOOTSTRAPPING, "discovering the initial members")
            self._config = await discovered(self._config, self._log)
        state.enter(Phase.LOADING)
        config, log, data_dir = self._config, self._log, self._open_directory(lock)
        peers = HttpClient(config.peer_dial_timeout_s, tls.dialing)
        opened: Opened | None = None
        existing: Sequence[MemberInfo] = ()
        with ExitStack() as files:
            try:
                if has_run(data_dir):
                    restart = Restart(config, data_dir, peers, progress, state, listen, files, log)
                    if (opened := await self._restart_or_set_aside(restart)) is None:
                        data_dir = self._open_directory(lock)
                if opened is None:
                    check_unused(data_dir)
                    first = await self._first_start(peers, state)
                    opened = closed_by(files, create_member(config, data_dir, first, progress))
                    state.initial, existing = confirm_members(config), first.existing_members
            finally:
                await peers.close()
            files.pop_all()  # The caller closes the files from here on.
        record = read_record(config) if config.join.urls else None
        has_new_id = (
            bool(existing) and record is not None and record.old_id not in (0, opened.member.id)
        )
        if has_new_id and not has_old_data(config.data_dir):
            state.repaired = Fault.MISSING
        wants_vote = record is not None and record.wants_vote
        return config, replace(opened, directory=data_dir, wants_vote=wants_vote), existing

    async def _restart_or_set_aside(self, restart: Restart) -> Opened | None:
        """Return the existing data, or None if the member needs a new ID and an empty directory."""
        try:
            return await restart.run()
        except MustRejoin as rejoin:
            self._log.warn("joining the cluster with a new member ID", reason=rejoin.why)
            restart.state.repaired = fault_in(rejoin.why)
        restart.files.close()
        begin_setting_aside(restart.data_dir)
        return None

    async def _first_start(self, peers: HttpClient, state: MemberState) -> FirstStart:
        """Determine this member's identity for its first start, contacting its peers if needed."""
        config, log = self._config, self._log
        if config.join.urls:
            state.is_empty = not was_in_cluster(config)
            may_bootstrap = config.bootstrap_expect and state.is_empty
            initial = await agree_on_members(config, state, log) if may_bootstrap else ()
            if not initial:
                return await join_cluster(config, peers, log, state)
            config = with_members(config, initial)
        return await first_start(config, peers, log)

    def _open_directory(self, lock: DirectoryLock) -> DataDir:
        log = self._log
        data_dir = self._data_dir = DataDir(path=lock.path, wal_dir=lock.wal_dir, lock=lock)
        for name in data_dir.strays:
            log.warn("found invalid file under data directory", filename=name, dir=data_dir.path)
        if path := finish_setting_aside(data_dir):
            log.warn("set the old data aside", path=path, advice="delete it once it is not needed")
        return data_dir

    async def bootstrap_only(self) -> None:
        """Create the data directory of an initial member. Raises the errors of `open`."""
        config, log = self._config, self._log
        client = HttpClient(config.peer_dial_timeout_s, peer_tls_for(config, log).dialing)
        try:
            await bootstrap_only(config, client, log)
        finally:
            await client.close()

    def _maybe_take_over(self, lock: DirectoryLock) -> None:
        config, log = self._config, self._log
        settle_take_over(lock)
        if needs_take_over(config.data_dir):
            log.info("taking over the data of an etcd server", data_dir=config.data_dir)
            done = take_over(lock)
            log.info("took over the data of an etcd server", **describe_plan(done, config.data_dir))

    def close(self) -> None:
        """Unlock the data directory."""
        if self._lock is not None:
            self._lock.close()
