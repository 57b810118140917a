"""Opens, locks and releases a member's data directory. What happens depends on its contents:

etcd's data   is converted first, if --take-over is set
a WAL         the member restarts, or sets the data aside if the stored ID is no longer its own
nothing       the member gets its identity from discovery or from the other members, or joins

Converting and loading run in a thread, so that the event loop can serve health checks.
"""

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from petcd.core.cluster import MemberInfo, format_id
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import Logger
from petcd.server.observability.member_state import MemberState, Phase
from petcd.server.peers.peer_sockets import Listen
from petcd.server.process.certificates import PeerTls, peer_tls_for
from petcd.server.start.bootstrap import check_unused, create_member, has_run, read_members, restart
from petcd.server.start.bootstrap_expect import (
    agree_on_members,
    confirm_members,
    was_in_cluster,
    with_members,
)
from petcd.server.start.bootstrap_only import bootstrap_only
from petcd.server.start.first_start import FirstStart, check_restored, first_start
from petcd.server.start.force_check import check_forced
from petcd.server.start.identity import check_identity
from petcd.server.start.initial_cluster import is_outdated
from petcd.server.start.join_link import join_cluster, read_record
from petcd.server.start.lost_wal import may_rejoin
from petcd.server.start.opening import Opened
from petcd.server.start.repair import MustBeReplaced, NamedByAlarm, Repair
from petcd.server.start.repair_copy import RepairFailed
from petcd.server.start.salvage import with_losses
from petcd.server.start.take_over import describe_plan, needs_take_over, settle_take_over, take_over
from petcd.storage.datadir import DataDir
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import BackendCorrupt, WalCorrupt
from petcd.storage.old_data import begin_setting_aside, finish_setting_aside
from petcd.transport.http1.client import HttpClient


