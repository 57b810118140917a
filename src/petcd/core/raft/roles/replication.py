"""The messages that a leader sends: appends, snapshots and heartbeats.

An append carries the entries from the follower's `next` index on, up to a size limit, plus the
index and term of the preceding entry. The follower accepts the append only if its log contains that
preceding entry. If the entries have been compacted, the leader sends a snapshot instead.

Source: Raft sections 5.3 and 7, dissertation section 10.2.1 (pipelining).
"""

from __future__ import annotations

from typing import Final

from petcd.core.raft.core import Raft
from petcd.core.raft.errors import Compacted, SnapshotTemporarilyUnavailable, broken
from petcd.core.raft.history import append_context
from petcd.core.raft.kinds import NO_LIMIT, MessageType
from petcd.core.raft.logger import DEBUG
from petcd.core.raft.sizes import payloads_size
from petcd.core.raft.tracking.progress import Progress, ProgressState
from petcd.core.raft.two_voters import must_transfer
from petcd.core.raft.types import Entry, Message

_APP: Final = MessageType.APP
_HEARTBEAT: Final = MessageType.HEARTBEAT
_REPLICATE: Final = ProgressState.REPLICATE


def send_append(r: Raft, to: int) -> bool:
    """Send an append, even an empty one, to node `to` unless replication to it is paused.

    Returns whether a message was sent.
    """
    return maybe_send_append(r, to, True)


def maybe_send_append(r: Raft, to: int, send_if_empty: bool) -> bool:
    """Send the next entries or a snapshot to `to`. If there are no entries to send, an empty append
    is sent only if `send_if_empty` is true. Returns whether a message was sent.

    A follower whose inflight window is full is sent only empty appends. If all appends in flight
    were lost, the follower's response to an empty append is the only event that frees the window.
    Empty appends also deliver the commit index.
    """
    progress = r.tracker.progress[to]
    if progress.is_paused():
        return False
    log = r.log
    before = progress.next - 1
    before_term = log.maybe_term(before)
    if before_term < 0:
        return _maybe_send_snapshot(r, to, progress)
    entries: list[Entry] = []
    if progress.state != _REPLICATE or not progress.inflights.is_full():
        try:
            entries = log.entries(progress.next, r.max_msg_size)
        except Compacted:
            return send_if_empty and _maybe_send_snapshot(r, to, progress)
    if not entries and not send_if_empty:
        return False
    message = Message(_APP, to, r.id, r.term, before_term, before, entries, log.committed)
    if not progress.is_compared:
        message.context = append_context(log, before)
        progress.is_compared = progress.state == _REPLICATE and bool(entries)
    r.msgs.append(message)
    size = 0 if progress.inflights.max_bytes >= NO_LIMIT else payloads_size(entries)
    progress.sent_entries(len(entries), size)
    progress.sent_commit = log.committed
    return True


def _maybe_send_snapshot(r: Raft, to: int, progress: Progress) -> bool:
    log = r.log
    if not progress.recent_active:
        if r.logger.level <= DEBUG:
            r.logger.debug(f"ignore sending snapshot to {to:x} since it is not recently active")
        return False
    try:
        snapshot = log.snapshot()
    except SnapshotTemporarilyUnavailable:
        if r.logger.level <= DEBUG:
            r.logger.debug(
                f"{r.id:x} failed to send snapshot to {to:x} "
                "because snapshot is temporarily unavailable"
            )
        return False
    if snapshot.is_empty():
        broken("a follower needs a snapshot, but the storage has none")
    meta = snapshot.metadata
    if r.logger.level <= DEBUG:
        r.logger.debug(
            f"{r.id:x} [firstindex: {log.first_index()}, commit: {log.committed}] sent snapshot"
            f"[index: {meta.index}, term: {meta.term}] to {to:x} [{progress}]"
        )
    progress.become_snapshot(meta.index)
    if r.logger.level <= DEBUG:
        r.logger.debug(f"{r.id:x} paused sending replication messages to {to:x} [{progress}]")
    r.send(Message(MessageType.SNAP, to, snapshot=snapshot))
    return True


def broadcast_append(r: Raft) -> None:
    """Send an append to every other node, except the nodes to which replication is paused."""
    own = r.id
    for one in r.tracker.peer_ids:
        if one != own:
            maybe_send_append(r, one, True)


def send_pending_appends(r: Raft) -> None:
    """Send an append to every other node for which there are unsent entries."""
    for one in r.tracker.peer_ids:
        if one != r.id:
            maybe_send_append(r, one, False)


def broadcast_heartbeat(r: Raft) -> None:
    """Send a heartbeat to every other node. Responses from a quorum confirm this node's leadership
    for the waiting linearizable reads.

    The commit index in each heartbeat is capped at the receiver's match index, because a node must
    not commit entries that may differ from the leader's.
    """
    context = r.read_only.heartbeat_context()
    committed = r.log.committed
    for one in r.tracker.peer_ids:
        if one != r.id:
            progress = r.tracker.progress[one]
            commit = min(progress.match, committed)
            r.msgs.append(Message(_HEARTBEAT, one, r.id, r.term, commit=commit, context=context))
            progress.sent_commit = commit


def maybe_commit(r: Raft) -> bool:
    """Commit the highest index stored on a quorum, if that entry is of the current term.

    Returns whether the commit index advanced.
    """
    if must_transfer(r):
        return False
    return r.log.maybe_commit(r.tracker.committed(), r.term)


def send_timeout_now(r: Raft, to: int) -> None:
    """Make node `to` campaign immediately (dissertation section 3.10)."""
    r.send(Message(MessageType.TIMEOUT_NOW, to))
