"""Detects a leader whose log has another history than this node's log.

Raft assumes that no node forgets what it has synced. If a majority does, for example because its
disks were rolled back, the majority commits other entries at indexes that this node has committed.
etcd's Raft does not look for that, and then panics or serves diverged data. The checks here rely on
two properties that hold in any single history (Raft figure 3), so no delay, duplicate or crash can
trigger them:

* Leader completeness: a leader whose term is not outdated has every committed entry. Terms never
  decrease along a log, so entries on either side of the commit index are evidence too.
* Log matching: two logs that have an entry with the same index and term are equal up to that entry.
  Two histories can repeat an index and a term, but not a stamp (`petcd.wire.stamp`).

A probe therefore carries the index and stamp of a recent entry in its context, which etcd ignores.
So does the first append afterwards, because a follower may acknowledge more than the probe covered.

The *last stamp* at an index is that of the last stamped entry up to the index. Log matching makes
the last stamps of one history equal. Each node knows the exact value or none, so a log can keep the
value of its compacted part: in memory, in the WAL's snapshot record, and in a snapshot's message.
"""

from __future__ import annotations

from typing import Final

from petcd.core.raft.errors import OtherHistory
from petcd.core.raft.kinds import NO_LIMIT
from petcd.core.raft.log import RaftLog
from petcd.core.raft.types import Message
from petcd.wire.stamp import stamp_of

# How far a node looks back for a stamp. Between petcd members, only elections add no stamp.
_SEARCHED_ENTRIES_MAX: Final = 16


def append_context(log: RaftLog, index: int) -> bytes:
    """Return the last stamp at `index`, or b"" if it is unknown.

    The stamp has its entry's index as a prefix, which followers up to petcd 0.5.0 read.
    """
    first = log.first_index()
    if not first - 1 <= index <= log.last_index():
        return b""
    for each in range(index, max(index - _SEARCHED_ENTRIES_MAX, first - 2), -1):
        if stamp := _stamp_at(log, each):
            return each.to_bytes(8, "big") + stamp
    return b""


def last_stamp(log: RaftLog, index: int) -> bytes:
    """Return the last stamp at `index`, or b"" if it is unknown."""
    return stamp_of(append_context(log, index))


def check_append(log: RaftLog, m: Message) -> None:
    """Raise OtherHistory if the leader's append contradicts `log`."""
    check_term(log, m.from_, m.index, m.log_term)
    if m.context and log.match_term(m.index, m.log_term):
        _check_stamp(log, m.from_, m.index, stamp_of(m.context))
    for entry in m.entries:
        check_term(log, m.from_, entry.index, entry.term)
        if log.match_term(entry.index, entry.term):
            _check_stamp(log, m.from_, entry.index, stamp_of(entry.data))


def check_snapshot(log: RaftLog, m: Message, index: int, term: int) -> None:
    """Raise OtherHistory if the leader's snapshot at (index, term) contradicts `log`."""
    check_term(log, m.from_, index, term)
    if log.match_term(index, term):
        _check_stamp(log, m.from_, index, stamp_of(m.context))


def check_term(log: RaftLog, leader_id: int, index: int, term: int) -> None:
    """Raise OtherHistory if the leader's entry (index, term) contradicts a committed entry."""
    nearest = min(max(index, log.first_index() - 1), log.committed)
    own = log.term(nearest)
    if (own > term and nearest <= index) or (own < term and nearest >= index):
        raise OtherHistory(leader_id, f"log entry {nearest}")


def _check_stamp(log: RaftLog, leader_id: int, index: int, stamp: bytes) -> None:
    if stamp and last_stamp(log, index) not in (b"", stamp):
        raise OtherHistory(leader_id, f"log entry {index}")


def _stamp_at(log: RaftLog, index: int) -> bytes:
    """The last compacted entry has the last stamp of all compacted entries."""
    if log.first_index() <= index <= log.last_index():
        return stamp_of(log.slice(index, index + 1, NO_LIMIT)[0].data)
    return log.storage.compacted_stamp() if index == log.storage.first_index() - 1 else b""
