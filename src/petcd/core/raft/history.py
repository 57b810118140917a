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
So does the first append afterwards. A follower that acknowledges its commit index instead of the
leader's entries describes its own entry in the same way, and the leader checks that entry.

The *last stamp* at an index is that of the last stamped entry up to the index. Log matching makes
the last stamps of one history equal. Each node knows the exact value or none, so a log can keep the
value of its compacted part: in memory, in the WAL's snapshot record, and in a snapshot's message.
"""

from typing import Final

from petcd.core.raft.errors import OtherHistory
from petcd.core.raft.log import Log
from petcd.core.raft.types import Message
from petcd.wire.stamp import stamp_of

# How far a node looks back for a stamp. Between petcd members, only elections add no stamp.
_SEARCHED_ENTRIES_MAX: Final = 16


def append_context(log: Log, index: int) -> bytes:
    """Return the last stamp at `index`, or b"" if it is unknown.

    The stamp has its entry's index as a prefix, which followers up to petcd 0.5.0 read.
    """
    if not log.compacted <= index <= log.last:
        return b""
    for each in range(index, max(index - _SEARCHED_ENTRIES_MAX, log.compacted - 1), -1):
        if stamp := log.stamp(each):
            return each.to_bytes(8, "big") + stamp
    return b""


def last_stamp(log: Log, index: int) -> bytes:
    """Return the last stamp at `index`, or b"" if it is unknown."""
    return stamp_of(append_context(log, index))


def describe_entry(log: Log, message: Message) -> None:
    """Add the term and the last stamp at `message.index` to the message."""
    message.log_term = log.term(message.index)
    message.context = append_context(log, message.index)


def is_foreign(log: Log, acknowledgement: Message) -> bool:
    """Return whether a follower acknowledges an entry that the leader's `log` does not have."""
    index, term = acknowledgement.index, acknowledgement.log_term
    if index > log.last:
        return True
    if term == 0 or index < log.compacted:
        return False
    return log.term(index) != term or _differs(log, index, stamp_of(acknowledgement.context))


def check_append(log: Log, append: Message) -> None:
    """Raise OtherHistory if the leader's append contradicts `log`."""
    leader_id = append.from_
    _check_entry(log, leader_id, append.index, append.log_term, append.context)
    for entry in append.entries:
        if entry.index > log.last:
            break
        _check_entry(log, leader_id, entry.index, entry.term, entry.data)


def check_snapshot(log: Log, message: Message, index: int, term: int) -> None:
    """Raise OtherHistory if the leader's snapshot at (index, term) contradicts `log`."""
    _check_entry(log, message.from_, index, term, message.context)


def _check_entry(log: Log, leader_id: int, index: int, term: int, stamped: bytes) -> None:
    """Check the leader's entry (index, term). `stamped` may end with its last stamp."""
    nearest = min(max(index, log.compacted), log.committed)
    own = log.term(nearest)
    if (own > term and nearest <= index) or (own < term and nearest >= index):
        raise OtherHistory(leader_id, f"log entry {nearest}")
    if stamped and log.has(index, term) and _differs(log, index, stamp_of(stamped)):
        raise OtherHistory(leader_id, f"log entry {index}")


def _differs(log: Log, index: int, stamp: bytes) -> bool:
    return bool(stamp) and last_stamp(log, index) not in (b"", stamp)
