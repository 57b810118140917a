"""Message handling for leaders: proposals, acknowledgements, reads and leadership transfer.

Source: Raft sections 5.3, 5.4.2 and 8; dissertation sections 3.10 (leadership transfer), 6.2
(CheckQuorum), 6.4 (reads) and 10.2.1 (the leader writes to disk in parallel with its followers).
"""

from __future__ import annotations

from typing import Final

from petcd.base.go_text.quoting import quote
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.core import Raft
from petcd.core.raft.errors import ProposalDropped, RaftError, broken
from petcd.core.raft.kinds import (
    CONF_CHANGE_TRANSITION_NAMES,
    CONF_CHANGE_TYPE_NAMES,
    NO_LIMIT,
    NONE,
    EntryType,
    MessageType,
)
from petcd.core.raft.logger import DEBUG, INFO, WARNING
from petcd.core.raft.roles import reads
from petcd.core.raft.roles.replication import (
    broadcast_append,
    broadcast_heartbeat,
    maybe_commit,
    maybe_send_append,
    send_append,
    send_timeout_now,
)
from petcd.core.raft.tracking.progress import Progress, ProgressState
from petcd.core.raft.two_voters import must_transfer
from petcd.core.raft.types import ConfChangeV2, Entry, Message

_APP_RESP: Final = MessageType.APP_RESP
_HEARTBEAT_RESP: Final = MessageType.HEARTBEAT_RESP
_PROP: Final = MessageType.PROP
_READ_INDEX: Final = MessageType.READ_INDEX
_PROBE: Final = ProgressState.PROBE


def step(r: Raft, m: Message) -> None:
    """Handle a message of the current term. May raise `ProposalDropped`."""
    kind = m.type
    if kind == _PROP:
        propose(r, m.entries)
    elif kind == _READ_INDEX:
        if m.entries:
            reads.request(r, m.from_, m.entries[0].data)
    elif kind == MessageType.BEAT:
        broadcast_heartbeat(r)
    elif kind == MessageType.CHECK_QUORUM:
        check_quorum(r)
    elif kind != MessageType.FORGET_LEADER:
        _step_about_peer(r, m)


def _step_about_peer(r: Raft, m: Message) -> None:
    """Handle a message that concerns the progress of node `m.from_`."""
    progress = r.tracker.progress.get(m.from_)
    if progress is None:
        if r.logger.level <= DEBUG:
            r.logger.debug(f"{r.id:x} no progress available for {m.from_:x}")
        return
    kind = m.type
    if kind == _APP_RESP:
        progress.recent_active = True
        if m.reject:
            _handle_rejection(r, m, progress)
        elif m.index > r.log.last_index():
            # The follower has committed an entry of another history. No entry has the term 0, so
            # this append shows the contradiction to the follower (see `petcd.core.raft.history`).
            r.send(Message(MessageType.APP, m.from_, index=m.index))
        else:
            handle_acknowledgement(r, m.from_, m.index, progress)
    elif kind == _HEARTBEAT_RESP:
        _handle_heartbeat_resp(r, m, progress)
    elif kind == MessageType.SNAP_STATUS:
        _handle_snapshot_status(r, m, progress)
    elif kind == MessageType.UNREACHABLE:
        progress.unreachable()
        if r.logger.level <= DEBUG:
            r.logger.debug(
                f"{r.id:x} failed to send message to {m.from_:x} "
                f"because it is unreachable [{progress}]"
            )
    elif kind == MessageType.TRANSFER_LEADER:
        _start_transfer(r, m.from_, progress)


# ---- proposals ----


def propose(r: Raft, entries: list[Entry]) -> None:
    """Append proposed entries and replicate them. Only each entry's type and data are used; the
    leader assigns the term and index.

    Raises `ProposalDropped` during a leadership transfer, after this node was removed, or if too
    many bytes are uncommitted. A configuration change that is not allowed at this point is replaced
    by an empty entry.
    """
    if not entries:
        broken(f"leader {r.id:x} received a proposal without entries")
    _check_accepts_proposals(r)
    first = r.log.last_index() + 1
    pending_before = r.pending_conf_index
    own: list[Entry] = []
    try:
        for index, entry in enumerate(entries, first):
            if entry.type != EntryType.NORMAL and not _admit_conf_change(r, entry, index):
                own.append(Entry(0, r.term, index))
            else:
                own.append(Entry(entry.type, r.term, index, entry.data))
        _append_own(r, own)
    except RaftError:
        r.pending_conf_index = pending_before
        raise


def propose_data(r: Raft, payloads: list[bytes]) -> None:
    """Append one normal entry (not a configuration change) for each payload, and replicate the
    entries. This is the fast path of `propose`."""
    if not payloads:
        broken(f"leader {r.id:x} received a proposal without entries")
    _check_accepts_proposals(r)
    first = r.log.last_index() + 1
    term = r.term
    if len(payloads) == 1:
        _append_own(r, [Entry(0, term, first, payloads[0])])
    else:
        _append_own(r, [Entry(0, term, i, data) for i, data in enumerate(payloads, first)])


