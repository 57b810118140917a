"""Opens, locks and releases a member's data directory. What happens depends on its contents:

etcd's data   is converted first, if --take-over is set (`server.offline.take_over`)
a WAL         the member restarts (`restarting`), or sets the data aside if it needs a new ID
nothing       the member joins (`join_steps`), or is one of the initial members (`first_start`)

From the moment of locking, `directory_watch` checks that the directories stay in place. If another
directory appears while the member waits without data, such as a volume that is mounted late, the
member starts over with that directory. In every other case, the member exits.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial

from petcd.api.peer_urls import BadPeerUrls, read_peer_urls
from petcd.base.data_faults import Fault
from petcd.core.cluster import MemberInfo
from petcd.core.cluster.startup import Candidate
from petcd.server.config.flag_texts import ConfigError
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
from petcd.server.start.directory_watch import DirectoryWatch, find_loss
from petcd.server.start.first_start import first_start
from petcd.server.start.identity import IdentityCheck, MustRejoin
from petcd.server.start.join_steps import Joining, join_link
from petcd.server.start.late_volume import VOLUME_WAIT_S, is_on_own_volume
from petcd.server.start.opening import FirstStart, Opened
from petcd.server.start.record import JoinRecord, read_record, update_record
from petcd.server.start.required_auth import check_restored_data
from petcd.server.start.restarting import Restart, closed_by, in_thread
from petcd.storage.anchors import Held, show_real_paths
from petcd.storage.datadir import DataDir
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import DirectoryLost
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.old_data import (
    begin_setting_aside,
    finish_setting_aside,
    has_old_data,
    was_just_set_aside,
)
from petcd.storage.wal.log import Wal
from petcd.transport.http1.client import HttpClient


class DataOnDisk:
    """The `petcd.server.hosting.host_process.Data` implementation that uses a data directory.

    `take_over` converts etcd's data in a locked directory. Only --take-over needs it.
    """

    def __init__(
        self,
        config: ServerConfig,
        log: Logger,
        take_over: Callable[[ServerConfig, Logger, DirectoryLock], None] | None = None,
    ) -> None:
        self._take_over = take_over
        self._config = config
        self._log = log
        self._lock: DirectoryLock | None = None
        self._data_dir: DataDir | None = None
        self._files: Sequence[LmdbBackend | Wal] = ()
        self._watch: DirectoryWatch | None = None
        self._on_loss: Callable[[BaseException], None] = lambda error: None
        self._loss: BaseException | None = None
        self._is_waiting = False  # for other members, and without data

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
        while True:
            lock = self._lock = DirectoryLock(self._config.data_dir, self._config.wal_dir)
            self._is_waiting = False
            try:
                async with self._watching(lock):
                    return await self._open(lock, tls, progress, state, listen)
            except DirectoryLost as error:
                # Recreating a missing directory would obstruct an operator who moves data there.
                if not (self._is_waiting and os.path.isdir(error.path)):
                    raise
                self._log.warn("opening a directory that has appeared", path=error.path)
            self.close()
            state.forget_directory()

    def watch(self, die: Callable[[BaseException], None]) -> None:
        """Call `die` if the open data is no longer at its path, as specified by `Data.watch`."""
        if self._loss is not None:  # It was reported during the last step of `open`.
            raise self._loss
        self._on_loss = die

    @asynccontextmanager
    async def _watching(self, lock: DirectoryLock) -> AsyncIterator[None]:
        """Start the watch. A loss interrupts the block, which then raises DirectoryLost."""

        def held() -> list[Held | None]:
            return [*lock.held(), *(file.held for file in self._files)]

        def interrupt(error: BaseException) -> None:
            self._loss = error
            interruption.reschedule(0)

        self._loss = None
        try:
            async with asyncio.timeout(None) as interruption:
                self._on_loss = interrupt
                self._watch = DirectoryWatch(held, lambda error: self._on_loss(error))
                yield
        except Exception as error:
            # A failed step may be a consequence of a loss that the watch has not reported yet.
            if (loss := self._loss or find_loss(held)) is not None:
                raise loss from None
            show_real_paths(error)
            raise
        finally:
            self._on_loss = lambda error: None

    async def _open(
        self,
        lock: DirectoryLock,
        tls: PeerTls,
        report_progress: Callable[[int], None],
        state: MemberState,
        listen: Listen,
    ) -> tuple[ServerConfig, Opened, Sequence[MemberInfo]]:
        def progress(rows: int) -> None:
            if self._loss is not None:  # A cancellation alone would wait for the whole load.
                raise self._loss
            report_progress(rows)

        config, log, was_set_aside = self._config, self._log, was_just_set_aside(lock.path)
        if config.take_over:
            assert self._take_over is not None
            await in_thread(partial(self._take_over, config, log, lock))
        if config.discovery.is_enabled:
            config = await self._discover(lock, state)
        state.enter(Phase.LOADING)
        data_dir = self._open_directory(lock)
        peers = HttpClient(config.peer_dial_timeout_s, tls.dialing)
        IdentityCheck(config, data_dir, peers, log).check_record()
        opened: Opened | None = None
        existing: Sequence[MemberInfo] = ()
        with ExitStack() as files:
            try:
                if has_run(data_dir):
                    restart = Restart(config, data_dir, peers, progress, state, listen, files, log)
                    if (opened := await self._restart_or_set_aside(restart)) is None:
                        data_dir = self._open_directory(lock)
                if opened is None:
                    if config.force_new_cluster:
                        update_record(data_dir, had_force_flag=True)
                    check_unused(data_dir)
                    self._is_waiting = True
                    first = await self._first_start(config, data_dir, peers, state, was_set_aside)
                    lock.check()
                    self._is_waiting = False
                    opened = closed_by(files, create_member(config, data_dir, first, progress))
                    state.initial, existing = confirm_members(data_dir), first.existing_members
            finally:
                await peers.close()
            check_restored_data(config, opened.member)
            files.pop_all()  # The caller closes the files from here on.
        self._files = [f for f in (opened.backend, opened.wal) if isinstance(f, LmdbBackend | Wal)]
        record = read_record(data_dir).joining if config.join.urls else None
        has_new_id = (
            bool(existing) and record is not None and record.old_id not in (0, opened.member.id)
        )
        if has_new_id and not has_old_data(data_dir.path):
            state.repaired = Fault.MISSING
        wants_vote = record is not None and record.wants_vote
        return config, replace(opened, directory=data_dir, wants_vote=wants_vote), existing

    async def _discover(self, lock: DirectoryLock, state: MemberState) -> ServerConfig:
        """Run the discovery. That creates no `member` directory, because a proxy may result."""
        from petcd.server.start.discovery.methods import discovered  # optional part

        if os.path.isdir(lock.path_of("member")):
            self._open_directory(lock)
        state.enter(Phase.BOOTSTRAPPING, "discovering the initial members")
        self._is_waiting = True
        config = await discovered(self._config, self._log)
        self._is_waiting = False
        return config

    async def _restart_or_set_aside(self, restart: Restart) -> Opened | None:
        """Return the existing data, or None if the member needs a new ID and an empty directory."""
        try:
            return await restart.run()
        except MustRejoin as rejoin:
            self._log.warn("joining the cluster with a new member ID", reason=rejoin.why)
            restart.state.repaired = "" if rejoin.fault is Fault.OTHER else rejoin.fault.kind
        restart.files.close()
        begin_setting_aside(restart.data_dir)
        return None

    async def _first_start(
        self,
        config: ServerConfig,
        data_dir: DataDir,
        peers: HttpClient,
        state: MemberState,
        was_set_aside: bool,
    ) -> FirstStart:
        """Determine this member's identity for its first start, contacting its peers if needed."""
        log = self._log
        if config.join.urls:
            state.is_empty = not was_in_cluster(data_dir)
            initial: tuple[Candidate, ...] = ()
            if config.bootstrap_expect and state.is_empty:
                initial = await agree_on_members(config, data_dir, peers, state, log)
            if not initial:
                # Outdated data proves no loss: it may be an old copy in the mount point.
                is_lost = was_set_aside or state.repaired == Fault.CORRUPT
                wait_s = 0 if is_lost or is_on_own_volume(config.data_dir) else VOLUME_WAIT_S
                return await self._join(config, data_dir, peers, state, wait_s)
            config = with_members(config, initial)
        return await first_start(config, IdentityCheck(config, data_dir, peers, log))

    async def _join(
        self,
        config: ServerConfig,
        data_dir: DataDir,
        peers: HttpClient,
        state: MemberState,
        volume_wait_s: float,
    ) -> FirstStart:
        """Add this member to the cluster, as a learner. Raises ConfigError and OSError."""
        try:
            read_peer_urls(config.initial_advertise_peer_urls)
        except BadPeerUrls as error:
            raise ConfigError(f"--initial-advertise-peer-urls: {error}") from None

        def save(record: JoinRecord) -> None:
            state.is_empty = False
            update_record(data_dir, joining=record)

        state.enter(Phase.JOINING)
        self._log.info("joining a cluster", urls=list(config.join.urls))
        async with join_link(config, peers) as link:
            joining = Joining(config, link, self._log, partial(state.enter, Phase.JOINING))
            return await joining.add(read_record(data_dir).joining, save, volume_wait_s)

    def _open_directory(self, lock: DirectoryLock) -> DataDir:
        log = self._log
        data_dir = self._data_dir = DataDir(lock=lock)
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

    def close(self) -> None:
        """End the watch, and unlock the data directory."""
        if self._watch is not None:
            self._watch.close()
        if self._lock is not None:
            self._lock.close()
