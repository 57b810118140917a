"""Reads this host's copies of the cluster's data for `petcd apply --recover`. Changes nothing.

A running member is asked, and not stopped, because it may still serve serializable reads.
"""

import contextlib
import os
from collections.abc import Iterator
from dataclasses import replace

from petcd.core.member.apply import UnreadableEntry
from petcd.core.raft.errors import JointConsensus
from petcd.server.config.settings import ServerConfig
from petcd.server.start.opening import DataUnusable
from petcd.storage.backup.ancestry import check_readable, origin_of, read_branches
from petcd.storage.backup.catalog import Timeline, read_catalog
from petcd.storage.backup.encryption import Keys, load_keys
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.timeline_names import member_stem
from petcd.storage.errors import DataDirLocked, StorageError
from petcd.storage.volumes import missing_backup_volume, missing_member_volume
from petcd.tools.cluster_files import host_system, installation
from petcd.tools.cluster_files.folder import BACKUP_KEY
from petcd.tools.cluster_files.installed import InstalledMember, Owner, member_from
from petcd.tools.cluster_files.live_cluster import LiveCluster
from petcd.tools.cluster_files.production import checked_config
from petcd.tools.recover.checks import RecoveryRejected
from petcd.tools.recover.copies import Backup, Copies, Log
from petcd.tools.recover.directory import locked_survivor
from petcd.wire.doctor import MemberFacts, StateFacts

_UNREADABLE = (RecoveryRejected, DataUnusable, UnreadableEntry, JointConsensus, StorageError)


def copies(source: str, other_backup_dir: str) -> Copies:
    """Describe the data of the installed member, its backup, and the backup in another directory.

    `source` has the member's files, which need not be installed yet. Without it, the installed
    files count. Raises ValueError and OSError.
    """
    if source:
        planned = member_from(checked_config(installation.read_source(source), {}))
        member, place = installation.current() or (planned, "")
    else:
        member, place = installation.required()
    found = _own_data(member, place)
    try:
        backups = tuple(_backups(member, source or place, other_backup_dir))
    except (BackupError, OSError) as error:
        return replace(found, backup_problem=str(error))
    return replace(found, backups=backups)


def _own_data(member: InstalledMember, place: str) -> Copies:
    if volume := missing_member_volume(member.data_dir, member.wal_dir):
        return Copies(log_problem=f"the volume at {volume} is not mounted")
    cluster = LiveCluster(member.config, place)
    if place and (facts := cluster.facts_at(cluster.own_url)):
        return _running_data(member, facts)
    try:
        return _stopped_data(member)
    except DataDirLocked:
        problem = "the member runs, but does not respond; stop it, so that its files can be read"
        return Copies(log_problem=problem if member.has_data else "")
    except (*_UNREADABLE, OSError) as error:
        return Copies(log_problem=str(error))


def _running_data(member: InstalledMember, facts: MemberFacts) -> Copies:
    """A member that is still starting reports no commit index. Its files later tell that index."""
    state = facts.state or StateFacts()
    if not state.member_id and member.has_data:
        reason = state.reason or state.phase
        problem = f"the member has not loaded it ({reason}); stop it, so that its files can be read"
        return Copies(log_problem=problem)
    if not state.last_index:
        return Copies()
    log = Log(
        timeline=member_stem(state.timeline_id),
        cluster_id=state.cluster_id,
        member_id=state.member_id,
        voters=tuple(peer.ID for peer in state.peers if not peer.is_learner),
        term=state.last_term,
        index=state.last_index,
        commit=facts.status.raftIndex if facts.status else state.last_index,
        revision=state.revision,
        is_running=True,
    )
    return Copies(log=log)


def _stopped_data(member: InstalledMember) -> Copies:
    if not os.path.isdir(member.data_dir) and not member.has_data:
        return Copies()
    config = replace(member.config, data_dir=member.data_dir, wal_dir=member.wal_dir)
    with _acting_as(_owner_of(member)), locked_survivor(config) as directory:
        if directory.is_interrupted:
            problem = "a recovery was interrupted; complete it with `petcd recover`"
            return Copies(log_problem=problem, is_half_recovered=True)
        if not member.has_data:
            return Copies()
        with directory.open() as survivor:
            log = Log(
                timeline=member_stem(survivor.member.timeline_id),
                cluster_id=survivor.member.membership.cluster_id,
                member_id=survivor.local.id,
                voters=tuple(info.id for info in survivor.members if not info.is_learner),
                term=survivor.position.term,
                index=survivor.position.last_index,
                commit=survivor.position.last_index - survivor.uncommitted,
                revision=survivor.member.store.revision,
                is_running=False,
                can_vote=not survivor.has_corrupt_wal,
                can_donate=not (survivor.has_corrupt_wal or survivor.is_rebuilt),
            )
            return Copies(log=log if log.index else None)


def _backups(member: InstalledMember, source: str, other_dir: str) -> Iterator[Backup]:
    """Read each directory as the user who would restore from it."""
    keys = load_keys(os.path.join(source, BACKUP_KEY))
    if own_dir := _backup_dir(member.config):
        with _acting_as(_owner_of(member)):
            own = _timelines(own_dir, keys)
        yield from own
    if other_dir:
        yield from (replace(found, directory=other_dir) for found in _timelines(other_dir, keys))


def _backup_dir(config: ServerConfig) -> str:
    directory = config.backup.directory if config.backup else ""
    if directory and (volume := missing_backup_volume(directory)):
        raise BackupError(f"the volume at {volume} is not mounted")
    return directory


def _timelines(directory: str, keys: Keys) -> list[Backup]:
    try:
        if not read_catalog(directory):
            return []
    except FileNotFoundError:
        return []
    return [_latest_state(branch, keys) for branch in read_branches(directory, keys)]


def _latest_state(branch: Timeline, keys: Keys) -> Backup:
    check_readable(branch, keys)
    newest = max((*branch.files, *branch.unreadable, *branch.latest), key=lambda file: file.end)
    last = newest.end
    origin = origin_of(branch)
    return Backup(
        timeline=branch.label,
        index=last.index,
        revision=last.revision,
        time_ms=last.time_ms,
        writer=newest.writer,
        is_restorable=branch.reaches(last.index),
        parent=origin.timeline if origin else "",
        parent_revision=origin.last_revision if origin else 0,
    )


def _owner_of(member: InstalledMember) -> Owner | None:
    """Return None on a host that has never had a member, and so has no user for it."""
    with contextlib.suppress(ValueError):
        return member.owner if member.has_data else host_system.existing_owner()
    return None


@contextlib.contextmanager
def _acting_as(owner: Owner | None) -> Iterator[None]:
    """New lock files get the right owner, and a file system that denies root is readable."""
    uid, gid = os.geteuid(), os.getegid()
    if owner:
        os.setegid(owner.gid)
        os.seteuid(owner.uid)
    try:
        yield
    finally:
        os.seteuid(uid)
        os.setegid(gid)
