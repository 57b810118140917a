"""Checks what a restart would find, without waiting for a crash.

    after a sync or a commit   the production code starts a member from the synced data alone; that
                               member has the synced term and vote, and exactly the synced entries
    on the same data           --force-new-cluster and `petcd recover` keep every stored entry
    after a commit             loading the database yields the running member's replicated state

A check takes as long as hundreds of steps, so `Sampler` selects the moments. The checks work on
copies and draw no random numbers, so they do not change a run.
"""

from dataclasses import replace

from petcd.core.member import Member
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.types import ConfChangeType, ConfState, Entry
from petcd.server.config.settings import ServerConfig
from petcd.server.engine import Engine
from petcd.server.offline.replay import apply_up_to
from petcd.server.start.opening import Opening
from petcd.storage.memory import MemoryBackend
from petcd.storage.wal.log import SEGMENT_BYTES
from petcd.storage.wal.reader import Replay, read_wal
from petcd.tools.recover.survivor import apply_whole_log
from sim.check.durable import Durable
from sim.check.invariants import Invariants, InvariantViolation, broken
from sim.check.loaded_state import check_database
from sim.check.raft_state import term_at
from sim.disk import Disk
from sim.member_files import WAL_DIR, open_wal


class RestartChecks:
    """The checks of one process, which has opened its WAL."""

    def __init__(self, engine: Engine, disk: Disk, invariants: Invariants) -> None:
        self._engine, self._member, self._disk = engine, engine.member, disk
        self._config, self._invariants = engine.context.config, invariants
        self._durable = invariants.durable(engine.member.id)
        self._sampler = invariants.sampler
        self._commits = disk.store.commits
        self._counters = self._read_counters()
        disk.synced = self._synced

    def _synced(self, what: str) -> None:
        """Check the disk. This runs inside the member's code, so it only reports a violation."""
        disk = self._disk
        situation = what, disk.store.staged is not None, self._durable.situation()
        if not disk.is_corrupt and self._sampler.takes(situation):
            try:
                self._check_start()
            except InvariantViolation as violation:
                self._invariants.report(violation)
            except Exception as error:
                detail = f"{self._member.id:x} after a sync of {what}: {error!r}"
                self._invariants.report(InvariantViolation("a restart would fail", detail))

    def observe(self) -> None:
        """Check the database if a commit has ended. Raises InvariantViolation."""
        member, store = self._member, self._disk.store
        if store.commits == self._commits or self._engine.storage.committer.is_running:
            return
        self._commits = store.commits
        is_current = self._engine.storage.committer.synced_index == member.applied_index
        is_changing = member.is_entry_unfinished or member.log.snapshot
        if not is_current or is_changing or self._engine.opened.backend.pending:
            return
        before, self._counters = self._counters, self._read_counters()
        changed = [name for name, value in self._counters.items() if value != before[name]]
        if not self._disk.is_corrupt and self._sampler.takes(*changed):
            check_database(member, store, self._config)
            self._synced("the database")

    def _read_counters(self) -> dict[str, int]:
        member = self._member
        return {
            "keys": member.store.revision,
            "compactions": member.store.compact_revision,
            "leases": member.lessor.granted_total + member.lessor.revoked_total,
            "users": member.applier.users.revision,
            "alarms": member.alarms.changes,
            "members": member.membership.changes,
            "versions": member.membership.version_changes,
        }

    def _check_start(self) -> None:
        disk = self._disk.durable_copy()
        start, wal, replay = open_wal(disk, MemoryBackend(disk.store), SEGMENT_BYTES)
        restarted = self._check_log(self._durable, start, replay)
        if replay.entries:
            self._check_later_start(restarted, replay.entries[-1])

        def reopen(config: ServerConfig) -> Member:
            opening, backend = Opening(config, lambda limit: 0), MemoryBackend(disk.store)
            return opening.reopen(wal, replay, start, backend, lambda identity: ()).member

        stored = list(replay.entries)
        member = reopen(self._config)
        self._check_raft(member, stored)
        tail = [entry for entry in stored if entry.index > member.applied_index]
        kinds = {(entry.type, entry.index > member.committed_index) for entry in tail}
        local = member.membership.local
        if local is None or any(_removes(entry, member.id) for entry in tail):
            return
        if self._sampler.takes(*((local.is_learner, *kind) for kind in kinds)):
            forced = reopen(replace(self._config, force_new_cluster=True))
            apply_up_to(forced, forced.committed_index)
            _check_recovered(forced, stored)
            _check_alone(forced)
            survivor = apply_whole_log(self._config, MemoryBackend(disk.store), replay, start)
            _check_recovered(survivor.member, stored)

    def _check_log(self, durable: Durable, start: tuple[int, int], replay: Replay) -> Durable:
        found = durable.after_restart(start, replay)
        if found.forgotten:
            broken("what was synced is forgotten", f"{self._member.id:x} had {found.forgotten}")
        if found.revived:
            broken("a restart would revive an entry", f"{self._member.id:x}: {found.revived}")
        return found

    def _check_later_start(self, durable: Durable, last: Entry) -> None:
        """Read the WAL from its last entry, as a member does that has truncated its log there."""
        disk, start = self._disk.durable_copy(), (last.index, last.term)
        _, wal, _ = open_wal(disk, MemoryBackend(disk.store), SEGMENT_BYTES)
        wal.save_snapshot(*start, ConfState(voters=[self._member.id]))
        self._check_log(durable, start, read_wal(WAL_DIR, start, disk))

    def _check_raft(self, member: Member, stored: list[Entry]) -> None:
        raft, durable, name = member.node, self._durable, f"{member.id:x}"
        has_vote = raft.term > durable.term or durable.vote in (0, raft.state.vote)
        if raft.term < durable.term or not has_vote or entries_of(member) != stored:
            detail = f"{name} would start in term {raft.term} with the vote {raft.state.vote:x}"
            broken("what was synced is forgotten", f"{detail} and the log up to {raft.log.last}")
        index, running = raft.log.committed, self._member.log
        if index > running.committed or term_at(running, index) not in (-1, raft.log.term(index)):
            broken(
                "a restart would commit an entry",
                f"{name}: {index}, not {running.committed}",
            )


def entries_of(member: Member) -> list[Entry]:
    """Return the entries in a member's Raft log."""
    log = member.log
    return log.between(log.compacted, log.last)


def _check_recovered(member: Member, stored: list[Entry]) -> None:
    """The leader may acknowledge an entry as soon as this member has stored it."""
    applied = [entry for entry in entries_of(member) if entry.index <= member.applied_index]
    if applied[: len(stored)] != stored:
        detail = f"{member.id:x} has stored {stored[-1]}, and recovers {applied[-1:]}"
        broken("a recovery would lose a write", detail)


def _check_alone(member: Member) -> None:
    config, listed = member.node.state.config, member.membership.members()
    ids = {each.id for each in listed} | config.learners
    if not ids == config.voters == {member.id}:
        broken("a recovery would leave other members", f"{member.id:x} has {config}, {listed}")


def _removes(entry: Entry, member_id: int) -> bool:
    change = decode_conf_change(entry)
    removal = ConfChangeType.REMOVE_NODE, member_id
    return change is not None and (change.type, change.node_id) == removal
