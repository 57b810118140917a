"""`etcdutl verify` and `check v2store`, which inspect the files of a stopped member."""

from __future__ import annotations

import os
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TypeVar

from petcd.cli.commands import Command
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.flags import STRING, Flag
from petcd.cli.utl.snapshot import need_data_dir
from petcd.lease.errors import LeaseRecordDamaged
from petcd.server.start.offline_checks import find_v2_content, verify
from petcd.server.start.opening import DataUnusable
from petcd.storage.datadir import is_etcds
from petcd.storage.errors import StorageError
from petcd.wire.codec import DecodeError

T = TypeVar("T")
UNREADABLE = (DecodeError, IndexError, LeaseRecordDamaged, struct.error)
"""The exceptions raised by corrupt records in structurally valid database pages."""
PLACES = (
    Flag("data-dir", STRING, "", "the directory of a stopped member"),
    Flag("wal-dir", STRING, "", "its log, when that is elsewhere"),
)


def _done(work: Callable[[str, str], T], session: Session) -> T:
    """Call `work` with the data directory and the WAL directory. Raises CommandError."""
    data_dir = need_data_dir(session)
    with reported(data_dir):
        return work(data_dir, session.flags.string("wal-dir"))


@contextmanager
def reported(path: str) -> Iterator[None]:
    """Convert storage, decoding and OS errors about the files at `path` to CommandError."""
    try:
        yield
    except (DataUnusable, StorageError) as error:
        raise CommandError(ERROR, str(error)) from None
    except UNREADABLE as error:
        raise CommandError(ERROR, f"damaged data in {path}: {error}") from None
    except OSError as error:
        text = f"{error.filename}: {error.strerror}" if error.filename else str(error)
        raise CommandError(ERROR, text) from None


def run_verify(session: Session) -> None:
    found = _done(verify, session)
    behind = found.last_index - found.applied
    for name, text in (
        ("member", found.member_id),
        ("database", f"{found.keys:,} keys at revision {found.hash.revision}"),
        ("hashkv", f"{found.hash.hash}, compacted at {found.hash.compact_revision}"),
        ("log", f"whole up to entry {found.last_index}, {behind} of them not yet in the database"),
    ):
        session.console.line(f"{name:<10}{text}")


def run_v2store(session: Session) -> None:
    data_dir = need_data_dir(session)
    in_store = in_log = False
    if is_etcds(os.path.join(data_dir, "member")):
        in_store, in_log = _done(find_v2_content, session)
    elif not os.path.isdir(os.path.join(data_dir, "member")):
        raise CommandError(ERROR, f"no member's data in {data_dir}")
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
Reads the whole database and the whole log of a stopped member, and says what is damaged.  Nothing
is changed.""",
    (("% verify --data-dir default.etcd", "exit code 1 when something is wrong"),),
    PLACES,
)
V2STORE = Command(
    "v2store --data-dir <directory>",
    run_v2store,
    """
Whether a stopped member of etcd has keys of API 2, which etcd 3.6 refuses to start with.  petcd has
them in the same store as those of API 3, so its own directories have none that would be lost.""",
    (("% check v2store --data-dir default.etcd", "exit code 1 when there are some"),),
    PLACES,
)