def _check_accepts_proposals(r: Raft) -> None:
    if r.id not in r.tracker.progress:
        raise ProposalDropped
    if r.lead_transferee != NONE:
        if r.logger.level <= DEBUG:
            r.logger.debug(
                f"{r.id:x} [term {r.term}] transfer leadership to {r.lead_transferee:x} "
                "is in progress; dropping proposal"
            )
        raise ProposalDropped


def _append_own(r: Raft, entries: list[Entry]) -> None:
    """Append and broadcast entries, subject to the limit on uncommitted bytes.

    Entries with an empty payload, such as the entry that leaves a joint configuration, are always
    accepted. A proposal of any size is also accepted while nothing else is uncommitted.
    """
    if r.max_uncommitted_size < NO_LIMIT:
        size = sum([len(entry.data) for entry in entries])
        if r.uncommitted_size > 0 and 0 < size > r.max_uncommitted_size - r.uncommitted_size:
            if r.logger.level <= WARNING:
                r.logger.warning(
                    f"{r.id:x} appending new entries to log would exceed uncommitted entry "
                    "size limit; dropping proposal"
                )
            raise ProposalDropped
        r.uncommitted_size += size
    r.append_entries(entries)
    broadcast_append(r)


def _admit_conf_change(r: Raft, entry: Entry, index: int) -> bool:
    """Return whether a configuration change may be proposed as entry `index`.

    The check is best-effort, because the leader's configuration reflects only applied entries.
    Raises `ConfChangeCorrupt` if the entry cannot be decoded.
    """
    change = decode_conf_change(entry)
    if change is None:
        return True
    wanted = change.as_v2()
    is_joint = r.tracker.config.voters.is_joint()
    reason = ""
    if r.pending_conf_index > r.log.applied:
        reason = (
            f"possible unapplied conf change at index {r.pending_conf_index} "
            f"(applied to {r.log.applied})"
        )
    elif is_joint and wanted.changes:
        reason = "must transition out of joint config first"
    elif not is_joint and not wanted.changes:
        reason = "not in joint state; refusing empty conf change"
    if reason and not r.disable_conf_change_validation:
        if r.logger.level <= INFO:
            r.logger.info(
                f"{r.id:x} ignoring conf change {_describe_change(wanted)} "
                f"at config {r.tracker.config}: {reason}"
            )
        return False
    r.pending_conf_index = index
    return True


def _describe_change(change: ConfChangeV2) -> str:
    text = f"transition:{CONF_CHANGE_TRANSITION_NAMES[change.transition]}"
    for single in change.changes:
        name = CONF_CHANGE_TYPE_NAMES[single.type]
        text += f" changes:{{type:{name} node_id:{single.node_id}}}"
    if change.context:
        text += f" context:{quote(change.context)}"
    return text


# ---- responses -----------------------------------------------------------------------------------


def handle_acknowledgement(r: Raft, node: int, index: int, progress: Progress) -> None:
    """Record that `node` has persisted the leader's log up to `index`.

    `node` is the leader itself when its own disk write has completed.
    """
    if not progress.acknowledge(index):
        return
    log = r.log
    if progress.state != ProgressState.REPLICATE:
        first = log.first_index()
        if progress.can_leave_snapshot(first) and r.logger.level <= DEBUG:
            r.logger.debug(
                f"{r.id:x} recovered from needing snapshot, resumed sending replication "
                f"messages to {node:x} [{progress}]"
            )
        progress.resume_after(index, first)
    else:
        progress.inflights.free_to(index)
    if maybe_commit(r):
        reads.release_pending(r)
        broadcast_append(r)
    elif node != r.id and progress.can_bump_commit(log.committed):
        send_append(r, node)
    if node == r.id:
        return
    # The acknowledgement may have freed space in the inflight window. Send appends until the window
    # is full or no entries are left.
    while maybe_send_append(r, node, False):
        pass
    if node == r.lead_transferee and progress.match == log.last_index():
        if r.logger.level <= INFO:
            r.logger.info(f"{r.id:x} sent MsgTimeoutNow to {node:x} after received MsgAppResp")
        send_timeout_now(r, node)


