"""`petcd backup verify`: checks a backup's files, and restores the backup to compare hashes."""

import errno
from contextlib import closing

from petcd.base.data_faults import os_errors_of
from petcd.cli.backup.arguments import (
    KEY_FILE,
    SCRATCH_DIR,
    directory_or_installed,
    explained_choices,
    keys_of,
    reported_errors,
    scratch_of,
)
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.output.bar import BYTES, Bar
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import STRING, Flag
from petcd.storage.backup.ancestry import choose_lineage
from petcd.storage.backup.errors import NO_VERDICT_EXIT_CODE, BackupError, ScratchUnwritable
from petcd.storage.backup.verification import Check, verify

_SHORTAGES = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.ENOMEM)


def run(session: Session) -> None:
    directory, console = directory_or_installed(session), session.console
    timeline = session.flags.string("timeline")
    with reported_errors(), closing(Bar(unit=BYTES)) as progress:
        try:
            report = verify(
                directory, keys_of(session), scratch_of(session), timeline, progress.show
            )
        except (BackupError, OSError) as error:
            # The command writes only to the scratch directory, so these are no fault of the backup.
            is_short = any(each.errno in _SHORTAGES for each in os_errors_of(error))
            if is_short or isinstance(error, ScratchUnwritable):
                raise CommandError(NO_VERDICT_EXIT_CODE, str(error)) from None
            raise
    for check in report.checks:
        console.line(_describe(check))
    for warning in report.warnings:
        console.error_line(f"Warning: {warning}")
    if report.problems:
        advice = "Copy these files from another copy of the backup, or restore an earlier point."
        lines = ["the backup failed verification:", *report.problems]
        raise CommandError(ERROR, "\n  ".join(lines) + f"\n{advice}")
    with reported_errors(), explained_choices(session):
        choose_lineage(directory, keys_of(session), timeline)
    console.line(f"Backup verified: all {report.files} files are intact, and none is missing.")


def _describe(check: Check) -> str:
    source = f"a snapshot and {check.segments} segment{'' if check.segments == 1 else 's'}"
    result = "no hash was recorded" if check.hash is None else f"HashKV {check.hash} matches"
    return f"Timeline {check.timeline}: restored revision {check.revision} from {source}; {result}"


VERIFY = Command(
    "verify [directory]",
    run,
    """
Checks the checksums of all files, and that no file is missing. Then restores each restorable range
into a temporary directory, and compares its HashKV with the hash recorded at backup time. The
temporary directory needs space for one database.

Exits with code 1 and names the files if any are corrupt or missing. Also exits with code 1 if a
restore could not choose between several histories. Exits with code 6 if the verification lacks
space or memory.""",
    (
        ("% backup verify /var/backups/etcd", "verify a backup"),
        ("% backup verify /var/backups/etcd --key-file backup.key", "verify an encrypted backup"),
    ),
    (KEY_FILE, SCRATCH_DIR, Flag("timeline", STRING, "", "verify only this timeline", guard=None)),
)
