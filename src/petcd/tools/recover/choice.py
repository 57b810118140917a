"""Chooses the copy from which a cluster is recovered, among the copies on all hosts. No I/O.

A wrong choice loses acknowledged writes, so nothing is estimated, and no clock takes part:

1. A copy that cannot be read may be the newest, and prevents any choice.
2. Of several timelines, the current one is known only if it descends from all the others, and if
   those have not changed since. Otherwise the operator must name the timeline.
3. Within the timeline, logs are ordered as in a Raft election. A backup wins only if it is ahead
   of the best log, which is the rule of `petcd recover`.

The functions raise RecoveryRejected. Their mappings are by the name of the host's member.
"""

from collections.abc import Mapping
from typing import NamedTuple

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
    logs = {name: host.log for name, host in hosts.items() if host.log}
    for own in logs.values():
        voters = [
            name
            for name, log in logs.items()
            if (log.cluster_id, log.timeline) == (own.cluster_id, own.timeline)
            if log.member_id in own.voters
        ]
        if len(voters) > len(own.voters) // 2:
            return voters
    return []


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
    newer = [
        source for source in backups if not best_log or _is_ahead(backups[source], logs[best_log])
    ]
    if best_log and not newer:
        return best_log
    return _best_backup({source: backups[source] for source in newer}, hosts)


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


def _is_ahead(backup: Backup, log: Log) -> bool:
    """Users and leases change without a revision, and a running member has unapplied entries."""
    return backup.index > log.index or (backup.revision > log.revision and not log.is_running)


def _listed(found: list[Source]) -> str:
    return "".join(f"\n  {source}" for source in found)
