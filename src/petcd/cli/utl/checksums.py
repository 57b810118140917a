"""`etcdutl remove-checksums` and `etcdutl snapshot salvage`."""

import os
from contextlib import closing

from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.utl.lock_wait import when_unlocked
from petcd.cli.utl.snapshot import need_data_dir
from petcd.cli.utl.verify import DIRECTORY_FLAGS, reported
from petcd.server.start.salvage import salvage
from petcd.storage.datadir import DataDir, stopped_member
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.conversion import remove_checksums
from petcd.storage.snapshots.store import STAGED


def run_remove(session: Session) -> None:
    data_dir = need_data_dir(session)
    with reported(data_dir):
        when_unlocked(session, lambda: _remove_checksums(data_dir))
    session.console.line(f"{data_dir} now has format 1, which petcd 0.1.0 and later can open")


def _remove_checksums(data_dir: str) -> None:
    with stopped_member(data_dir) as directory:
        _check_convertible(directory)
        with closing(LmdbBackend(directory.db_path)) as backend:
            remove_checksums(directory, backend)


def _check_convertible(directory: DataDir) -> None:
    owner = os.stat(directory.db_path).st_uid
    if os.geteuid() == 0 and owner != 0:
        text = f"the member could not open files that root creates; run this as user {owner}"
        raise CommandError(ERROR, text)
    if os.path.exists(os.path.join(directory.snap_path, STAGED)):
        text = "the member stopped while installing a snapshot; start it, stop it, then retry"
        raise CommandError(ERROR, text)


def run_salvage(session: Session) -> None:
    data_dir, wal_dir = need_data_dir(session), session.flags.string("wal-dir")
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "snapshot salvage expects one argument")
    (path,) = session.args
    with reported(data_dir):
        losses = when_unlocked(session, lambda: salvage(data_dir, wal_dir, path))
    for loss in losses:
        session.console.line(f"lost: {loss}")
    session.console.line(f"Snapshot saved at {path}")
    if losses:
        raise CommandError(
            ERROR,
            "the snapshot lacks the data listed above; if a lost key's name is unknown or garbled, "
            "the key may have an earlier value in the snapshot",
        )


REMOVE = Command(
    "remove-checksums --data-dir <directory>",
    run_remove,
    """
Verifies a stopped member's database and converts its data directory to format 1, so that petcd
0.2.0 can open it. Starting this release on the directory adds the checksums again.""",
    (("% remove-checksums --data-dir default.etcd", "prepare a rollback to petcd 0.2.0"),),
    DIRECTORY_FLAGS[:1],
)
SALVAGE = Command(
    "salvage <filename> --data-dir <directory>",
    run_salvage,
    """
Saves the intact rows of a corrupt database to a new snapshot file, and lists what is lost. The
exit code is 1 if anything is lost. Use this only if no other member and no backup has the data.""",
    (("% snapshot salvage rest.db --data-dir default.etcd", "export the intact data"),),
    DIRECTORY_FLAGS,
)
