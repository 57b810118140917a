"""Which Raft entries are a client's writes, and where a forced recovery has left its cluster.

A write is an entry whose loss a client could notice. Reads, logins, alarms and compactions are no
writes, and neither is an entry that a member proposes by itself, such as an expiry.
"""

from collections.abc import Iterator
from itertools import takewhile
from typing import NamedTuple

from petcd.core.member import apply
from petcd.core.member.timeline import is_forced_removal
from petcd.core.member.user_requests import CHANGES, ROLE_DELETE
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.log import Log
from petcd.core.raft.types import Entry, EntryType
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.stamp import has_own_mark

_WRITES = {
    *(apply.PUT, apply.DELETE_RANGE, apply.TXN, apply.V2, apply.LEASE_GRANT, apply.LEASE_REVOKE),
    *(apply.DOWNGRADE_INFO_SET, ROLE_DELETE, *CHANGES),
}
# Bounds the work for a report. Too late a result only keeps a removed member running.
_SEARCHED_ENTRIES_MAX = 10_000


class Fork(NamedTuple):
    """A recovery with --force-new-cluster.

    Attributes:
        last_index: The index of the recovery's last entry.
        last_write: The term and index of the last write that the recovery has kept.
        removed: The IDs of the members that the recovery has removed.
    """

    last_index: int
    last_write: tuple[int, ...]
    removed: tuple[int, ...]


def is_write(data: bytes) -> bool:
    """Whether the payload of a normal entry is a client's write."""
    try:
        return parse_internal(data)[1] in _WRITES and not has_own_mark(data)
    except DecodeError:  # A bare v2 request can change the v2 store of etcd members.
        return not has_own_mark(data)


def is_served_write(data: bytes, outcome: apply.Outcome) -> bool:
    """Whether an applied entry is a write that has succeeded. A membership change yields a list."""
    return not isinstance(outcome, Exception | list) and is_write(data)


def last_write(log: Log, entries_max: int = _SEARCHED_ENTRIES_MAX) -> tuple[int, int]:
    """Return a term and index after which the log has no write: the last write's, if possible."""
    start = max(log.compacted, log.last - entries_max)
    writes = (entry.index for entry in _changes(log, start) if entry.type == EntryType.NORMAL)
    index = next(writes, start)
    return log.term(index), index


def shows_writes(log: Log, revision: int) -> bool:
    """Whether a member's keys or its remaining log entries include a client's write."""
    if revision > 1:
        return True
    term, index = last_write(log)
    return term > 1 and index > log.compacted  # Only a bootstrap writes entries in term 1.


def may_have_writes(log: Log, revision: int) -> bool:
    """Whether a member may hold a client's write. Only a complete log can rule that out."""
    return log.compacted > 0 or shows_writes(log, revision)


def last_change(log: Log) -> int:
    """Return the index of the last write or membership change in the log, or 0."""
    return next((entry.index for entry in _changes(log, log.compacted)), 0)


def find_fork(log: Log) -> Fork | None:
    """Return the forced recovery with which the log's writes and membership changes end, if any."""
    removals = takewhile(is_forced_removal, map(decode_conf_change, _changes(log, log.compacted)))
    removed = tuple(sorted(change.node_id for change in removals if change is not None))
    return Fork(last_change(log), last_write(log, log.last), removed) if removed else None


def _changes(log: Log, start: int) -> Iterator[Entry]:
    """Yield the writes and membership changes after the index `start`, the last one first."""
    entries = map(log.entry, range(log.last, start, -1))
    return (entry for entry in entries if entry.type != EntryType.NORMAL or is_write(entry.data))