class DataOnDisk:
    """The `petcd.server.hosting.host_process.Data` implementation that uses a data directory."""

    def __init__(self, config: ServerConfig, log: Logger) -> None:
        self._config = config
        self._log = log
        self._lock: DirectoryLock | None = None
        self._data_dir: DataDir | None = None
        self._loaded: Opened | None = None  # until `open` has returned it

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
            await _in_thread(lambda: self._maybe_take_over(lock))
        if self._config.discovery.is_enabled:
            from petcd.server.start.discovery.methods import discovered  # optional part

            state.enter(Phase.BOOTSTRAPPING, "discovering the initial members")
            self._config = await discovered(self._config, self._log)
        state.enter(Phase.LOADING)
        data_dir = self._open_directory(lock)
        peers = HttpClient(self._config.peer_dial_timeout_s, tls.dialing)
        hosts: Sequence[MemberInfo] = ()
        try:
            if has_run(data_dir) and (
                why := await self._reopen(data_dir, peers, progress, state, listen)
            ):
                self._log.warn("joining the cluster with a new member ID", reason=why)
                self._unload(state)
                begin_setting_aside(data_dir)
                data_dir = self._open_directory(lock)
            if self._loaded is None:
                check_unused(data_dir)
                first = await self._first_start(peers, state)
                self._loaded = create_member(self._config, data_dir, first, progress)
                state.initial, hosts = confirm_members(self._config), first.hosts
            await peers.close()
        except BaseException:
            self._unload(state)
            await peers.close()
            raise
        opened, self._loaded = replace(self._loaded, directory=data_dir), None
        return self._config, self._with_join_record(opened), hosts

    def _open_directory(self, lock: DirectoryLock) -> DataDir:
        log = self._log
        data_dir = self._data_dir = DataDir(path=lock.path, wal_dir=lock.wal_dir, lock=lock)
        for name in data_dir.strays:
            log.warn("found invalid file under data directory", filename=name, dir=data_dir.path)
        if path := finish_setting_aside(data_dir):
            log.warn("set the old data aside", path=path, advice="delete it once it is not needed")
        return data_dir

    async def _reopen(
        self,
        data_dir: DataDir,
        peers: HttpClient,
        progress: Callable[[int], None],
        state: MemberState,
        listen: Listen,
    ) -> str:
        """Load the existing data. Return why the member cannot use the stored ID, or ""."""
        config, log = self._config, self._log
        state.initial = confirm_members(config)
        try:
            opened = self._loaded = await self._restart(data_dir, peers, progress, state, listen)
        except (WalCorrupt, BackendCorrupt) as error:
            is_id_lost = isinstance(error, WalCorrupt) or isinstance(
                error.__cause__, MustBeReplaced
            )
            if is_id_lost and await may_rejoin(config, data_dir, peers):
                return str(error)
            raise
        state.member = opened.member
        if not config.join.urls and is_outdated(config, opened.member.membership.members()):
            log.info(
                "ignoring --initial-cluster after the first start; "
                "use etcdctl member update to change a member's peer URLs",
                initial_cluster=config.initial_cluster,
            )
        if config.force_new_cluster:
            return ""
        await check_restored(opened, peers)
        return await check_identity(config, opened.member, peers, state, log)

    def _unload(self, state: MemberState) -> None:
        opened, self._loaded, state.member = self._loaded, None, None
        if opened is not None:
            opened.wal.close()
            opened.backend.close()

    def _with_join_record(self, opened: Opened) -> Opened:
        record = read_record(self._config) if self._config.join.urls else None
        return replace(opened, wants_vote=record is not None and record.wants_vote)

    async def bootstrap_only(self) -> None:
        """Create the data directory of an initial member. Raises the errors of `open`."""
        config, log = self._config, self._log
        client = HttpClient(config.peer_dial_timeout_s, peer_tls_for(config, log).dialing)
        try:
            await bootstrap_only(config, client, log)
        finally:
            await client.close()

    async def _restart(
        self,
        data_dir: DataDir,
        peers: HttpClient,
        progress: Callable[[int], None],
        state: MemberState,
        listen: Listen,
    ) -> Opened:
        """Open the existing data, replacing a corrupt database with a copy of a peer's.

        Raises BackendCorrupt if no copy is available, and any error of `restart`.
        """
        config, log = with_members(self._config, state.initial), self._log

        async def load(*, checks_alarm: bool = False) -> Opened:
            def work() -> None:
                self._loaded = restart(config, data_dir, log, progress, checks_alarm=checks_alarm)

            await _in_thread(work)
            assert self._loaded is not None
            return self._loaded

        try:
            if config.force_new_cluster:
                await check_forced(config, *read_members(data_dir, log), peers)
            return await load(checks_alarm=not config.force_new_cluster)
        except BackendCorrupt as corruption:
            if config.force_new_cluster:
                raise with_losses(corruption) from None
            try:
                await self._repair(
                    Repair(self._config, data_dir, peers), corruption.why, state, listen
                )
            except RepairFailed as error:
                why = f"{corruption.why}; not repaired: {error}"
                raise with_losses(BackendCorrupt(corruption.path, why)) from error
        except NamedByAlarm as alarm:
            why = "its hash differs from the majority's"
            try:
                await self._repair(Repair(self._config, data_dir, peers, alarm), why, state, listen)
            except RepairFailed as error:
                log.warn("this member has a CORRUPT alarm and was not repaired", error=str(error))
                return replace(await load(), unrepaired=str(error))
        return replace(await load(), is_repaired=True)

    async def _repair(
        self, repair: Repair, damage: str, state: MemberState, listen: Listen
    ) -> None:
        def report(why: str) -> None:
            reason = f"the database is corrupt; not repaired: {why}"
            if reason != state.reason():
                self._log.error(
                    "waiting to repair the corrupt database", damage=damage, error=reason
                )
            state.enter(Phase.WAITING, reason)

        state.enter(Phase.LOADING, "repairing the corrupt database")
        repaired = await repair.run(listen, report)
        state.enter(Phase.LOADING)
        self._log.warn(
            "replaced the corrupt database with a copy from another member",
            damage=damage,
            donor_id=format_id(repaired.donor_id),
            damaged_database=repaired.corrupt_path,
            advice="check the disk; delete the corrupt database once it is no longer needed",
        )

    def _maybe_take_over(self, lock: DirectoryLock) -> None:
        config, log = self._config, self._log
        settle_take_over(lock)
        if needs_take_over(config.data_dir):
            log.info("taking over the data of an etcd server", data_dir=config.data_dir)
            done = take_over(lock)
            log.info("took over the data of an etcd server", **describe_plan(done, config.data_dir))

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

    def close(self) -> None:
        """Unlock the data directory."""
        if self._lock is not None:
            self._lock.close()


async def _in_thread(work: Callable[[], None]) -> None:
    """Run `work` in a thread. A cancellation waits for `work`, which needs the directory's lock."""
    with ThreadPoolExecutor(1, "loading") as thread:
        await asyncio.wrap_future(thread.submit(work))
