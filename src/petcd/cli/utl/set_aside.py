"""`etcdutl set-aside`, which empties a data directory without deleting anything."""

import os
from contextlib import closing

from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import STRING, Flag
from petcd.cli.utl.lock_wait import when_unlocked
from petcd.cli.utl.verify import DIRECTORY_FLAGS, directories_of, reported
from petcd.storage.datadir import DataDir
from petcd.storage.old_data import begin_setting_aside, finish_setting_aside


def run(session: Session) -> None:
    path, wal_dir = directories_of(session)
    with reported(path):
        has_wal = os.path.isdir(wal_dir) and any(n.endswith(".wal") for n in os.listdir(wal_dir))
        if not has_wal and not os.path.isdir(os.path.join(path, "member")):
            session.console.line(f"{path} has no member data")
            return
        with closing(when_unlocked(session, lambda: DataDir(path=path, wal_dir=wal_dir))) as data:
            finish_setting_aside(data)  # An earlier run may have been interrupted.
            begin_setting_aside(data)
            session.console.line(f"Moved the member's data to {finish_setting_aside(data)}")


SET_ASIDE = Command(
    "set-aside",
    run,
    """
Moves the database and the WAL of a stopped member to member.old-NUMBER in its data directory. The
member can then start with --join, or be restored. Nothing is deleted: member.old-NUMBER is itself a
complete data directory. Without flags, the command uses this host's installed member.""",
    (("% set-aside --data-dir default.etcd", "keep the old data, and make room for new data"),),
    (
        Flag("data-dir", STRING, "", "data directory of a stopped member", guard=None),
        *DIRECTORY_FLAGS[1:],
    ),
)
