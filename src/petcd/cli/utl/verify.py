"""`etcdutl verify` and `check v2store`, which inspect the files of a stopped member."""

import os
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, Flag
from petcd.cli.installed_member import (
    MEMBER_VARIABLES,
    become_owner,
    check_data_volumes,
    find_member,
)
from petcd.cli.utl.lock_wait import when_unlocked
from petcd.cli.utl.snapshot import need_data_dir
from petcd.core.lease.errors import LeaseRecordCorrupt
from petcd.server.offline.checks import find_v2_content, verify
from petcd.server.start.opening import DataUnusable
from petcd.storage.anchors import real_paths
from petcd.storage.datadir import has_etcd_database
from petcd.storage.errors import (
    BackendCorrupt,
    CommitsOutOfOrder,
    NoMemberData,
    StorageError,
    WalCorrupt,
)
from petcd.wire.codec import DecodeError

UNREADABLE = (DecodeError, IndexError, LeaseRecordCorrupt, struct.error)
"""The exceptions that decoding a corrupt record can raise when the database page that holds the
record is itself intact."""
DIRECTORY_FLAGS = (
    Flag("data-dir", STRING, "", "data directory of a stopped member (required)", guard=None),
    Flag("wal-dir", STRING, "", "WAL directory of the member, if outside --data-dir", guard=None),
)


def directories_of(session: Session) -> tuple[str, str]:
    """Return the data and WAL directories of the flags, or else of this host's installed member."""
    # An argument or a variable may name another member, whose data the user means.
    names_member = session.args or session.flags.given & {"data-dir", "wal-dir"}
    if not names_member and not MEMBER_VARIABLES & set(session.env) and (member := find_member()):
        check_data_volumes(member)
        become_owner(member)
        return member.data_dir, member.wal_dir
    return need_data_dir(session), session.flags.string("wal-dir")


def _inspect[T](work: Callable[[str, str], T], session: Session) -> T:
    """Call `work` with the data directory and the WAL directory. Raises CommandError."""
    data_dir = need_data_dir(session)
    with reported(data_dir):
        return when_unlocked(session, lambda: work(data_dir, session.flags.string("wal-dir")))


@contextmanager
def reported(path: str) -> Iterator[None]:
    """Convert storage, decoding and OS errors about the files at `path` to CommandError."""
    try:
        yield
    except (DataUnusable, StorageError) as error:
        raise CommandError(ERROR, real_paths(str(error))) from None
    except UNREADABLE as error:
        raise CommandError(ERROR, f"corrupt data in {path}: {error}") from None
    except OSError as error:
        text = f"{error.filename}: {error.strerror}" if error.filename else str(error)
        raise CommandError(ERROR, real_paths(text)) from None


def _loss(data_dir: str, wal_dir: str) -> str:
    """Describe the missing or corrupt data. Raises an error if the data may be intact."""
    # Without this check, a database that this user cannot read could count as missing or corrupt.
    with suppress(FileNotFoundError):
        open(os.path.join(data_dir, "member", "snap", "db"), "rb").close()
    try:
        verify(data_dir, wal_dir)
    except CommitsOutOfOrder:  # A start repairs this fault without a loss.
        raise
    except (NoMemberData, BackendCorrupt, WalCorrupt, *UNREADABLE) as error:
        return str(error)
    raise CommandError(ERROR, f"the data in {data_dir} is intact; start this member")


def run_verify(session: Session) -> None:
    if session.flags.boolean("expect-lost"):
        data_dir, wal_dir = directories_of(session)
        with reported(data_dir):
            session.console.line(when_unlocked(session, lambda: _loss(data_dir, wal_dir)))
        return
    found = _inspect(verify, session)
    behind = found.last_index - found.applied
    for name, text in (
        ("member", found.member_id),
        ("database", f"{found.keys:,} keys at revision {found.hash.revision}"),
        ("hashkv", f"{found.hash.hash}, compacted at {found.hash.compact_revision}"),
        ("log", f"intact up to entry {found.last_index}; {behind} entries not yet applied"),
    ):
        session.console.line(f"{name:<10}{text}")


def run_v2store(session: Session) -> None:
    data_dir = need_data_dir(session)
    in_store = in_log = False
    if has_etcd_database(os.path.join(data_dir, "member")):
        in_store, in_log = _inspect(find_v2_content, session)
    elif not os.path.isdir(os.path.join(data_dir, "member")):
        raise CommandError(ERROR, f"no member data found in {data_dir}")
    if in_store and in_log:
        raise CommandError(ERROR, "detected custom v2 content in both v2store and WAL records")
    if in_store:
        raise CommandError(ERROR, "detected custom content in v2store")
    if in_log:
        raise CommandError(ERROR, "detected custom v2 content in WAL records")
    session.console.line("No custom content found in both v2store and WAL records.")


VERIFY = Command(
    "verify --data-dir <directory>",
    run_verify,
    """
Reads the entire database and WAL of a stopped member and reports any corruption. Changes
nothing.""",
    (
        (
            "% verify --data-dir default.etcd",
            "verify a data directory; the exit code is 1 if it is corrupt",
        ),
    ),
    (
        *DIRECTORY_FLAGS,
        Flag(
            "expect-lost",
            BOOL,
            False,
            "exit with 0 only if the data (default: the installed member's) is missing or corrupt",
            guard=None,
        ),
    ),
)
V2STORE = Command(
    "v2store --data-dir <directory>",
    run_v2store,
    """
Checks whether a stopped etcd member has v2 keys, which prevent etcd 3.6 from starting. A petcd
data directory always passes, because petcd keeps v2 and v3 keys in one store.""",
    (
        (
            "% check v2store --data-dir default.etcd",
            "check for v2 keys; the exit code is 1 if there are any",
        ),
    ),
    DIRECTORY_FLAGS,
)
