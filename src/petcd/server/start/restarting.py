"""Restarts a member that has a WAL: loads its data, repairs it if needed, and checks its identity.

Loading runs in a thread, so that the event loop can serve health checks.
"""

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace

from petcd.base.data_faults import Fault, fault_of
from petcd.base.frozen import Frozen
from petcd.core.cluster import format_id
from petcd.core.cluster.identity import Data
from petcd.core.cluster.startup import Standing
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import Logger
from petcd.server.observability.member_state import MemberState, Phase
from petcd.server.peers.peer_sockets import Listen
from petcd.server.start.bootstrap import restart
from petcd.server.start.bootstrap_expect import confirm_members, with_members
from petcd.server.start.identity import IdentityCheck, MustRejoin
from petcd.server.start.initial_cluster import is_outdated
from petcd.server.start.intact_rows import with_losses
from petcd.server.start.local import from_member
from petcd.server.start.opening import Opened
from petcd.server.start.record import resume_recovery, update_record
from petcd.server.start.repair import MustBeReplaced, NamedByAlarm, Repair
from petcd.server.start.repair_copy import RepairFailed
from petcd.storage.datadir import DataDir
from petcd.storage.errors import BackendCorrupt, WalCorrupt
from petcd.transport.http1.client import HttpClient


class Restart(Frozen):
    """One attempt to run with the existing data.

    Attributes:
        listen: Serves the peer port during a repair.
        files: Closing this stack closes the files that the attempt has opened.
    """

    config: ServerConfig
    data_dir: DataDir
    peers: HttpClient
    progress: Callable[[int], None]
    state: MemberState
    listen: Listen
    files: ExitStack
    log: Logger

    async def run(self) -> Opened:
        """Return the opened data. Raises MustRejoin if the member cannot use its stored ID.

        Also raises ConfigError, DataUnusable, MemberRemoved and the errors of `petcd.storage`.
        """
        config, state, log = self.config, self.state, self.log
        check = IdentityCheck(config, self.data_dir, self.peers, log)
        state.initial = confirm_members(self.data_dir)
        had_database = os.path.exists(self.data_dir.db_path)
        if config.force_new_cluster:
            try:
                is_forced = await check.must_force()
            except BackendCorrupt as corruption:
                raise with_losses(corruption) from None
            config = replace(config, force_new_cluster=is_forced)
        try:
            opened = await self._load_or_repair(with_members(config, state.initial))
        except (WalCorrupt, BackendCorrupt) as error:
            must_be_replaced = isinstance(error.__cause__, MustBeReplaced)
            is_id_lost = must_be_replaced or isinstance(error, WalCorrupt)
            if is_id_lost and not config.force_new_cluster and await check.may_rejoin():
                raise MustRejoin(str(error), fault_of(error)) from error
            raise
        if not had_database:  # The member has rebuilt the database from the WAL or a peer.
            state.repaired = Fault.MISSING
        # A joining member can have another member's recovery at the end of its log.
        if from_member(config, Data.LOADED, opened.member).standing is not Standing.UNKNOWN:
            resume_recovery(self.data_dir, opened.member)
        state.member = opened.member
        self.files.callback(setattr, state, "member", None)
        if not config.join.urls and is_outdated(config, opened.member.membership.members()):
            log.info(
                "ignoring --initial-cluster after the first start; "
                "use etcdctl member update to change a member's peer URLs",
                initial_cluster=config.initial_cluster,
            )
        if config.force_new_cluster:
            ended = {"removed_id": 0, "removed_by": (), "replaced_by": ()}
            update_record(self.data_dir, had_force_flag=True, **ended)
        else:
            await check.check_stored_id(opened, state)
        return opened

    async def _load_or_repair(self, config: ServerConfig) -> Opened:
        """Open the data, replacing a corrupt database with a copy of a peer's.

        Raises BackendCorrupt if no copy is available, and any error of `restart`.
        """
        log = self.log
        try:
            return await self._load(config, checks_alarm=not config.force_new_cluster)
        except BackendCorrupt as corruption:
            if config.force_new_cluster:
                raise with_losses(corruption) from None
            try:
                await self._repair(corruption.why)
            except RepairFailed as error:
                why = f"{corruption.why}; not repaired: {error}"
                raise with_losses(BackendCorrupt(corruption.path, why)) from error
        except NamedByAlarm as alarm:
            try:
                await self._repair("its hash differs from the majority's", alarm)
            except RepairFailed as error:
                log.warn("this member has a CORRUPT alarm and was not repaired", error=str(error))
                return replace(await self._load(config), unrepaired=str(error))
        return replace(await self._load(config), is_repaired=True)

    async def _load(self, config: ServerConfig, *, checks_alarm: bool = False) -> Opened:
        def load() -> Opened:
            opened = restart(
                config, self.data_dir, self.log, self.progress, checks_alarm=checks_alarm
            )
            return closed_by(self.files, opened)  # here, because a cancellation drops the result

        return await in_thread(load)

    async def _repair(self, damage: str, alarm: NamedByAlarm | None = None) -> None:
        state, log = self.state, self.log
        repair = Repair(self.config, self.data_dir, self.peers, alarm)

        def report(why: RepairFailed) -> None:
            reason = f"the database is corrupt; not repaired: {why}"
            if reason != state.reason():
                log.error("waiting to repair the corrupt database", damage=damage, error=reason)
            state.enter(Phase.WAITING, reason, fault_of(why))

        state.enter(Phase.LOADING, "repairing the corrupt database", Fault.CORRUPT)
        repaired = await repair.run(self.listen, report)
        state.repaired = Fault.CORRUPT
        state.enter(Phase.LOADING)
        log.warn(
            "replaced the corrupt database with a copy from another member",
            damage=damage,
            donor_id=format_id(repaired.donor_id),
            damaged_database=repaired.corrupt_path,
            advice="check the disk; delete the corrupt database once it is no longer needed",
        )


def closed_by(files: ExitStack, opened: Opened) -> Opened:
    """Make `files` close the WAL and the database of `opened`, and return `opened`."""
    files.callback(opened.backend.close)
    files.callback(opened.wal.close)
    return opened


async def in_thread[ResultT](work: Callable[[], ResultT]) -> ResultT:
    """Run `work` in a thread. A cancellation waits for `work`, which needs the directory's lock."""
    with ThreadPoolExecutor(1, "loading") as thread:
        return await asyncio.wrap_future(thread.submit(work))
