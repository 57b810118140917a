"""`etcdutl hashkv`."""

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.output.printers import load_printer
from petcd.cli.ctl.session import Session
from petcd.cli.ctl.snapshot import ALLOW_MISSING_WRITES
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import INT, STRING, Flag
from petcd.cli.utl.verify import reported
from petcd.core.mvcc.errors import Compacted, FutureRevision
from petcd.server.offline.checks import hash_file
from petcd.storage.bbolt.page import BoltCorrupt


def run(session: Session) -> None:
    if len(session.args) != 1:
        raise CommandError(ERROR, f"accepts 1 arg(s), received {len(session.args)}")
    printer = load_printer(session.flags.string("write-out"), session.console, False)
    path, flags = session.args[0], session.flags
    with reported(path):
        try:
            found = hash_file(
                path,
                flags.integer("rev"),
                flags.string("wal-dir"),
                allows_loss=flags.boolean(ALLOW_MISSING_WRITES.name),
            )
        except Compacted:
            raise CommandError(ERROR, "mvcc: required revision has been compacted") from None
        except FutureRevision:
            raise CommandError(ERROR, "mvcc: required revision is a future revision") from None
        except BoltCorrupt as error:
            raise CommandError(ERROR, error.why) from None
        except OSError as error:
            text = f"{error.filename or path}: {(error.strerror or str(error)).lower()}"
            raise CommandError(ERROR, text) from None
    printer.snapshot_hash(found.hash, found.revision, found.compact_revision)


HASHKV = Command(
    "hashkv <filename>",
    run,
    """
Prints a hash of the keys and their history in a snapshot file or a stopped member's database,
the revision that was hashed, and the compaction revision. `etcdctl endpoint hashkv` prints the
same hash for a member with the same history.""",
    (
        ("% hashkv backup.db", "hash a snapshot up to its latest revision"),
        ("% hashkv default.etcd/member/snap/db --rev 42", "hash a stopped member's database"),
    ),
    (
        Flag(
            "rev",
            INT,
            0,
            "last revision to include in the hash; 0 means the latest revision",
            guard=None,
        ),
        Flag(
            "wal-dir",
            STRING,
            "",
            "WAL directory of a database file (default: its member's)",
            guard=None,
        ),
        ALLOW_MISSING_WRITES,
    ),
)
