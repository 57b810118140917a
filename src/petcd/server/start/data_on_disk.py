"""Opens, locks and releases a member's data directory. What happens depends on its contents:

etcd's data   is converted first, if --take-over is set
a WAL         the member restarts; after a snapshot restore this may be its first run
nothing       the member gets its identity from discovery or from the other members, or joins
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from petcd.core.cluster import MemberInfo
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.integrity.salvage import with_losses
from petcd.server.observability.log import Logger
from petcd.server.peers.peer_port import peer_dial_timeout_s
from petcd.server.process.certificates import PeerTls, peer_tls_for
from petcd.server.start.bootstrap import check_unused, create_member, has_run, restart
from petcd.server.start.bootstrap_only import bootstrap_only
from petcd.server.start.discovery.methods import discovered
from petcd.server.start.first_start import FirstStart, check_restored, first_start
from petcd.server.start.initial_cluster import is_outdated
from petcd.server.start.join_link import join_cluster, read_record
from petcd.server.start.opening import Opened
from petcd.server.start.repair import NamedByAlarm, RepairFailed, repair
from petcd.server.start.take_over import describe_plan, needs_take_over, take_over
from petcd.storage.datadir import DataDir
from petcd.storage.errors import BackendCorrupt
from petcd.transport.http1.client import HttpClient


class DataOnDisk:
    """The `petcd.server.process.host_process.Data` implementation that uses a data directory."""

    def __init__(self, config: ServerConfig, log: Logger) -> None:
        self._config = config
        self._log = log
        self._data_dir: DataDir | None = None

    @property
    def snap_path(self) -> str:
        """The directory for incoming snapshots. Available after `open`."""
        assert self._data_dir is not None
        return self._data_dir.snap_path

    async def open(
        self, tls: PeerTls, progress: Callable[[int], None]
    ) -> tuple[ServerConfig, Opened, Sequence[MemberInfo]]:
        """Open or create the data directory, as specified by `Data.open`.

        Raises ConfigError, OSError and the errors of `petcd.storage`.
        """
        log = self._log
        self._maybe_take_over()
        config = self._config = await discovered(self._config, log)
        data_dir = self._data_dir = DataDir(path=config.data_dir, wal_dir=config.wal_dir)
        for name in data_dir.strays:
            log.warn("found invalid file under data directory", filename=name, dir=data_dir.path)
        if not has_run(data_dir):
            check_unused(data_dir)
            first = await self._first_start(tls)
            opened = create_member(config, data_dir, first, progress)
            return config, self._with_join_record(opened), first.hosts
        opened = await self._restart(data_dir, tls, progress)
        if not config.join.urls and is_outdated(config, opened.member.membership.members()):
            log.info(
                "ignoring --initial-cluster after the first start; "
                "use etcdctl member update to change a member's peer URLs",
                initial_cluster=config.initial_cluster,
            )
        await self._check_restored(opened, tls)
        return config, self._with_join_record(opened), ()

    def _with_join_record(self, opened: Opened) -> Opened:
        record = read_record(self._config) if self._config.join.urls else None
        return replace(opened, wants_vote=record is not None and record.wants_vote)

    async def bootstrap_only(self) -> None:
        """Create the data directory of an initial member. Raises the errors of `open`."""
        config, log = self._config, self._log
        client = HttpClient(peer_dial_timeout_s(config), peer_tls_for(config, log).dialing)
        try:
            await bootstrap_only(config, client, log)
        finally:
            await client.close()

    async def _restart(
        self, data_dir: DataDir, tls: PeerTls, progress: Callable[[int], None]
    ) -> Opened:
        """Open the existing data, replacing a corrupt database with a copy of the leader's.

        Raises BackendCorrupt if no copy is available, and any error of `restart`.
        """
        config, log = self._config, self._log
        checks_alarm = not config.force_new_cluster
        try:
            return restart(config, data_dir, log, progress, checks_alarm=checks_alarm)
        except BackendCorrupt as corruption:
            if config.force_new_cluster:
                raise with_losses(corruption) from None
            try:
                await self._repair(data_dir, tls, corruption.why)
            except RepairFailed as error:
                why = f"{corruption.why}; not repaired: {error}"
                raise with_losses(BackendCorrupt(corruption.path, why)) from corruption
        except NamedByAlarm as alarm:
            why = "its hash differs from the majority's"
            try:
                await self._repair(data_dir, tls, why, alarm)
            except RepairFailed as error:
                log.warn("this member has a CORRUPT alarm and was not repaired", error=str(error))
                return replace(restart(config, data_dir, log, progress), unrepaired=str(error))
        return replace(restart(config, data_dir, log, progress), is_repaired=True)

    async def _repair(
        self, data_dir: DataDir, tls: PeerTls, why: str, alarm: NamedByAlarm | None = None
    ) -> None:
        client = HttpClient(peer_dial_timeout_s(self._config), tls.dialing)
        try:
            aside = await repair(self._config, data_dir, client, alarm)
        finally:
            await client.close()
        self._log.warn(
            "replaced the corrupt database with a copy of the leader's",
            damage=why,
            damaged_database=aside,
            advice="check the disk; delete the corrupt database once it is no longer needed",
        )

    def _maybe_take_over(self) -> None:
        config, log = self._config, self._log
        if config.take_over and needs_take_over(config.data_dir):
            log.info("taking over the data of an etcd server", data_dir=config.data_dir)
            done = take_over(config.data_dir, config.wal_dir)
            log.info("took over the data of an etcd server", **describe_plan(done, config.data_dir))

    async def _check_restored(self, opened: Opened, tls: PeerTls) -> None:
        """Raise ConfigError if this data directory was just restored from a snapshot, but its
        member ID is already in use.

        The ID counts as in use if a running cluster reports that a member with this ID has already
        started.
        """
        if self._config.force_new_cluster:
            return
        client = HttpClient(peer_dial_timeout_s(self._config), tls.dialing)
        try:
            await check_restored(opened, client)
        except ConfigError:
            opened.wal.close()
            opened.backend.close()
            raise
        finally:
            await client.close()

    async def _first_start(self, tls: PeerTls) -> FirstStart:
        """Determine this member's identity for its first start, contacting its peers if needed."""
        client = HttpClient(peer_dial_timeout_s(self._config), tls.dialing)
        try:
            find = join_cluster if self._config.join.urls else first_start
            return await find(self._config, client, self._log)
        finally:
            await client.close()

    def close(self) -> None:
        """Unlock the data directory."""
        if self._data_dir is not None:
            self._data_dir.close()
