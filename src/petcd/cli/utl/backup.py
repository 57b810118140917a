"""`etcdutl backup`, which shares its implementation with the v2 `etcdctl backup`."""

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.ctl2.backup import DESCRIPTION, DIRECTORY_FLAGS, WITH_V3, make_backup
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, Flag


def run(session: Session) -> None:
    problem = make_backup(session.flags, session.console)
    if problem:
        raise CommandError(ERROR, problem)


BACKUP = Command(
    "backup --data-dir <directory> --backup-dir <directory>",
    run,
    DESCRIPTION,
    (
        (
            "% backup --data-dir default.etcd --backup-dir backup.etcd",
            "create a backup to start with `etcd --force-new-cluster`",
        ),
    ),
    (*DIRECTORY_FLAGS, Flag("with-v3", BOOL, True, WITH_V3, guard=None)),
)
