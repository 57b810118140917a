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
from collections.abc import Callable
from contextlib import suppress
from enum import StrEnum
from functools import partial
from typing import Any, NamedTuple

from petcd.core.cluster.startup import Candidate
from petcd.core.member import Member
from petcd.core.member.writes import Fork, find_fork, last_change
from petcd.server.peers.member_reports import read_candidates
from petcd.server.start.opening import DataUnusable
from petcd.storage.anchors import real_paths
from petcd.storage.datadir import DataDir
from petcd.storage.files import replace_file, sync_directory

_NAME = "identity"
_MALFORMED = (ValueError, TypeError, LookupError)


class Recovery(StrEnum):
    """How far the member's latest forced recovery has come."""

    NONE = "none"
    PROVISIONAL = "provisional"
    ACCEPTED = "accepted"
    ABANDONED = "abandoned"


class JoinRecord(NamedTuple):
    """What a joining member stores before its first MemberAdd request.

    Attributes:
        old_id: The member that had this member's peer URLs at that time, or 0.
        wants_vote: False if this member replaces a learner that an operator added.
    """

    cluster_id: int
    old_id: int
    wants_vote: bool


class Record(NamedTuple):
    """The contents of the file.

    Attributes:
        nonce: The offer for --bootstrap-expect, until the member has a WAL.
        initial: The initial members on which --bootstrap-expect has agreed.
        had_force_flag: The previous start had --force-new-cluster, whether or not the flag acted.
        removed_by: The peer URLs of another history that has removed `removed_id`.
        replaced_by: The URLs of the cluster that `petcd recover` made from this member's cluster.
    """

    nonce: str = ""
    initial: tuple[Candidate, ...] = ()
    joining: JoinRecord | None = None
    had_force_flag: bool = False
    recovery: Recovery = Recovery.NONE
    fork: Fork | None = None
    removed_id: int = 0
    removed_by: tuple[str, ...] = ()
    replaced_by: tuple[str, ...] = ()


def read_record(data_dir: DataDir) -> Record:
    """Return the record. Raises DataUnusable and OSError."""
    record = Record()
    try:
        with suppress(FileNotFoundError), open(_path(data_dir), "rb") as file:
            record = _decode(json.load(file))
    except _MALFORMED:
        raise DataUnusable(
            f"cannot read {record_path(data_dir)}, which may record a forced recovery. Remove any "
            "--force-new-cluster flag. Then delete the file, unless the cluster runs without this "
            "member"
        ) from None
    for name, decode in _OLD_FILES.items():
        with suppress(FileNotFoundError, *_MALFORMED), open(_path(data_dir, name), "rb") as file:
            record = record._replace(**decode(file.read()))
    return record


def update_record(data_dir: DataDir, **changes: Any) -> None:
    """Change fields of the record durably. Raises DataUnusable and OSError."""
    before = read_record(data_dir)
    if (record := before._replace(**changes)) != before:
        _write(data_dir, record)


def migrate_record(data_dir: DataDir) -> None:
    """Replace the files of petcd 0.7.0. They stay in use if the disk is full."""
    if any(os.path.exists(_path(data_dir, name)) for name in _OLD_FILES):
        with suppress(OSError):
            _write(data_dir, read_record(data_dir))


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


def _write(data_dir: DataDir, record: Record) -> None:
    is_empty = record == Record()
    if not is_empty:
        replace_file(_path(data_dir), json.dumps(record._asdict()).encode() + b"\n")
    for name in (*_OLD_FILES, _NAME) if is_empty else _OLD_FILES:
        with suppress(FileNotFoundError):
            os.unlink(_path(data_dir, name))
            sync_directory(data_dir.member_path)


def _decode(fields: Any) -> Record:
    joining, fork = fields["joining"], fields["fork"]
    return Record(
        nonce=str(fields["nonce"]),
        initial=read_candidates(fields["initial"]),
        joining=joining and _joining(*joining),
        had_force_flag=bool(fields["had_force_flag"]),
        recovery=Recovery(fields["recovery"]),
        fork=fork and Fork(int(fork[0]), tuple(map(int, fork[1])), tuple(map(int, fork[2]))),
        removed_id=int(fields["removed_id"]),
        removed_by=tuple(map(str, fields["removed_by"])),
        replaced_by=tuple(map(str, fields["replaced_by"])),
    )


def _joining(cluster_id: Any, old_id: Any, wants_vote: Any) -> JoinRecord:
    return JoinRecord(int(cluster_id), int(old_id), bool(wants_vote))


# -- the files of petcd 0.7.0, which also ignores a malformed one ----------------------------------


def _old_bootstrap(data: bytes) -> dict[str, object]:
    fields = dict(json.loads(data))
    initial = read_candidates(fields.get("initial", ()))
    return {"nonce": str(fields.get("nonce", "")), "initial": initial}


def _old_removed(data: bytes) -> dict[str, object]:
    member_id, *urls = data.decode(errors="replace").splitlines()
    return {"removed_id": int(member_id, 16), "removed_by": tuple(urls)}


_OLD_FILES: dict[str, Callable[[bytes], dict[str, Any]]] = {
    "bootstrap": _old_bootstrap,
    "join": lambda data: {"joining": _joining(**json.loads(data))},
    "force": lambda data: (
        {"had_force_flag": True} if data == b"used\n" else {"recovery": Recovery.ABANDONED}
    ),
    "removed": _old_removed,
}
