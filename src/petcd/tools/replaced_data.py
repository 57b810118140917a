"""Checks that the data of a member that is being replaced can be moved aside."""

import os
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager

from petcd.storage.datadir import DataDir
from petcd.storage.errors import DataDirError, WalNotFound
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import read_metadata
from petcd.tools import ToolError
from petcd.wire.codec import DecodeError
from petcd.wire.internal import Metadata


@contextmanager
def plan_moves(data_dir: str, wal_dir: str, member_id: int) -> Iterator[list[tuple[str, str]]]:
    """Yield the (source, target) renames that move the old data out of the new member's way.

    The caller renames inside the block, which holds the directory's lock. Raises ToolError if the
    data cannot be moved, is in use, or belongs to another member.
    """
    moment = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    member = os.path.join(data_dir, "member")
    if not os.path.isdir(member):
        raise ToolError(f"{data_dir} is not a member's data directory")
    if wal_dir and not Wal.exists(wal_dir):
        raise ToolError(f"there is no WAL in {wal_dir}")
    for moved in filter(None, (member, wal_dir)):
        if os.path.ismount(moved):
            text = f"{moved} cannot be moved aside: it is a mount point"
            advice = "Run `member remove`, empty the directory, then run `member add`"
            raise ToolError(f"{text}. {advice}")
        parent = os.path.dirname(os.path.abspath(moved))
        if not os.access(parent, os.W_OK | os.X_OK):
            text = f"{moved} cannot be moved aside: {parent} is not writable"
            raise ToolError(f"{text}. Run this command as a user with write access")
    try:
        directory = DataDir(path=data_dir, wal_dir=wal_dir)
    except DataDirError as error:
        raise ToolError(f"{error}; is the member stopped?") from None
    moves = [(member, os.path.join(data_dir, f".member.replaced-{moment}"))]
    if wal_dir:
        moves.append((wal_dir, f"{wal_dir.rstrip('/')}.replaced-{moment}"))
    with closing(directory):
        _check_owner(directory.wal_path, member_id)
        yield moves


def _check_owner(wal_path: str, member_id: int) -> None:
    """Raise ToolError if the WAL belongs to another member.

    A missing or unreadable WAL passes the check, because its owner cannot be determined.
    """
    try:
        owner = Metadata.decode(read_metadata(wal_path)).NodeID
    except WalNotFound, OSError, DecodeError:
        return
    if owner != member_id:
        raise ToolError(f"the data belongs to member {owner:x}, not {member_id:x}")
