"""The copies of a cluster's data that one host has, as `petcd install --copies` reports them."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class Log:
    """A member's own data.

    Attributes:
        timeline: The name under which the member's backup has this history.
        voters: The IDs of the voters in the member's own member list.
        term: The term of the last entry.
        index: The index of the last entry.
        commit: The index of the last entry that the member knows to be committed.
        revision: The revision after the last entry, or for a running member the applied revision.
        can_vote: The WAL is intact.
        can_donate: The database is intact too, so that another member can repair itself from it.
    """

    timeline: str
    cluster_id: int
    member_id: int
    voters: tuple[int, ...]
    term: int
    index: int
    commit: int
    revision: int
    is_running: bool
    can_vote: bool = True
    can_donate: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Backup:
    """The latest state of one timeline in a backup directory.

    Attributes:
        directory: Empty for the member's own backup directory.
        timeline: The value for `--timeline`.
        writer: The ID of the member that has written the latest state, as in a file's name.
        is_restorable: No file that the latest state needs is missing.
        parent: The timeline from which this one was restored or recovered, or "".
        parent_revision: The parent's last revision at that time.
    """

    directory: str = ""
    timeline: str
    index: int
    revision: int
    time_ms: int
    writer: str = ""
    is_restorable: bool = True
    parent: str = ""
    parent_revision: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Copies:
    """All copies on one host. A problem says why a copy that exists, or may exist, is unknown.

    Attributes:
        is_half_recovered: `petcd recover` was interrupted while it replaced the member's data.
    """

    log: Log | None = None
    log_problem: str = ""
    backups: tuple[Backup, ...] = ()
    backup_problem: str = ""
    is_half_recovered: bool = False

    @classmethod
    def parse(cls, values: Mapping[str, Any]) -> Copies:
        """Convert the JSON form. Raises KeyError and TypeError."""
        log = values["log"]
        return cls(
            log=log and Log(**{**log, "voters": tuple(log["voters"])}),
            log_problem=values["log_problem"],
            backups=tuple(Backup(**backup) for backup in values["backups"]),
            backup_problem=values["backup_problem"],
            is_half_recovered=values["is_half_recovered"],
        )
