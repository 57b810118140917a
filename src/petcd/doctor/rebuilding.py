"""Decides from which copy a cluster is rebuilt. `recovery` turns the decision into steps. No I/O.

A rebuild sets all other copies aside, so a wrong choice loses acknowledged writes. The first row
that applies decides:

| Situation | Source |
| --- | --- |
| A copy is unknown, or the histories cannot be compared | none |
| A member could not load its other history | that member |
| No member has loaded data, and one has a corrupt database | that member |
| A backup is ahead, but a corrupt member's log may be further ahead | none |
| The survivors can regain a quorum, and no backup has a better history | none |
| A backup is ahead of all members | that backup |
| A member has loaded data | the member with the most recent log |
"""

from collections.abc import Sequence
from typing import NamedTuple

from petcd.base.data_faults import Fault
from petcd.doctor.copies import EMPTY_REVISION, Backup, Copies, has_writes
from petcd.doctor.survey import Survey, Surveyed


class Rebuild(NamedTuple):
    """The source of a new cluster.

    Attributes:
        first: The first member of the new cluster.
        backup: The backup that `first` restores, or None if it recovers its own data.
        witnesses: The members that keep running, so that `petcd recover` compares their logs again.
    """

    first: Surveyed
    backup: Backup | None = None
    witnesses: Sequence[Surveyed] = ()


def choose_rebuild(survey: Survey, copies: Copies) -> Rebuild | None:
    """Return the most recent copy, or None if a rebuild is unsafe or unnecessary."""
    if not _are_all_copies_known(survey, copies) or not _are_histories_comparable(copies):
        return None
    corrupt = [each for each in survey.members if each.fault == Fault.CORRUPT]
    # In the next two cases, the log is unknown. `petcd recover` reads it, and compares the backup.
    if copies.unread:
        return _from_member(copies.unread[0], corrupt)
    if corrupt and copies.best is None:
        return _from_member(corrupt[0], corrupt)
    return _choose_among_loaded(survey, copies, corrupt)


def _choose_among_loaded(survey: Survey, copies: Copies, corrupt: list[Surveyed]) -> Rebuild | None:
    survivors = [each for each in copies.holders if each not in copies.rivals]
    backup = copies.newer_backup
    if backup and corrupt:
        return None
    if _can_regain_quorum(survey, survivors, corrupt) and not copies.foreign_backup:
        return None
    if backup:
        return Rebuild(backup.holder, backup)
    if copies.best:
        return _from_member(copies.best, survivors + corrupt)
    return None


def _from_member(first: Surveyed, with_logs: list[Surveyed]) -> Rebuild:
    others = [each for each in with_logs if each is not first]
    witnesses = [each for each in others if each.runs_raft or not each.state.member_id]
    return Rebuild(first, witnesses=witnesses)


def _can_regain_quorum(survey: Survey, survivors: list[Surveyed], corrupt: list[Surveyed]) -> bool:
    """A corrupt member votes again once it has copied the database of an intact voter."""
    intact = [each for each in survivors if each.runs_raft and not each.is_learner]
    return bool(intact) and len(intact) + len(corrupt) >= survey.quorum


def _are_all_copies_known(survey: Survey, copies: Copies) -> bool:
    if len(survey.clusters) > 1 or (copies.holders and not survey.is_listed):
        return False  # The survey may lack members.
    if _count_silent(survey) >= survey.quorum:
        return False  # They may be serving behind a partition.
    if any(survey.fault(each) == Fault.DISK_FULL for each in survey.members):
        return False  # That member's data is intact, and may be the most recent.
    return all(survey.is_down(each) or _has_described_data(each) for each in survey.members)


def _count_silent(survey: Survey) -> int:
    return sum(each.facts is None and not survey.is_stopped(each) for each in survey.members)


def _has_described_data(member: Surveyed) -> bool:
    """etcd reports neither its settings nor its data. A reason without a fault could be any."""
    state = member.state
    is_unexplained = state.reason and not (state.fault or state.runs_raft)
    return bool(state.settings) and state.phase != "loading" and not is_unexplained


def _are_histories_comparable(copies: Copies) -> bool:
    if copies.rivals and copies.revision <= EMPTY_REVISION and not copies.foreign_backup:
        return False  # No history has a higher revision than the others.
    # An unread history is certainly the better one only if the loaded histories are empty.
    return not (copies.unread and any(map(has_writes, copies.holders)))
