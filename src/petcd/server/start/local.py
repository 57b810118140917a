"""Describes a member's own data for `core.cluster.identity`, at each stage of its start."""

from collections.abc import Sequence
from contextlib import closing, suppress

from petcd.core.cluster import Membership
from petcd.core.cluster.identity import Data, Local
from petcd.core.cluster.join_rules import Applicant
from petcd.core.cluster.quorum_check import voters_of
from petcd.core.cluster.startup import Standing, standing_as, standing_of
from petcd.core.member import Member
from petcd.core.member.meta import load_applied
from petcd.core.member.writes import last_write, may_have_writes
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.errors import ConfChangeCorrupt
from petcd.core.raft.types import ConfChangeType, Entry
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import Logger
from petcd.server.start.bootstrap import UNREADABLE, open_database, settle_snapshot
from petcd.server.start.opening import wal_start
from petcd.server.start.repair import members_in
from petcd.storage.datadir import DataDir
from petcd.storage.errors import BackendCorrupt
from petcd.storage.wal.reader import read_wal
from petcd.wire.internal import Metadata


def from_flags(config: ServerConfig, data: Data, cluster_id: int = 0, member_id: int = 0) -> Local:
    """Describe a member that knows at most its IDs."""
    applicant = Applicant(config.name, tuple(sorted(config.initial_advertise_peer_urls)))
    joins = bool(config.join.urls)
    return Local(data, applicant, joins, cluster_id=cluster_id, member_id=member_id)


def from_files(config: ServerConfig, data: Data, data_dir: DataDir, log: Logger) -> Local:
    """Describe a member without loading its keys or changing its WAL. Raises StorageError."""
    settle_snapshot(data_dir)
    with closing(open_database(data_dir, log)) as backend:
        replay = read_wal(data_dir.wal_path, wal_start(backend, data_dir.wal_path))
        own, (applied, _) = Metadata.decode(replay.metadata), load_applied(backend)
        membership = Membership(backend=backend, cluster_id=own.ClusterID, local_id=own.NodeID)
        try:
            membership.load()
        except UNREADABLE as error:
            raise BackendCorrupt(data_dir.db_path, f"{type(error).__name__}: {error}") from error
        unapplied = [entry for entry in replay.entries if entry.index > applied]
        return from_membership(config, data, membership, unapplied)


def from_member(config: ServerConfig, data: Data, member: Member) -> Local:
    """Describe a member whose data is loaded, as it is now."""
    log, fork, written = member.log, member.fork, last_write(member.log)
    unapplied = log.between(member.applied_index, log.last)
    return from_membership(config, data, member.membership, unapplied)._replace(
        timeline_id=member.timeline_id,
        lineage=member.applier.timeline.lineage(),
        replaces=member.applier.timeline.replaced(written[1] > member.applied_index),
        forced_out=fork.removed if fork else (),
        term=member.term,
        last_index=log.last,
        last_write=fork.last_write if fork else written,
        has_writes=may_have_writes(log, member.store.revision),
    )


def from_membership(
    config: ServerConfig, data: Data, membership: Membership, unapplied: Sequence[Entry]
) -> Local:
    """Describe a member by its member list, and the entries that the list does not reflect yet."""
    own_id = membership.local_id
    local = from_flags(config, data, membership.cluster_id, own_id)
    members = [*membership.members(), *members_in(unapplied)]
    standing = standing_of(membership, own_id, local.applicant)
    records = {standing_as(each, local.applicant) for each in members if each.id == own_id}
    if records and not membership.is_removed(own_id):
        standing = Standing.MEMBER if Standing.MEMBER in records else Standing.OTHER
    listed = {voter.id for voter in voters_of(membership.members())}
    voters = listed | _changed_by(unapplied, ConfChangeType.ADD_NODE)
    # A change that allows a quorum without this member needs its acknowledgement, so it is here.
    stays = own_id in listed - _changed_by(unapplied, ConfChangeType.REMOVE_NODE)
    return local._replace(
        members=members,
        standing=standing,
        voters=frozenset(voters),
        is_in_every_quorum=stays and len(voters) <= 2,
        removed=membership.removed_ids,
    )


def _changed_by(entries: Sequence[Entry], kind: int) -> set[int]:
    """Return the IDs that the membership changes of this kind name. A promotion is an ADD_NODE."""
    ids: set[int] = set()
    for entry in entries:
        with suppress(ConfChangeCorrupt):
            change = decode_conf_change(entry)
            if change is not None and change.type == kind:
                ids.add(change.node_id)
    return ids
