"""`backup`: copies a data directory, for use with `etcd --force-new-cluster`."""

import os
import subprocess
import sys
import time

from petcd.base.go_text.quoting import quote
from petcd.cli.ctl.console import Console
from petcd.cli.ctl2.exits import CommandFailed
from petcd.cli.ctl2.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, Flag, FlagSet
from petcd.server.offline.backup import BackupFailed, BackupPaths, back_up
from petcd.server.start.opening import DataUnusable
from petcd.storage.errors import PidConflict, StorageError

CHILD = "PETCD_BACKUP_CHILD"
"""If this process has the same PID as the running member, the backup is retried in a child process.

This constant names an environment variable that is set for the child, so that the child does not
start another retry.
"""


def run(session: Session) -> None:
    problem = make_backup(session.flags, session.console)
    if problem:
        raise CommandFailed(f"Error:  {problem}")


def make_backup(flags: FlagSet, console: Console) -> str:
    """Create the backup and log its progress. Return an error message, or "" on success."""
    data_dir, backup_dir = flags.string("data-dir"), flags.string("backup-dir")
    missing = [name for name in ("backup-dir", "data-dir") if not flags.string(name)]
    if missing:
        return f"required flag(s) {', '.join([quote(name) for name in missing])} not set"
    places = BackupPaths(
        data_dir, flags.string("wal-dir"), backup_dir, flags.string("backup-wal-dir")
    )

    def log_info(text: str) -> None:
        now = time.time()
        date = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(now))
        console.error_line(f"{date}.{int(now % 1 * 1e6):06d} I | {text}")

    try:
        back_up(places, _new_id(), _new_id(), log_info)
    except PidConflict as error:
        # LMDB identifies readers by PID, and this process has the same PID as the running member.
        # That happens when each is the first process in its own container. Retry in a child
        # process, which has a different PID.
        if os.environ.get(CHILD):
            return str(error)
        console.flush()
        child = subprocess.run(sys.orig_argv, env={**os.environ, CHILD: "1"}, check=False)
        sys.exit(child.returncode)
    except (BackupFailed, DataUnusable, StorageError) as error:
        return str(error)
    except OSError as error:
        return f"{error.filename}: {error.strerror}" if error.filename else str(error)
    return ""


def _new_id() -> int:
    """Return a non-zero member or cluster ID.

    The ID is 64 random bits, because copies of one directory share everything else.
    """
    return int.from_bytes(os.urandom(8)) or 1


DESCRIPTION = """
Copies a data directory for use as a new cluster. The member can keep running during the backup.
The backup contains all v2 and v3 keys, and has new cluster and member IDs."""
DIRECTORY_FLAGS = (
    Flag("data-dir", STRING, "", "data directory to back up", guard=None),
    Flag("wal-dir", STRING, "", "WAL directory to back up, if outside --data-dir", guard=None),
    Flag("backup-dir", STRING, "", "data directory to create for the backup", guard=None),
    Flag(
        "backup-wal-dir", STRING, "", "WAL directory to create, if outside --backup-dir", guard=None
    ),
)
WITH_V3 = "no effect; the backup always includes v3 keys"

BACKUP = Command(
    "--data-dir=... --backup-dir=...",
    run,
    DESCRIPTION
    + """

$ etcdctl backup --data-dir /var/lib/etcd --backup-dir /root/etcd_backup
$ etcd --data-dir /root/etcd_backup --force-new-cluster""",
    flags=(*DIRECTORY_FLAGS, Flag("with-v3", BOOL, False, WITH_V3, guard=None)),
)
