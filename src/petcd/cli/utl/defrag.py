"""`etcdutl defrag`."""

import os
import time
from contextlib import closing

from petcd.base.go_text.units import format_size
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import STRING, Flag
from petcd.cli.utl.lock_wait import when_unlocked
from petcd.cli.utl.snapshot import need_data_dir
from petcd.storage.anchors import real_paths
from petcd.storage.datadir import DataDir, stopped_member
from petcd.storage.errors import NoMemberData, StorageError
from petcd.storage.lmdb.backend import LmdbBackend

CALLER = "utl/defrag.py"
FLAGS = (Flag("data-dir", STRING, "", "data directory of a stopped member (required)", guard=None),)


def run(session: Session) -> None:
    data_dir = need_data_dir(session)

    def defragment() -> None:
        with stopped_member(data_dir) as directory:
            _defragment_and_log(session, directory)

    try:
        when_unlocked(session, defragment)
    except NoMemberData:
        raise CommandError(ERROR, f"no member data found in {data_dir}") from None
    except StorageError as error:
        text = f"Failed to defragment etcd data[{data_dir}] ({error})"
        raise CommandError(ERROR, text) from None


def _defragment_and_log(session: Session, directory: DataDir) -> None:
    """Defragment the database, logging the same messages as etcd."""
    path = directory.db_path
    log, before, started_s = session.log(), os.path.getsize(path), time.monotonic()
    sizes: dict[str, str | int] = {"path": real_paths(path), "current-db-size-bytes": before}
    log("info", CALLER, "defragmenting", {**sizes, "current-db-size": format_size(before)})
    with closing(LmdbBackend(path)) as backend:
        backend.defragment()
    after = os.path.getsize(path)
    sizes = {
        "path": real_paths(path),
        "current-db-size-bytes-diff": after - before,
        "current-db-size-bytes": after,
        "current-db-size": format_size(after),
        "took": f"{time.monotonic() - started_s:.3f}s",
    }
    log("info", CALLER, "finished defragmenting directory", sizes)


DEFRAG = Command(
    "defrag --data-dir <directory>",
    run,
    """
Rewrites the database of a stopped member to return unused space to the file system. For a
running member, use `etcdctl defrag`.""",
    (("% defrag --data-dir default.etcd", "defragment a data directory that no process is using"),),
    FLAGS,
)
