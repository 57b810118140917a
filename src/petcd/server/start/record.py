"""`member/identity`: what a member must remember about its place in the cluster, besides its WAL.

The file is JSON, and exists only while the member has something to remember. Each update is durable
before the step that it records.

A forced recovery is provisional until just before its first write or membership change, and can be
abandoned until then without losing a write:

    NONE --> PROVISIONAL --> ACCEPTED
                  +--------> ABANDONED     every later start fails
"""

import json
import os
from enum import StrEnum
from functools import partial
from typing import Any, NamedTuple

from petcd.core.member import Member
from petcd.core.member.writes import Fork, find_fork, last_change
from petcd.server.start.opening import DataUnusable
from petcd.storage.anchors import real_paths
from petcd.storage.datadir import DataDir
from petcd.storage.files import replace_file

_NAME = "identity"
_MALFORMED = (ValueError, TypeError, LookupError)


class Recovery(StrEnum):
    """How far the member's latest forced recovery has come."""

    NONE = "none"
    PROVISIONAL = "provisional"
    ACCEPTED = "accepted"
    ABANDONED = "abandoned"


class Record(NamedTuple):
    """The contents of the file."""

    recovery: Recovery = Recovery.NONE
    fork: Fork | None = None


def read_record(data_dir: DataDir) -> Record:
    """Return the record. Raises DataUnusable and OSError."""
    try:
        with open(_path(data_dir), "rb") as file:
            return _decode(json.load(file))
    except FileNotFoundError:
        return Record()
    except _MALFORMED:
        raise DataUnusable(
            f"cannot read {record_path(data_dir)}, which may record a forced recovery. Delete the "
            "file, unless this member's cluster runs without this member, and remove any "
            "--force-new-cluster flag"
        ) from None


def update_record(data_dir: DataDir, **changes: Any) -> None:
    """Change fields of the record durably. Raises DataUnusable and OSError."""
    before = read_record(data_dir)
    if (record := before._replace(**changes)) != before:
        replace_file(_path(data_dir), json.dumps(record._asdict()).encode() + b"\n")


def resume_recovery(data_dir: DataDir, member: Member) -> None:
    """Give a member that has just been loaded its provisional recovery, if it has one.

    The log can be ahead of the record: --force-new-cluster writes the WAL first, and petcd 0.7.0
    keeps no record. Raises DataUnusable and OSError.
    """
    known = read_record(data_dir).fork
    if last_change(member.log) > (known.last_index if known else 0):
        if fork := find_fork(member.log):
            update_record(data_dir, recovery=Recovery.PROVISIONAL, fork=fork)
        elif known:
            update_record(data_dir, recovery=Recovery.ACCEPTED)
    if (record := read_record(data_dir)).recovery is Recovery.PROVISIONAL:
        member.fork = record.fork
        member.on_accept = partial(update_record, data_dir, recovery=Recovery.ACCEPTED)


def record_path(data_dir: DataDir) -> str:
    """Return the file's path for a message."""
    return real_paths(_path(data_dir))


def _path(data_dir: DataDir, name: str = _NAME) -> str:
    return os.path.join(data_dir.member_path, name)


def _decode(fields: Any) -> Record:
    fork = fields["fork"]
    return Record(
        recovery=Recovery(fields["recovery"]),
        fork=fork and Fork(int(fork[0]), tuple(map(int, fork[1])), tuple(map(int, fork[2]))),
    )
