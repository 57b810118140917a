"""The flags for continuous backup, and their typed values.

The `flag_table` module includes these flags and explains the fields of each declaration.
"""

from collections.abc import Callable
from typing import Any

from petcd.base.frozen import Frozen
from petcd.base.guards import STRICT, STRICT_SECRET
from petcd.server.config.flag import Flag, Kind, petcd_only
from petcd.server.config.flag_values import AUTO
from petcd.storage.backup.hook import parse_command
from petcd.storage.backup.remote_copy import check_destination
from petcd.storage.backup.space import (
    AUTO_RETENTION_COUNT,
    AUTO_RETENTION_S,
    LIMIT_BYTES_MIN,
    Guarantee,
)

_INTERVAL_S_MIN = 1.0

BACKUP = petcd_only(
    Flag(
        "backup-dir",
        Kind.TEXT,
        "",
        "Directory for continuous backup: periodic snapshots, and every change in between.",
        guard=None,
    ),
    Flag(
        "backup-snapshot-interval",
        Kind.PERIOD,
        "12h",
        "Time between two full snapshots in the backup directory.",
        guard=None,
    ),
    Flag(
        "backup-retention",
        Kind.PERIOD,
        AUTO,
        "How far back the backup stays restorable, such as 7d. Older backup files are deleted. "
        "'auto' keeps 72 hours, or less at --backup-max-bytes. With a period, that limit pauses "
        "the backup.",
        guard=None,
    ),
    Flag(
        "backup-retention-count",
        Kind.UINT,
        AUTO,
        "Minimum number of backup snapshots to retain with all later changes, regardless of age. "
        "'auto' keeps 2, or 1 at --backup-max-bytes.",
        guard=None,
    ),
    Flag(
        "backup-max-bytes",
        Kind.UINT,
        AUTO,
        "Size limit of the backup. 'auto' is 80% of the disk space that other programs leave, or "
        "40% on the data disk.",
        guard=None,
    ),
    Flag(
        "backup-remote",
        Kind.TEXT,
        "",
        "rclone destination that receives a copy of the backup, such as s3:bucket/etcd. The member "
        "never deletes files there.",
        guard=STRICT_SECRET,
    ),
    Flag(
        "backup-hook",
        Kind.TEXT,
        "",
        "Command to run for each finished backup file, without a shell. The file's path is "
        "appended as the last argument.",
        guard=None,
    ),
    Flag(
        "backup-hook-timeout",
        Kind.DURATION,
        "5m",
        "Time after which the --backup-hook command is killed and retried.",
        guard=None,
    ),
    Flag(
        "backup-key-file",
        Kind.TEXT,
        "",
        "Encrypt backup files with the key in this file. Create it with 'petcd backup keygen'.",
        guard=STRICT,
    ),
    Flag(
        "backup-verify-interval",
        Kind.PERIOD,
        "0s",
        "Time between two test restores of the backup. 0 disables periodic verification.",
        guard=None,
    ),
    Flag(
        "backup-verify-dir",
        Kind.TEXT,
        "",
        "Scratch directory for periodic backup verification. The default is the system's "
        "temporary directory.",
        guard=None,
    ),
)


class BackupConfig(Frozen):
    """The continuous backup settings.

    `hook` is a command with its arguments, or empty. A `limit_bytes` of 0 stands for `auto`.
    """

    directory: str
    snapshot_interval_s: float
    retention_s: float
    retention_count: int
    guarantee: Guarantee
    limit_bytes: int
    remote: str
    hook: tuple[str, ...]
    hook_timeout_s: float
    key_file: str
    verify_interval_s: float
    verify_directory: str


def backup_config(value: Callable[[str], Any], given: set[str]) -> BackupConfig | None:
    """Return the backup settings, or None without --backup-dir.

    `value` returns a flag's parsed value, and `given` names the flags that were set. Raises
    ValueError with a message for the user.
    """
    if not value("backup-dir"):
        for flag in BACKUP:
            is_set = flag.name in given and value(flag.name) and value(flag.name) != AUTO
            if is_set and "backup-dir" not in given:
                raise ValueError(f"--{flag.name} requires --backup-dir")
        return None
    _check_minimums(value)
    period_s, count = value("backup-retention"), value("backup-retention-count")
    try:
        hook = parse_command(value("backup-hook"))
    except ValueError as error:
        raise ValueError(f"--backup-hook: {error}") from None
    if remote := value("backup-remote"):
        check_destination(remote, value("backup-dir"))
    return BackupConfig(
        directory=value("backup-dir"),
        snapshot_interval_s=value("backup-snapshot-interval"),
        retention_s=AUTO_RETENTION_S if period_s == AUTO else period_s,
        retention_count=AUTO_RETENTION_COUNT if count == AUTO else count,
        guarantee=Guarantee(period_s != AUTO, 1 if count == AUTO else count),
        limit_bytes=0 if value("backup-max-bytes") == AUTO else value("backup-max-bytes"),
        remote=remote,
        hook=hook,
        hook_timeout_s=value("backup-hook-timeout"),
        key_file=value("backup-key-file"),
        verify_interval_s=value("backup-verify-interval"),
        verify_directory=value("backup-verify-dir"),
    )


def _check_minimums(value: Callable[[str], Any]) -> None:
    for name in ("snapshot-interval", "retention", "hook-timeout", "verify-interval"):
        time_s = value(f"backup-{name}")
        if time_s != AUTO and time_s < _INTERVAL_S_MIN and (time_s or name != "verify-interval"):
            raise ValueError(f"--backup-{name} must be at least 1s")
    for name, least in (("retention-count", 1), ("max-bytes", LIMIT_BYTES_MIN)):
        if (number := value(f"backup-{name}")) != AUTO and number < least:
            raise ValueError(f"--backup-{name} must be at least {least}, or auto")
