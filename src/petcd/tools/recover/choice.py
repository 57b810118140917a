"""Chooses the copy from which a cluster is recovered, among the copies on all hosts. No I/O.

A wrong choice loses acknowledged writes, so nothing is estimated, and no clock takes part:

1. A copy that cannot be read may be the newest, and prevents any choice.
2. Of several timelines, the current one is known only if it descends from all the others, and if
   those have not changed since. Otherwise the operator must name the timeline.
3. Within the timeline, logs are ordered as in a Raft election.
4. A backup has only committed entries, but no terms. The best log certainly has these entries only
   up to its commit index. Its later entries may be a deposed leader's, which others have replaced.
   A backup that ends among these later entries therefore prevents the choice of the log.

The functions raise RecoveryRejected. Their mappings are by the name of the host's member.
"""

from collections.abc import Mapping
from typing import NamedTuple

from petcd.core.cluster import format_id
from petcd.storage.backup.names import format_time
from petcd.tools.recover.checks import RecoveryRejected
from petcd.tools.recover.copies import Backup, Copies, Log


class Source(NamedTuple):
    """A copy, and the member whose host has it."""

    member: str
    copy: Log | Backup

    def __str__(self) -> str:
        copy = self.copy
        if isinstance(copy, Log):
            what = f"the data of {self.member}"
            when = f"log position {copy.term}/{copy.index}"
        else:
            what = f"the backup {copy.directory + ' ' if copy.directory else ''}on {self.member}"
            when = f"recorded at {format_time(copy.time_ms)}"
        return f"{what}: revision {copy.revision}, {when}, timeline {copy.timeline}"


def sources(hosts: Mapping[str, Copies]) -> list[Source]:
    """Return all known copies, the logs first."""
    logs = [Source(name, host.log) for name, host in hosts.items() if host.log]
    return logs + [Source(name, backup) for name, host in hosts.items() for backup in host.backups]


def intact_quorum(hosts: Mapping[str, Copies]) -> list[str]:
    """Return members whose data is enough for a quorum, or none. A start is all that they need."""
    logs = {name: host.log for name, host in hosts.items() if host.log and host.log.can_vote}
    for candidate in logs.values():
        voters = [name for name, log in logs.items() if _votes_for(log, candidate)]
        is_elected = len(voters) > len(candidate.voters) // 2
        if is_elected and any(logs[name].can_donate for name in voters):
            return voters
    return []


def _votes_for(log: Log, candidate: Log) -> bool:
    return (
        (log.cluster_id, log.timeline) == (candidate.cluster_id, candidate.timeline)
        and {log.member_id, candidate.member_id}.issubset(candidate.voters)
        and (log.term, log.index) <= (candidate.term, candidate.index)
    )


def choose(hosts: Mapping[str, Copies], timeline: str = "") -> Source:
    """Return the most recent copy of `timeline`, or by default of the current timeline."""
    _check_readable(hosts)
    found = sources(hosts)
    if not found:
        raise RecoveryRejected(
            "no host has data or a backup; mount the backup directory, or copy a backup to a host "
            "and pass --backup-dir DIRECTORY"
        )
    timeline = timeline or _current_timeline(found)
    logs, backups = _copies_of(timeline, found)
    if not logs and not backups:
        raise RecoveryRejected(f"no host has the timeline {timeline}; there are:{_listed(found)}")
    best_log = max(logs, key=lambda source: (logs[source].term, logs[source].index), default=None)
    if best_log:
        log = logs[best_log]
        backups = _not_contained(backups, log)
        if not backups:
            return best_log
        if not any(_is_ahead(backup, log) for backup in backups.values()):
            raise _undecidable(best_log, _best_backup(backups, hosts))
    return _best_backup(backups, hosts)


def without_duplicates(copies: Copies, hosts: Mapping[str, Copies]) -> Copies:
    """Return only those backups of `copies` that `hosts` have neither as they are nor continued."""
    known = [backup for host in hosts.values() for backup in host.backups if backup.is_restorable]
    further = [
        backup
        for backup in copies.backups
        if not any(one.timeline == backup.timeline and one.index >= backup.index for one in known)
    ]
    return Copies(backups=tuple(further), backup_problem=copies.backup_problem)


