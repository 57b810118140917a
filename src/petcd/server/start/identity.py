"""Checks a member's identity before it runs Raft: surveys, decides, and carries out the decision.

`core.cluster.identity` has the cases. `identity_review` repeats the check while the member runs.
"""

from collections.abc import Collection
from contextlib import suppress

from petcd.base.data_faults import Fault
from petcd.base.frozen import Frozen
from petcd.core.cluster.identity import (
    Data,
    Local,
    Survey,
    decide,
    removers,
    rollback_witnesses,
    successors,
)
from petcd.core.cluster.startup import Action, Decision, RemoteCluster, Report, Standing
from petcd.core.member.meta import load_conf_state, load_wal_start
from petcd.core.member.writes import shows_writes
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import Logger
from petcd.server.observability.member_state import MemberState, Phase
from petcd.server.peers.member_reports import Waiting
from petcd.server.start.initial_cluster import initial_peer_urls
from petcd.server.start.intact_rows import read_hints
from petcd.server.start.local import from_files, from_flags, from_member
from petcd.server.start.opening import DataUnusable, Opened
from petcd.server.start.record import (
    Recovery,
    migrate_record,
    read_record,
    record_path,
    update_record,
)
from petcd.server.start.survey import confirm, survey
from petcd.storage.datadir import DataDir
from petcd.storage.errors import BackendCorrupt, WalCorrupt, WalError
from petcd.storage.wal.reader import read_metadata
from petcd.transport.http1.client import HttpClient
from petcd.wire.codec import DecodeError
from petcd.wire.internal import Metadata


class MemberRemoved(Exception):
    """This member has been removed from the cluster and cannot start."""

    fault = Fault.NEEDS_NEW_ID

    def __init__(self) -> None:
        super().__init__("the member has been permanently removed from the cluster")


class MustRejoin(Exception):
    """This member, which has --join, needs a new ID."""

    def __init__(self, why: str, fault: Fault = Fault.OTHER) -> None:
        super().__init__(f"{why}; a restart rejoins this member")
        self.why, self.fault = why, fault


class IdentityCheck(Frozen):
    """The checks of one start. Each raises OSError, or the error of `exit_error`."""

    config: ServerConfig
    data_dir: DataDir
    peers: HttpClient
    log: Logger

    def check_record(self) -> None:
        """Fail after an abandoned recovery, and forget a flag that has been removed."""
        migrate_record(self.data_dir)
        if read_record(self.data_dir).recovery is Recovery.ABANDONED:
            raise _abandoned(self.data_dir)
        if not self.config.force_new_cluster:
            update_record(self.data_dir, had_force_flag=False)

    async def check_new_id(
        self, own: Metadata, urls: Collection[str] = (), listed: RemoteCluster | None = None
    ) -> Survey:
        """Check the ID of a member without data against the lists at `urls`, or `listed`."""
        local = self._with_record(from_flags(self.config, Data.NEW, own.ClusterID, own.NodeID))
        found = await survey(self.config, self.peers, local, urls)
        self.carry_out(
            local, found._replace(lists={"": listed, **found.lists}) if listed else found
        )
        update_record(self.data_dir, removed_id=0, removed_by=())
        return found

    async def must_force(self) -> bool:
        """Whether --force-new-cluster acts on this data. Also raises StorageError."""
        if not read_record(self.data_dir).had_force_flag:
            self.carry_out(*await self._look_for_quorum(Data.FLAGGED))
            return True
        try:
            decision = decide(*await self._look_for_quorum(Data.FLAGGED_AGAIN))
        except (BackendCorrupt, WalCorrupt, ConfigError) as error:  # An ordinary start may succeed.
            decision = Decision(Action.RUN, f"cannot look for a quorum: {error}")
        if decision.action is Action.RUN:
            self.log.warn(
                "ignoring --force-new-cluster, which an earlier start had too",
                reason=decision.reason,
                advice=f"remove the flag. To recover again, delete {record_path(self.data_dir)} "
                "and restart",
            )
        return decision.action is Action.FORCE

    async def _look_for_quorum(self, data: Data) -> tuple[Local, Survey]:
        local = from_files(self.config, data, self.data_dir, self.log)
        # No member connects to a copy that has its own name and peer URLs.
        is_separate_copy = local.standing is Standing.OTHER and not local.joins
        if is_separate_copy or decide(local, Survey()).action is not Action.FORCE:
            return local, Survey()
        urls = (local.peer_urls - local.original_urls) | initial_peer_urls(self.config)
        return local, await survey(self.config, self.peers, local, urls)

    async def may_rejoin(self) -> bool:
        """Whether a member whose ID is lost may set its data aside.

        Otherwise the member exits, and its files stay in place for `petcd recover`.
        """
        config, data_dir = self.config, self.data_dir
        with suppress(WalError, DecodeError, ConfigError):
            own = Metadata.decode(read_metadata(data_dir.wal_path))
            hints = read_hints(data_dir.db_path, cluster_id=own.ClusterID, member_id=own.NodeID)
            if hints.timeline is not None:
                local = from_flags(config, Data.ID_LOST, own.ClusterID, own.NodeID)
                local = local._replace(lineage=hints.timeline.lineage())
                found = await survey(config, self.peers, local)
                found = await confirm(config, self.peers, local, found)
                return decide(local, found).action is Action.REJOIN
        return False

    async def check_stored_id(self, opened: Opened, state: MemberState) -> None:
        """Return once the loaded member may run with its stored ID.

        A member with --join asks the --join URLs and its stored peers, because either list may be
        outdated. Any other member asks only whether the original of a copy still runs.
        """
        config, peers, member = self.config, self.peers, opened.member
        local = self._with_record(from_member(config, Data.LOADED, member))
        # The member had no write when it recorded its removal, but may truncate its log later.
        if shows_writes(member.log, member.store.revision):
            local = local._replace(removed_by=())
        if _is_newly_restored(opened):
            restored = local._replace(data=Data.RESTORED)
            urls = local.peer_urls - local.original_urls
            self.carry_out(restored, await survey(config, peers, restored, urls))
        urls = local.peer_urls if local.joins else local.original_urls
        waiting = Waiting(
            state, Phase.WAITING, self.log, "waiting to verify this member's identity"
        )
        witnesses: dict[str, Report] = {}
        while True:
            found = await survey(config, peers, local, urls)
            found = found._replace(responses={**found.responses, **witnesses})
            found = await confirm(config, peers, local, found)
            decision = self.carry_out(local, found)
            if decision.action is Action.RUN:
                update_record(self.data_dir, removed_id=0, removed_by=(), replaced_by=())
                return
            # A leader that steps down forgets the rollback, but this member could still help to
            # elect a leader that lacks committed entries. A quorum of two includes the witness.
            if len(local.voters) > 2 and not witnesses:
                witnesses = {f"{r.member_id:x}": r for r in rollback_witnesses(local, found)}
            await waiting.pause(decision.reason, decision.fault)

    def _with_record(self, local: Local) -> Local:
        record = read_record(self.data_dir)
        removed_by = record.removed_by if record.removed_id == local.member_id else ()
        return local._replace(removed_by=removed_by, replaced_by=record.replaced_by)

    def carry_out(self, local: Local, found: Survey) -> Decision:
        """Decide, and raise the error if the decision ends this start."""
        decision = decide(local, found)
        if error := exit_error(decision, local, found, self.data_dir):
            raise error
        return decision


