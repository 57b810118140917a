"""Reads from the Raft log whether a forced recovery can be given up without losing a write.

A recovery is *provisional* until a client's write or a membership change follows it. Until then it
must not stop a removed member that has later writes, because that member's quorum can still keep
them. `petcd.server.start.recovery` has the states of a recovery.
"""

from collections.abc import Iterator
from contextlib import suppress
from itertools import takewhile

from petcd.core.member import apply
from petcd.core.member.member import Member
from petcd.core.member.timeline import is_forced_removal
from petcd.core.member.user_requests import AUTHENTICATE
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.types import Entry, EntryType
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.stamp import CLIENT_MARK, OWN_MARK, has_mark

# Marks tell where an entry came from (`petcd.server.cycle.proposals`). Without a mark, these kinds
# lose no data, or are what etcd and petcd before 0.7.0 propose by themselves.
_NO_WRITES = (
    *(apply.CLUSTER_MEMBER_ATTR_SET, apply.CLUSTER_VERSION_SET, apply.COMPACTION, apply.ALARM),
    *(apply.LEASE_REVOKE, apply.LEASE_CHECKPOINT, AUTHENTICATE),
)
# Bounds the work per state request. The entry at this distance counts as a write.
_SEARCHED_ENTRIES_MAX = 10_000


def is_provisional(member: Member) -> bool:
    """Whether the last change in the Raft log is this member's own forced recovery."""
    return bool(provisional_removals(member))


def provisional_removals(member: Member) -> frozenset[int]:
    """Return the IDs that this member's forced recovery has removed, if no change has followed."""
    if member.membership.local is None:  # A joining member replays another member's recovery.
        return frozenset()
    changes = takewhile(is_forced_removal, map(decode_conf_change, _changes_backwards(member)))
    return frozenset(change.node_id for change in changes if change is not None)


def has_writes(member: Member) -> bool:
    """Whether the member may hold a client's write. Only a complete log can rule that out."""
    return member.log.compacted > 0 or shows_writes(member)


def shows_writes(member: Member) -> bool:
    """Whether the member's keys or its remaining log entries include a client's write."""
    if member.store.revision > 1:
        return True
    term, index = last_write(member)
    # Only a bootstrap writes entries in term 1.
    return term > 1 and index > member.log.compacted


def last_write(member: Member) -> tuple[int, int]:
    """Return the term and index of the last write, or of the log's start if that is later."""
    log = member.log
    writes = (entry.index for entry in _changes_backwards(member) if entry.type == EntryType.NORMAL)
    index = next(writes, log.compacted)
    return log.term(index), index


def _changes_backwards(member: Member) -> Iterator[Entry]:
    log = member.log
    for index in range(log.last, log.compacted, -1):
        entry = log.entry(index)
        if not _is_no_change(entry) or log.last - index >= _SEARCHED_ENTRIES_MAX:
            yield entry


def _is_no_change(entry: Entry) -> bool:
    if entry.type != EntryType.NORMAL or has_mark(entry.data, CLIENT_MARK):
        return False
    if not entry.data or has_mark(entry.data, OWN_MARK):
        return True
    with suppress(DecodeError):  # a v2 request
        return parse_internal(entry.data)[1] in _NO_WRITES
    return False