def is_same_state(one: Source, other: Source) -> bool:
    """Return whether two copies of one kind end with the same entry. Stopping changes no entry."""
    first, second = one.copy, other.copy
    if isinstance(first, Log) and isinstance(second, Log):
        return (first.term, first.index) == (second.term, second.index)
    return type(first) is type(second) and first.index == second.index


def _best_backup(backups: Mapping[Source, Backup], hosts: Mapping[str, Copies]) -> Source:
    def rank(source: Source) -> tuple[int, int, bool, bool]:
        backup, has_no_data = backups[source], hosts[source.member].log is None
        return backup.revision, backup.index, backup.is_restorable, has_no_data

    best = max(backups, key=rank)
    if not backups[best].is_restorable:
        raise RecoveryRejected(
            f"the most recent copy is {best}, but it lacks files; run `petcd backup verify` there. "
            "To recover a member's data instead, pass --ignore-backup"
        )
    return best


def _check_readable(hosts: Mapping[str, Copies]) -> None:
    for name, host in hosts.items():
        if host.log_problem:
            raise RecoveryRejected(
                f"the data of {name} may be the most recent, but cannot be read: "
                f"{host.log_problem}. If that data is lost, stop the member, and set the data "
                "aside with `etcdutl set-aside` on its host"
            )
        if host.backup_problem:
            raise RecoveryRejected(
                f"the backup on {name} may be the most recent copy, but cannot be read: "
                f"{host.backup_problem}. To recover without any backup, pass --ignore-backup"
            )


def _current_timeline(found: list[Source]) -> str:
    backups = [source.copy for source in found if isinstance(source.copy, Backup)]
    current = {
        source.copy.timeline
        for source in found
        if not any(_continues(backup, source.copy) for backup in backups)
    }
    if len(current) != 1:
        raise RecoveryRejected(
            "the hosts have several histories, and none of them continues all the others; select "
            f"one with --timeline:{_listed(found)}"
        )
    return current.pop()


def _continues(child: Backup, parent: Log | Backup) -> bool:
    is_other = child.timeline != parent.timeline
    return is_other and child.parent == parent.timeline and parent.revision <= child.parent_revision


def _copies_of(
    timeline: str, found: list[Source]
) -> tuple[dict[Source, Log], dict[Source, Backup]]:
    logs: dict[Source, Log] = {}
    backups: dict[Source, Backup] = {}
    for source in found:
        if source.copy.timeline != timeline:
            continue
        if isinstance(source.copy, Log):
            logs[source] = source.copy
        else:
            backups[source] = source.copy
    return logs, backups


def _not_contained(backups: Mapping[Source, Backup], log: Log) -> dict[Source, Backup]:
    """A power loss can undo a commit index, but a member backs up only what it has applied."""
    own = [backup.index for backup in backups.values() if backup.writer == format_id(log.member_id)]
    commit = min(max([log.commit, *own]), log.index)
    return {
        source: backup
        for source, backup in backups.items()
        if backup.index > commit or _has_later_revision(backup, log)
    }


def _is_ahead(backup: Backup, log: Log) -> bool:
    """Return whether the backup has every entry of the log that can have been committed."""
    return backup.index >= log.index or _has_later_revision(backup, log)


def _has_later_revision(backup: Backup, log: Log) -> bool:
    """A running member's revision lacks its unapplied entries."""
    return backup.revision > log.revision and not log.is_running


def _undecidable(log: Source, backup: Source) -> RecoveryRejected:
    return RecoveryRejected(
        f"each of these copies may have writes that the other lacks:{_listed([log, backup])}\n"
        f"{log.member} does not know whether its last entries were committed, as on a leader that "
        "was cut off. All of the backup's writes were committed. To restore the backup, stop "
        f"{log.member}, and run `etcdutl set-aside` on its host. To recover {log.member} instead, "
        "pass --ignore-backup."
    )


def _listed(found: list[Source]) -> str:
    return "".join(f"\n  {source}" for source in found)
