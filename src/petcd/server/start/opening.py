"""Builds a member from an open WAL and backend.

    new cluster   one Raft entry per initial member, identical on all of them
    join          an empty WAL; the member receives all its state from the leader
    restart       the backend as of its applied index, plus the later WAL entries

On a restart, leases are loaded before keys, because each key is attached to its lease while the key
index is built. Raft starts last, with the entries that the backend has not applied.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Protocol

from petcd.base.data_faults import Fault
from petcd.base.frozen import Frozen
from petcd.core.auth import AuthStore
from petcd.core.cluster import MemberInfo, Membership
from petcd.core.lease import Lessor, ttl_s_min
from petcd.core.member import Applier, Member
from petcd.core.member.alarms import AlarmStore
from petcd.core.member.initial_auth import auth_entries
from petcd.core.member.meta import load_applied, load_conf_state, load_wal_start
from petcd.core.member.quota import Quota
from petcd.core.mvcc.store import Store
from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.configuration import Configuration, implied_commit
from petcd.core.raft.log import Log
from petcd.core.raft.node import Node
from petcd.core.raft.state import State
from petcd.core.raft.types import ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState
from petcd.server.config.bcrypt_hashes import hash_password
from petcd.server.config.settings import ServerConfig
from petcd.server.start.force_new_cluster import force_single_member, removed_by
from petcd.storage.backend import BUCKETS, KEY, Backend, verify_buckets
from petcd.storage.datadir import DataDir
from petcd.storage.files import Files
from petcd.storage.reserve import Reserve
from petcd.storage.wal.reader import Replay, valid_snapshots
from petcd.wire.internal import Metadata


class DataUnusable(Exception):
    """The member cannot start from this data directory. The message says why.

    `is_permanent` is False if a later start can succeed although no operator has intervened.
    """

    def __init__(
        self, message: str, *, is_permanent: bool = True, fault: Fault = Fault.OTHER
    ) -> None:
        super().__init__(message)
        self.fault = fault
        self.is_permanent = is_permanent


class WriteAheadLog(Protocol):
    """The WAL interface that a member uses. `petcd.storage.wal.log.Wal` implements it."""

    @property
    def bytes_written(self) -> int: ...

    @property
    def reserve(self) -> Reserve: ...

    def save(self, hard_state: HardState | None, entries: list[Entry]) -> None: ...

    def sync(self) -> None: ...

    def save_snapshot(
        self, index: int, term: int, conf_state: ConfState | None, stamp: bytes = b""
    ) -> None: ...

    def release_to(self, index: int) -> None: ...

    def purge(self, segments_max: int) -> list[str]: ...

    def verify(self) -> Iterator[None]: ...

    def rewrite(
        self, index: int, term: int, conf_state: ConfState, entries: list[Entry], stamp: bytes = b""
    ) -> str:
        """Store the log after a snapshot again. Return why that was impossible, or ""."""

    def close(self) -> None: ...


class FirstStart(Frozen):
    """The identity of a new member and the cluster that it starts in.

    Attributes:
        initial_members: All initial members of a new cluster. Empty when joining an existing
            cluster.
        existing_members: The members of the existing cluster that this member joins.
    """

    identity: Metadata
    initial_members: tuple[MemberInfo, ...]
    existing_members: tuple[MemberInfo, ...]


class Opened(Frozen):
    """A member that is ready to run, with its storage.

    Attributes:
        is_repaired: The database was just copied from a peer.
        unrepaired: If the CORRUPT alarm names this member and its database could not be replaced
            with a peer's, the reason for the failure. Otherwise "".
        forced_out: The IDs of the members that --force-new-cluster has just removed.
        wants_vote: The member runs with --join, and added itself in order to become a voter.
        restored_checksum: See `Metadata`.
        directory: The locked data directory, unless the data is in memory.
    """

    member: Member
    wal: WriteAheadLog
    backend: Backend
    snapshot_index: int
    is_new: bool
    is_repaired: bool = False
    unrepaired: str = ""
    forced_out: tuple[int, ...] = ()
    wants_vote: bool = False
    restored_checksum: int | None = None
    directory: DataDir | None = None


class Opening:
    """Builds `Member` objects.

    While the key index is loaded from the database, `progress` is called repeatedly with a count of
    the rows read.
    """

    def __init__(
        self,
        config: ServerConfig,
        randrange: Callable[[int], int],
        progress: Callable[[int], None] = lambda rows: None,
    ) -> None:
        self._config = config
        self._randrange = randrange
        self._progress = progress

    def found(
        self,
        wal: WriteAheadLog,
        backend: Backend,
        identity: Metadata,
        members: Sequence[MemberInfo],
    ) -> Opened:
        """Build an initial member of a new cluster.

        All initial members must be started with the same `members`.
        """
        member = self._assemble(backend, Log(), HardState(), identity)
        bootstrap(member, members)
        return Opened(member, wal, backend, 0, True)

    def join(self, wal: WriteAheadLog, backend: Backend, identity: Metadata) -> Opened:
        """Build a member that has been added to a running cluster."""
        member = self._assemble(backend, Log(), HardState(), identity)
        return Opened(member, wal, backend, 0, True)

    def reopen(
        self,
        wal: WriteAheadLog,
        replay: Replay,
        start: tuple[int, int],
        backend: Backend,
        members: Callable[[Metadata], Sequence[MemberInfo]],
    ) -> Opened:
        """Build a member that has run before.

        `start` is (index, term) of the snapshot record at which `replay` begins. The callback
        `members` is called only if the previous process died before its first WAL write completed.
        The callback returns the initial members, or an empty sequence if this member joined an
        existing cluster.

        Raises DataUnusable, BackendCorrupt.
        """
        # Building the key index reads, and so verifies, the key bucket.
        verify_buckets(backend, [name for name in BUCKETS if name != KEY])
        applied_index, _ = load_applied(backend)
        last_index = replay.entries[-1].index if replay.entries else start[0]
        if applied_index > last_index:
            raise DataUnusable(
                f"the database is ahead of the WAL (index {applied_index} > {last_index}): the WAL "
                "has lost entries or belongs to other data; check --wal-dir, and if it is correct, "
                f"replace the member with `etcdctl member replace`",
                fault=Fault.NEEDS_NEW_ID,
            )
        conf_state = load_conf_state(backend)
        identity = Metadata.decode(replay.metadata)
        held = replay.hard_state
        is_new = not conf_state.voters and held.is_empty()
        # A torn first write leaves only some of the bootstrap entries, so write them all again.
        # Without a hard state, this member has neither voted nor acknowledged an entry.
        is_unfinished = is_new and all(e.term == 1 for e in replay.entries)
        if is_unfinished and not self._config.force_new_cluster and (initial := members(identity)):
            return self.found(wal, backend, identity, initial)
        # The WAL is not synced when only the commit index changes, so the commit index in the WAL
        # can be lower than the database's applied index. Every applied entry was committed, so use
        # the higher of the two.
        known_commit = max(held.commit, applied_index)
        commit = max(known_commit, implied_commit(replay.entries))
        entries, hard_state = replay.entries, _with_last_entry_term(held, replay.entries, commit)
        if self._config.initial_root_password and not start[0] and hard_state.term == 1:
            _check_bootstrapped_with_auth(entries[:commit])
        added: list[Entry] = []
        if self._config.force_new_cluster:
            urls = self._config.initial_advertise_peer_urls
            applied = applied_index, conf_state
            entries, added, hard_state = force_single_member(
                entries, hard_state, applied, identity.NodeID, urls
            )
        log = Log(*start, replay.start_stamp)
        log.load(entries, hard_state.commit, applied_index)
        member = self._assemble(backend, log, hard_state, identity)
        # Write to the WAL only after the database has been loaded, so that the WAL (including a
        # torn tail) stays untouched if the database turns out to be unreadable.
        if self._config.force_new_cluster or hard_state.term > held.term or commit > known_commit:
            # Save the hard state now: a term must be durable before this member votes or
            # acknowledges entries in that term, and a commit before it applies a membership change.
            wal.save(hard_state, added)
            wal.sync()
        is_new, checksum = is_new and not replay.entries, identity.restored_checksum
        removed = tuple(filter(None, map(removed_by, added)))
        return Opened(
            member, wal, backend, start[0], is_new, forced_out=removed, restored_checksum=checksum
        )

    def _assemble(self, backend: Backend, log: Log, held: HardState, identity: Metadata) -> Member:
        """Load the state machines and create the Raft node."""
        config = self._config
        election_ticks = config.election_ms // config.heartbeat_ms
        lessor = Lessor(backend=backend, ttl_s_min=ttl_s_min(election_ticks, config.heartbeat_ms))
        lessor.load()
        store = Store(backend, lessor)
        for rows in store.load():
            self._progress(rows)
        membership = Membership(
            backend=backend,
            cluster_id=identity.ClusterID,
            local_id=identity.NodeID,
            learners_max=config.max_learners,
        )
        membership.load()
        alarms = AlarmStore(backend)
        alarms.load()
        users = AuthStore(backend, hash_password)
        users.skips_last_users = lambda: membership.has_older_petcd
        applier = Applier(
            store=store,
            lessor=lessor,
            membership=membership,
            alarms=alarms,
            quota=Quota(config.quota_backend_bytes),
            backend=backend,
            users=users,
            directory_id=identity.directory_id or 0,
        )
        conf_state = load_conf_state(backend)
        state = State(
            id=identity.NodeID,
            term=held.term,
            vote=held.vote,
            log=log,
            config=Configuration(conf_state.voters, conf_state.learners),
            election_ticks=election_ticks,
            pre_vote=config.pre_vote,
            random=self._randrange,
        )
        return Member(
            node=Node(state),
            applier=applier,
            backend=backend,
            applied=load_applied(backend),
            election_timeout_s=config.election_timeout_s,
        )


def _check_bootstrapped_with_auth(committed: Sequence[Entry]) -> None:
    """Raise DataUnusable if a member that has never seen an election would form an open cluster."""
    if committed and committed[-1].type != EntryType.NORMAL:
        raise DataUnusable(
            "this member has an initial root password, but its data directory was bootstrapped "
            "without one, so the new cluster would have no authentication; the directory has no "
            "keys yet, so delete it and bootstrap again with the password"
        )


def _with_last_entry_term(held: HardState, entries: Sequence[Entry], commit: int) -> HardState:
    """Return a copy of the stored hard state `held` whose commit index is `commit`.

    If the last of `entries` has a newer term than `held`, the copy gets that term and no vote. This
    case arises because a torn write can leave entries of a new term in the WAL without the hard
    state record that was written after them. The member cannot have voted or acknowledged anything
    in that term, because it syncs the hard state before it sends a vote or an acknowledgement.
    """
    if entries and entries[-1].term > held.term:
        return HardState(entries[-1].term, 0, commit)
    return HardState(held.term, held.vote, commit)


def wal_start(backend: Backend, directory: str, files: Files | None = None) -> tuple[int, int]:
    """Return (index, term) of the snapshot record from which to replay the WAL.

    The backend normally stores this position. If it does not, the result is the WAL's newest
    snapshot record at or below the backend's applied index. Raises the errors of `valid_snapshots`.
    """
    noted = load_wal_start(backend)
    if noted is not None:
        return noted
    applied, _ = load_applied(backend)
    records = [record for record in valid_snapshots(directory, files) if record.index <= applied]
    return (records[-1].index, records[-1].term) if records else (0, 0)


def bootstrap(member: Member, members: Sequence[MemberInfo]) -> None:
    """Append the committed entries with which all initial members start to the Raft log."""
    entries = founding_entries(members) + auth_entries(member.membership.cluster_id, members)
    member.node.bootstrap(entries)


def founding_entries(members: Sequence[MemberInfo]) -> list[Entry]:
    """Return the entries that add the initial members, in the same order on every member."""
    by_id = sorted(members, key=lambda info: info.id)
    changes = (ConfChange(ConfChangeType.ADD_NODE, info.id, info.to_json()) for info in by_id)
    return [
        Entry(EntryType.CONF_CHANGE, 1, index, encode_conf_change(change))
        for index, change in enumerate(changes, 1)
    ]