def _handle_rejection(r: Raft, m: Message, progress: Progress) -> None:
    """Handle a rejected append: `m.from_` does not have the entry that precedes the append.

    The rejection carries a hint: the index and term of the follower's last entry that may match the
    leader's log. The follower picks its last entry whose term is at most the append's `log_term`.
    The leader can often rule out more entries. Terms never decrease along a log, so the logs must
    differ wherever the leader's term is higher than the hint's term. The next probe goes to the
    last index where the leader's term is at most the hint's term. Finding the match therefore takes
    at most one probe per term in the log:

        index       1 2 3 4 5 6 7 8 9
        leader      1 3 3 3 5 5 5 5 5      append after 9 is rejected with hint (6, term 2)
        follower    1 1 1 1 2 2            the next probe is after 1, not after 6
    """
    if r.logger.level <= DEBUG:
        r.logger.debug(
            f"{r.id:x} received MsgAppResp(rejected, hint: (index {m.reject_hint}, "
            f"term {m.log_term})) from {m.from_:x} for index {m.index}"
        )
    hint = m.reject_hint
    if m.log_term > 0:
        hint, _ = r.log.find_conflict_by_term(hint, m.log_term)
    if progress.reject(m.index, hint):
        if r.logger.level <= DEBUG:
            r.logger.debug(f"{r.id:x} decreased progress of {m.from_:x} to [{progress}]")
        if progress.state == ProgressState.REPLICATE:
            progress.become_probe()
        send_append(r, m.from_)


def _handle_heartbeat_resp(r: Raft, m: Message, progress: Progress) -> None:
    """Handle a heartbeat response: mark the follower as active, and count the response toward the
    quorum that confirms pending linearizable reads.

    If the follower lacks entries or is in the PROBE state, the leader also sends it an append, even
    if that append has no entries. This restarts replication if earlier appends were lost.
    """
    if not reads.is_extra_response(r, m.from_, m.context):
        progress.heartbeat_acked()
        if progress.match < r.log.last_index() or progress.state == _PROBE:
            send_append(r, m.from_)
    reads.acknowledge(r, m.from_, m.context)


def _handle_snapshot_status(r: Raft, m: Message, progress: Progress) -> None:
    """Handle the application's report of whether a snapshot was successfully sent to a follower.

    Whether the transfer succeeded or failed, appends to the follower stay paused until the follower
    responds. After a success, the leader waits for the follower to acknowledge the snapshot. After
    a failure, the next heartbeat response ends the pause.
    """
    if progress.state != ProgressState.SNAPSHOT:
        return
    if m.reject:
        progress.snapshot_failed()
        word = "failed"
    else:
        progress.snapshot_sent()
        word = "succeeded"
    if r.logger.level <= DEBUG:
        r.logger.debug(
            f"{r.id:x} snapshot {word}, resumed sending replication messages "
            f"to {m.from_:x} [{progress}]"
        )
    progress.wait_for_contact()


def check_quorum(r: Raft) -> None:
    """Step down unless a quorum was active since the last check (dissertation section 6.2)."""
    if not r.tracker.quorum_active():
        if r.logger.level <= WARNING:
            r.logger.warning(f"{r.id:x} stepped down to follower since quorum is not active")
        r.become_follower(r.term, NONE)
    for one, progress in r.tracker.progress.items():
        if one != r.id:
            progress.recent_active = False


# ---- leadership transfer -------------------------------------------------------------------------


def transfer_before_removal(r: Raft) -> None:
    """Let the other of two voters commit this leader's removal. `two_voters` has the reason."""
    if r.lead_transferee == NONE and must_transfer(r):
        (other,) = r.tracker.config.voters.incoming - {r.id}
        _start_transfer(r, other, r.tracker.progress[other])


def _start_transfer(r: Raft, to: int, progress: Progress) -> None:
    """Transfer leadership to node `to`: bring its log up to date, then make it campaign."""
    if progress.is_learner:
        if r.logger.level <= DEBUG:
            r.logger.debug(f"{r.id:x} is learner. Ignored transferring leadership")
        return
    if r.lead_transferee != NONE:
        if r.lead_transferee == to:
            if r.logger.level <= INFO:
                r.logger.info(
                    f"{r.id:x} [term {r.term}] transfer leadership to {to:x} is in progress, "
                    f"ignores request to same node {to:x}"
                )
            return
        before = r.lead_transferee
        r.lead_transferee = NONE
        if r.logger.level <= INFO:
            r.logger.info(
                f"{r.id:x} [term {r.term}] abort previous transferring leadership to {before:x}"
            )
    if to == r.id:
        if r.logger.level <= DEBUG:
            r.logger.debug(f"{r.id:x} is already leader. Ignored transferring leadership to self")
        return
    if r.logger.level <= INFO:
        r.logger.info(f"{r.id:x} [term {r.term}] starts to transfer leadership to {to:x}")
    r.election_elapsed = 0  # The transfer is aborted if it takes a full election timeout.
    r.lead_transferee = to
    if progress.match == r.log.last_index():
        send_timeout_now(r, to)
        if r.logger.level <= INFO:
            r.logger.info(
                f"{r.id:x} sends MsgTimeoutNow to {to:x} immediately as {to:x} "
                "already has up-to-date log"
            )
    else:
        send_append(r, to)