def exit_error(
    decision: Decision, local: Local, found: Survey, data_dir: DataDir | None
) -> Exception | None:
    """Return the error if `decision` ends this run, and record what later starts must remember.

    The error is a ConfigError if a later start can succeed, for example with a volume that has yet
    to be mounted. Raises OSError.
    """
    why, fault = decision.reason, decision.fault
    match decision.action:
        case Action.REJOIN | Action.RESTART:
            return MustRejoin(why, fault)
        case Action.REMOVED:
            return MemberRemoved()
        case Action.REFUSE:
            return DataUnusable(why, fault=fault)
        case Action.REJECT:
            return ConfigError(why, fault=fault)
        case _ if data_dir is None:  # A member in memory was neither forced nor recovered.
            return None
        case Action.ID_REMOVED:
            urls = tuple(removers(local, found))
            update_record(data_dir, removed_id=local.member_id, removed_by=urls)
            return ConfigError(why, fault=fault)
        case Action.RETIRE:
            update_record(data_dir, replaced_by=tuple(successors(local, found)))
            return DataUnusable(
                f"{why}. This member's data may have writes that the new cluster lacks. Move the "
                "data directory away, and join that cluster. To run this data instead, stop that "
                f"cluster and delete {record_path(data_dir)}",
                fault=fault,
            )
        case Action.REJECT_FLAG:
            # Otherwise the flag would act at some later start at which no peer responds.
            update_record(data_dir, had_force_flag=True)
            return ConfigError(
                f"--force-new-cluster would split this member from a working cluster: {why}. "
                "Remove the flag. To give up the other members and their newer writes, stop them "
                f"and delete {record_path(data_dir)}. To run a copy of the data, also give it "
                "another --name and other peer URLs, and no --join"
            )
        case Action.ABANDON:
            update_record(data_dir, recovery=Recovery.ABANDONED)
            kind = ConfigError if local.data is Data.FLAGGED else DataUnusable
            return kind(f"{_abandoned(data_dir)} ({why})")
    return None


def _abandoned(data_dir: DataDir) -> DataUnusable:
    """Every later start fails, because a write would stop the quorum to which it has yielded."""
    return DataUnusable(
        "--force-new-cluster has split this member from a cluster that still has a quorum. Remove "
        "the flag, move the data directory away and join that cluster. To keep this data instead, "
        f"stop that cluster and delete {record_path(data_dir)}"
    )


def _is_newly_restored(opened: Opened) -> bool:
    """Whether the Raft log is exactly as `snapshot restore` wrote it."""
    voters = len(load_conf_state(opened.backend).voters)
    return load_wal_start(opened.backend) == (voters, 1) and opened.member.log.last == voters
