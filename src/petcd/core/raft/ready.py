"""`Ready`, the work that a node returns to its caller, and the messages to storage threads.

The `petcd.core.raft` docstring gives the order in which the parts of a Ready must be processed.
"""

from __future__ import annotations

from petcd.core.raft.core import Raft
from petcd.core.raft.kinds import LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, MessageType
from petcd.core.raft.types import Entry, HardState, Message, ReadState, Snapshot, SoftState


class Ready:
    """A batch of work. The caller owns the lists but must not modify entries or messages.

    Attributes:
        soft_state: The leader and role, if they changed. Not persisted.
        hard_state: The term, vote and commit index, if they changed. Persist before sending.
        read_states: Reads that may be served once their index is applied.
        entries: Entries to persist before sending. They replace all existing entries from their
            first index on.
        snapshot: A snapshot to install before anything else is applied, or None.
        committed_entries: Entries to apply, in order.
        messages: Messages to send once `hard_state`, `entries` and `snapshot` are durable.
        must_sync: Whether the write must be synced now. False if only the commit index changed.
    """

    __slots__ = (
        "committed_entries",
        "entries",
        "hard_state",
        "messages",
        "must_sync",
        "read_states",
        "snapshot",
        "soft_state",
    )

    def __init__(self, entries: list[Entry], committed_entries: list[Entry]) -> None:
        self.soft_state: SoftState | None = None
        self.hard_state: HardState | None = None
        self.read_states: list[ReadState] = []
        self.entries = entries
        self.snapshot: Snapshot | None = None
        self.committed_entries = committed_entries
        self.messages: list[Message] = []
        self.must_sync = False


def storage_append_message(r: Raft, ready: Ready) -> Message | None:
    """Build the STORAGE_APPEND message for this Ready's hard state, entries and snapshot.

    Returns None if there is nothing to write and no response is waiting for an earlier write.

    The message's `responses` are the responses that depend on the write, followed by this node's
    own STORAGE_APPEND_RESP. The STORAGE_APPEND_RESP comes last because it removes the entries from
    the unstable log, and the leader handles its own APP_RESP faster while the entries are still
    there. The hard state is carried in `term`, `vote` and `commit`, which are all 0 if it did not
    change.
    """
    responses = r.msgs_after_append
    if not (
        ready.entries or ready.hard_state is not None or ready.snapshot is not None or responses
    ):
        return None
    m = Message(MessageType.STORAGE_APPEND, LOCAL_APPEND_THREAD, r.id, entries=ready.entries)
    hard = ready.hard_state
    if hard is not None:
        m.term, m.vote, m.commit = hard.term, hard.vote, hard.commit
    m.snapshot = ready.snapshot
    if r.log.unstable.entries or ready.snapshot is not None:
        responses = [*responses, _storage_append_response(r, ready.snapshot)]
    m.responses = responses
    return m


def _storage_append_response(r: Raft, snapshot: Snapshot | None) -> Message:
    """Build the STORAGE_APPEND_RESP that is delivered to this node after the write. It marks the
    log as stable up to the current last index.

    The response names the last index even if this write has no entries. The reason is that
    `storage_acks.append_done` ignores a response if the node's term changed during the write, and a
    later response must then mark that write's entries as stable. The response carries the current
    term so that `append_done` can detect such a change.
    """
    m = Message(MessageType.STORAGE_APPEND_RESP, r.id, LOCAL_APPEND_THREAD, r.term)
    if r.log.unstable.entries:
        m.index = r.log.last_index()
        m.log_term = r.log.last_term()
    m.snapshot = snapshot
    return m


def storage_apply_message(r: Raft, entries: list[Entry]) -> Message:
    """Build the STORAGE_APPLY message for committed entries, with its completion response."""
    response = Message(MessageType.STORAGE_APPLY_RESP, r.id, LOCAL_APPLY_THREAD, entries=entries)
    return Message(
        MessageType.STORAGE_APPLY,
        LOCAL_APPLY_THREAD,
        r.id,
        entries=entries,
        responses=[response],
    )
