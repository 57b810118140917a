"""Compares a survivor with its cluster's continuous backup, which may have later writes."""

import os

from petcd.core.cluster import format_id
from petcd.server.config.backup_flags import BackupConfig
from petcd.storage.backup.ancestry import choose_lineage
from petcd.storage.backup.candidates import describe, explain
from petcd.storage.backup.encryption import Keys, load_keys
from petcd.storage.backup.errors import Ambiguous, BackupError, Candidate
from petcd.storage.backup.names import WATCH_WRITER
from petcd.storage.backup.timeline_names import member_stem, watch_stem
from petcd.tools.recover.checks import RecoveryRejected
from petcd.tools.recover.survivor import Survivor

_OVERRIDE = "To recover from this member regardless of the backup, pass --ignore-backup."


def check_backup(survivor: Survivor, config: BackupConfig, timeline: str) -> None:
    """Raise RecoveryRejected unless the survivor has everything that the backup has."""
    directory = os.path.abspath(config.directory)
    try:
        keys = load_keys(config.key_file) if config.key_file else None
        try:
            _compare(survivor, directory, keys, timeline)
        except Ambiguous as error:
            raise RecoveryRejected(
                f"{explain(error, directory, keys, None)}\n{_OVERRIDE}"
            ) from None
    except (BackupError, OSError) as error:
        text = f"cannot compare this member with its backup: {error}\n{_OVERRIDE}"
        raise RecoveryRejected(text) from None


def _compare(survivor: Survivor, directory: str, keys: Keys | None, timeline: str) -> None:
    head, member = choose_lineage(directory, keys, timeline)[0], survivor.member
    revision = member.store.revision
    stems = member_stem(member.timeline_id), watch_stem(member.membership.cluster_id)
    # Users and leases change without a revision. Only members record Raft indexes.
    files = head.files + head.unreadable
    index = max((one.end.index for one in files if one.writer != WATCH_WRITER), default=0)
    # A power loss can undo a commit index, but a member backs up only what it has applied.
    own = [one.end.index for one in files if one.writer == format_id(survivor.local.id)]
    commit = max([member.applied_index - survivor.uncommitted, *own])
    if not head.name.startswith(stems):
        why = "is of another or a later cluster than this member"
    elif head.last_revision > revision or index > member.applied_index:
        why = f"is more recent than this member, which has revision {revision}"
    elif index > commit:  # The entries may be a deposed leader's, which others have replaced.
        why = (
            "may be more recent than this member, whose last entries may never have been committed"
        )
    else:
        return
    latest = describe(Candidate(head.label), directory, keys, None)
    raise RecoveryRejected(
        f"the backup {why}. Nothing was changed. To use the backup, run\n"
        f"  petcd backup restore {directory} {latest}\n"
        f"{_OVERRIDE}"
    )
