"""Handles completed storage work: shrinks the unstable log and advances the applied index.

Both `advance()` and the STORAGE_*_RESP messages of asynchronous storage writes call these
functions.
"""

from __future__ import annotations

from petcd.core.raft.core import Raft
from petcd.core.raft.errors import ProposalDropped
from petcd.core.raft.kinds import EntryType, StateType
from petcd.core.raft.logger import DEBUG, INFO
from petcd.core.raft.roles import leader
from petcd.core.raft.types import Entry, Snapshot


def append_done(r: Raft, term: int, index: int, log_term: int, snapshot: Snapshot | None) -> None:
    """Record that a storage write and all earlier writes are durable, up to the entry that has
    index `index` and term `log_term`.

    `term` is this node's term when the write was issued. If the term has changed since, the entries
    are not marked as stable; a later write in the new term marks them.

    Checking that the log still has an entry with this index and term would not be enough (the ABA
    problem). A second leader may have replaced the entries, and a third leader may have restored
    them. The check would then pass, although the write of the second leader's entries is still in
    flight and is about to overwrite the original entries on disk.

    A snapshot holds committed state, so it is marked as stable even if the term has changed.
    """
    if index:
        if term == 0 or term >= r.term:
            r.log.unstable.stable_to(index, log_term)
        elif r.logger.level <= INFO:
            r.logger.info(
                f"{r.id:x} [term: {r.term}] ignored entry appends from a "
                f"MsgStorageAppendResp message with lower term [term: {term}]"
            )
    if snapshot is not None:
        at = snapshot.metadata.index
        r.log.unstable.stable_snapshot_to(at)
        applied_to(r, at, 0)


def apply_done(r: Raft, index: int, size: int, payload_size: int) -> None:
    """Record that entries up to `index` are applied. `size` is the encoded size of the newly
    applied entries, and `payload_size` is the size of their data. The two sizes are subtracted from
    the counts of bytes being applied and of uncommitted bytes, respectively."""
    applied_to(r, index, size)
    r.uncommitted_size = max(r.uncommitted_size - payload_size, 0)


def applied_to(r: Raft, index: int, size: int) -> None:
    """Advance the applied index, and leave a joint configuration if that is now due.

    A leader proposes to leave the joint configuration if `auto_leave` is set and the latest change
    has been applied. The proposal is empty, so the limit on uncommitted bytes never drops it.
    During a leadership transfer the proposal is dropped. The next leader then proposes it again or,
    if the transfer fails, this leader does after the next applied entry.
    """
    index = max(index, r.log.applied)
    r.log.applied_to(index, size)
    config = r.tracker.config
    if config.auto_leave and index >= r.pending_conf_index and r.state == StateType.LEADER:
        try:
            leader.propose(r, [Entry(EntryType.CONF_CHANGE_V2)])
        except ProposalDropped as why:
            if r.logger.level <= DEBUG:
                r.logger.debug(
                    "not initiating automatic transition out of joint "
                    f"configuration {config}: {why}"
                )
            return
        if r.logger.level <= INFO:
            r.logger.info(f"initiating automatic transition out of joint configuration {config}")
