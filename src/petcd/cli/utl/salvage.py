"""`etcdutl snapshot salvage`."""

from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.utl.lock_wait import when_unlocked
from petcd.cli.utl.snapshot import need_data_dir
from petcd.cli.utl.verify import DIRECTORY_FLAGS, reported
from petcd.server.offline.salvage import salvage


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


SALVAGE = Command(
    "salvage <filename> --data-dir <directory>",
    run_salvage,
    """
Saves the intact rows of a corrupt database to a new snapshot file, and lists what is lost. The
exit code is 1 if anything is lost. Use this only if no other member and no backup has the data.""",
    (("% snapshot salvage rest.db --data-dir default.etcd", "export the intact data"),),
    DIRECTORY_FLAGS,
)
