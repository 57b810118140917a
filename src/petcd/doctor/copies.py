"""Compares the copies of a cluster's data: the members' disks and the backups.

A quorum does not prove that a cluster has the right data, because members with empty disks can
bootstrap a new cluster. Of two histories, the one with the higher revision counts as the better
one: a new cluster starts at revision 1, and a recovery raises the revision above its source's.
That is certain only if the other history is empty. Otherwise the operator must choose.
"""

from typing import NamedTuple

from petcd.base.data_faults import Fault
from petcd.core.cluster.lineage import Lineage
from petcd.doctor.survey import Survey, Surveyed
from petcd.wire.doctor import BackupHistory

EMPTY_REVISION = 1


class Backup(NamedTuple):
    """A history in the backup directory of `holder`."""

    holder: Surveyed
    history: BackupHistory


class Copies:
    """What a survey shows about the copies.

    Attributes:
        holders: The members that have loaded data.
        revision: The highest revision of those members.
        backups: The histories in all backup directories.
        best: The member with the most recent log of the better history, if any has loaded data.
        rivals: The members that have loaded another history than `best`.
        unread: The members that have another history than `best`, but could not load it.
    """

    def __init__(self, survey: Survey) -> None:
        self._survey = survey
        self.holders = [each for each in survey.members if has_data(each)]
        self.best: Surveyed | None = None
        self.revision = 0
        self.rivals: list[Surveyed] = []
        self.unread: list[Surveyed] = []
        if self.holders:
            highest = max(self.holders, key=lambda each: (each.state.revision, each.has_leader))
            better = [each for each in self.holders if _share_history(each, highest)]
            self.best = max(better, key=_log_position, default=None)
            self.revision = highest.state.revision
            self.rivals = [each for each in self.holders if each not in better]
            self.unread = [each for each in survey.members if self._is_unread(each)]
        self.backups = _backups_in(survey)

    def _is_unread(self, member: Surveyed) -> bool:
        fault = self._survey.fault(member)
        # A member that has never run in this cluster got its data elsewhere.
        is_new = self._survey.has_quorum and not self._survey.has_started(member)
        is_corrupt = fault == Fault.CORRUPT and not member.state.set_aside_for
        return fault == Fault.OTHER_HISTORY or (is_corrupt and is_new)

    def _is_separate(self, member: Surveyed) -> bool:
        """Whether unread data is a separate cluster's, and the backup has the serving history.

        Data that contradicts its own leader is different: the majority may have lost those writes.
        """
        is_backed_up = any(has_writes(m) and self.own_backup(m) for m in self.holders)
        case = self._survey.exit_notice(member).exit_case
        return is_backed_up and not self.rivals and case == Fault.SEPARATE_DATA

    def own_backup(self, member: Surveyed) -> Backup | None:
        """Return the history in a member's backup directory that has the member's timeline."""
        own = (one for one in self.backups if one.holder is member and _is_of(one, member))
        return max(own, key=lambda one: one.history.revision, default=None)

    @property
    def foreign_backup(self) -> Backup | None:
        """The backup of a better history than any member has loaded, if there is one."""
        found = [
            one
            for one in self.backups
            if one.history.revision > max(self.revision, EMPTY_REVISION)
            if self.best is None or not _is_of(one, self.best)
        ]
        return max(found, key=lambda one: one.history.revision, default=None)

    @property
    def newer_backup(self) -> Backup | None:
        """The backup with writes that no member has. Valid only while no leader adds writes."""
        if self.foreign_backup or self.best is None:
            return self.foreign_backup
        own = [backup for backup in self.backups if _is_of(backup, self.best)]
        ahead = [backup for backup in own if backup.history.index > self.best.state.last_index]
        return max(ahead, key=lambda backup: backup.history.index, default=None)

    @property
    def empty(self) -> list[Surveyed]:
        """The members of a cluster without writes, if another copy has or may have writes."""
        has_other = self.revision > EMPTY_REVISION or self.unread or self.foreign_backup
        return [m for m in self.holders if has_other and not has_writes(m)]

    @property
    def is_best_served(self) -> bool:
        """Whether a quorum serves the better history, and no other history has writes."""
        return self.is_best_led and not self.unread and set(self.rivals) <= set(self.empty)

    @property
    def is_best_led(self) -> bool:
        """Whether the history with the highest known revision has a quorum, and is not in doubt."""
        if not self._survey.has_quorum or len(self._survey.clusters) > 1:
            return False
        if self.foreign_backup or not all(map(self._is_separate, self.unread)):
            return False  # Another copy has, or may have, a better history.
        return any(each.has_leader for each in self.holders if each not in self.rivals)

    def has_lost_data(self, member: Surveyed) -> bool:
        """Whether a waiting member has no data, although it is not new."""
        if has_data(member) or not member.is_waiting or member.state.phase == "loading":
            return False
        if not member.settings:  # The member has not described its data.
            return False
        if self._survey.has_quorum and (member.disks.set_aside or member.state.has_leader):
            return False  # The member is rejoining.
        if self._survey.is_listed and self.holders:
            return self._survey.has_started(member)
        return bool(self.holders or self.foreign_backup)


def _backups_in(survey: Survey) -> list[Backup]:
    backups = []
    for member, facts in survey.responding:
        if facts.backup_directory:
            backups += [Backup(member, history) for history in facts.backup_directory.histories]
    return backups


def has_data(member: Surveyed) -> bool:
    """Whether a member has loaded the data of a cluster that has run."""
    return bool(member.state.timeline_id) or has_writes(member)


def has_writes(member: Surveyed) -> bool:
    """Whether clients have written to a member's data. Only v3 and v2 keys raise the revision."""
    return member.state.revision > EMPTY_REVISION or member.state.has_users_or_leases


def _log_position(member: Surveyed) -> tuple[int, int]:
    """Order logs as a Raft election does."""
    return member.state.last_term, member.state.last_index


def _share_history(one: Surveyed, other: Surveyed) -> bool:
    a, b = one.state, other.state
    is_conflict = Lineage.parse(a.timeline_claim).conflicts_with(Lineage.parse(b.timeline_claim))
    return a.cluster_id == b.cluster_id and not is_conflict


def _is_of(backup: Backup, member: Surveyed) -> bool:
    history, state = backup.history, member.state
    return history.timeline_id == state.timeline_id or history.cluster_id == state.cluster_id
