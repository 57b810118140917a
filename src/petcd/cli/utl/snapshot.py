"""`etcdutl snapshot save`, which reads the data directory of a stopped member."""

from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import STRING, Flag
from petcd.cli.utl.lock_wait import when_unlocked
from petcd.server.offline.snapshot import save_snapshot
from petcd.server.start.opening import DataUnusable
from petcd.storage.errors import StorageError
from petcd.storage.service_links import check_tree


def need_data_dir(session: Session) -> str:
    """Return the value of `--data-dir`. Raises CommandError if it is not set, or unsafe."""
    data_dir = session.flags.string("data-dir")
    if not data_dir:
        raise CommandError(ERROR, 'required flag(s) "data-dir" not set')
    try:
        check_tree(data_dir)
    except OSError as error:
        raise CommandError(ERROR, f"{error.filename}: {error.strerror}") from None
    return data_dir


def run_save(session: Session) -> None:
    """Save a snapshot of a stopped member.

    Without `--data-dir` there is nothing to save. The command then exits with an error instead of
    only printing a hint, so that a script does not mistake the run for a successful backup.
    """
    data_dir = session.flags.string("data-dir")
    if not data_dir:
        text = (
            "In order to download snapshot use: `etcdctl snapshot save ...`; to save a "
            "snapshot of a stopped member, pass --data-dir"
        )
        raise CommandError(BAD_ARGUMENTS, text)
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "snapshot save expects one argument")
    (path,) = session.args
    wal_dir = session.flags.string("wal-dir")
    try:
        when_unlocked(session, lambda: save_snapshot(data_dir, wal_dir, path))
    except (DataUnusable, StorageError) as error:
        raise CommandError(ERROR, str(error)) from None
    except OSError as error:
        raise CommandError(ERROR, f"{error.filename or path}: {error.strerror}") from None
    session.console.line(f"Snapshot saved at {path}")


SAVE = Command(
    "save <filename> --data-dir <directory>",
    run_save,
    """
Saves the database of a stopped member to a snapshot file that both petcd and etcd can restore.
For a running member, use `etcdctl snapshot save`.""",
    (
        (
            "% snapshot save backup.db --data-dir default.etcd",
            "save a snapshot, for example to roll back to etcd",
        ),
    ),
    (
        Flag("data-dir", STRING, "", "data directory of a stopped member (required)", guard=None),
        Flag(
            "wal-dir", STRING, "", "WAL directory of the member, if outside --data-dir", guard=None
        ),
    ),
)
