"""Message handling for followers, which replicate the leader's log and forward requests to it.

Source: Raft sections 5.3 and 7. A follower that rejects an append includes a hint of where the logs
may match, which refines the optimization in dissertation section 3.5.
"""

from __future__ import annotations

from petcd.core.raft.core import Raft
from petcd.core.raft.errors import ProposalDropped
from petcd.core.raft.history import check_append, check_snapshot, check_term
from petcd.core.raft.kinds import NONE, MessageType, ReadOnlyOption
from petcd.core.raft.logger import DEBUG, ERROR, INFO
from petcd.core.raft.membership import restore_snapshot
from petcd.core.raft.roles.election import TRANSFER, start_election
from petcd.core.raft.types import Message, ReadState, Snapshot


def step(r: Raft, m: Message) -> None:
    """Handle a message of the current term. May raise `ProposalDropped`."""
    kind = m.type
    if kind == MessageType.APP:
        _record_leader_contact(r, m)
        handle_append(r, m)
    elif kind == MessageType.HEARTBEAT:
        _record_leader_contact(r, m)
        handle_heartbeat(r, m)
    elif kind == MessageType.SNAP:
        _record_leader_contact(r, m)
        handle_snapshot(r, m)
    elif kind == MessageType.PROP:
        _forward_proposal(r, m)
    elif kind == MessageType.READ_INDEX:
        _forward(r, m, "index reading msg")
    elif kind == MessageType.READ_INDEX_RESP:
        _take_read_state(r, m)
    elif kind == MessageType.TRANSFER_LEADER:
        _forward(r, m, "leader transfer msg")
    elif kind == MessageType.TIMEOUT_NOW:
        if r.logger.level <= INFO:
            r.logger.info(
                f"{r.id:x} [term {r.term}] received MsgTimeoutNow from {m.from_:x} "
                "and starts an election to get leadership."
            )
        # A leadership transfer skips the pre-vote, which only guards against disruption by a node
        # that was partitioned.
        start_election(r, TRANSFER)
    elif kind == MessageType.FORGET_LEADER:
        _forget_leader(r)


def _record_leader_contact(r: Raft, m: Message) -> None:
    r.election_elapsed = 0
    r.lead = m.from_


# ---- messages from the leader (also used by a candidate that has just stepped down) --------------


def handle_append(r: Raft, m: Message) -> None:
    """Append the leader's entries, or reject them with a hint of where the logs may match.

    The hint is the last index at or before `m.index` whose term is at most `m.log_term`. Between
    the hint and `m.index`, this node's entries have terms above `m.log_term`, whereas the leader's
    entries have terms of at most `m.log_term`. The two logs cannot match at those indexes, so the
    leader need not probe them.

    Raises `OtherHistory` before the log changes.
    """
    log = r.log
    if m.context or m.index < log.last_index():
        check_append(log, m)
    if m.index < log.committed:
        r.send(Message(MessageType.APP_RESP, m.from_, index=log.committed))
        return
    last = log.maybe_append(m.index, m.log_term, m.entries, m.commit)
    if last >= 0:
        r.send(Message(MessageType.APP_RESP, m.from_, index=last))
        return
    check_term(log, m.from_, m.index, m.log_term)
    if r.logger.level <= DEBUG:
        r.logger.debug(
            f"{r.id:x} [logterm: {log.term_or_zero(m.index)}, index: {m.index}] rejected MsgApp "
            f"[logterm: {m.log_term}, index: {m.index}] from {m.from_:x}"
        )
    hint, hint_term = log.find_conflict_by_term(min(m.index, log.last_index()), m.log_term)
    r.send(
        Message(
            MessageType.APP_RESP,
            m.from_,
            log_term=hint_term,
            index=m.index,
            reject=True,
            reject_hint=hint,
        )
    )


def handle_heartbeat(r: Raft, m: Message) -> None:
    """Update the commit index and respond, echoing the heartbeat's context."""
    r.log.commit_to(m.commit)
    r.send(Message(MessageType.HEARTBEAT_RESP, m.from_, context=m.context))


def handle_snapshot(r: Raft, m: Message) -> None:
    """Restore the leader's snapshot and acknowledge its index. If this node ignores the snapshot,
    for example because it is outdated, acknowledge this node's commit index instead."""
    snapshot = Snapshot() if m.snapshot is None else m.snapshot
    meta = snapshot.metadata
    check_snapshot(r.log, m, meta.index, meta.term)
    restored = restore_snapshot(r, snapshot)
    if r.logger.level <= INFO:
        r.logger.info(
            f"{r.id:x} [commit: {r.log.committed}] {'restored' if restored else 'ignored'} "
            f"snapshot [index: {meta.index}, term: {meta.term}]"
        )
    index = r.log.last_index() if restored else r.log.committed
    r.send(Message(MessageType.APP_RESP, m.from_, index=index))


# ---- messages to the leader ----------------------------------------------------------------------


def _forward_proposal(r: Raft, m: Message) -> None:
    if r.lead == NONE:
        if r.logger.level <= INFO:
            r.logger.info(f"{r.id:x} no leader at term {r.term}; dropping proposal")
        raise ProposalDropped
    if r.disable_proposal_forwarding:
        if r.logger.level <= INFO:
            r.logger.info(
                f"{r.id:x} not forwarding to leader {r.lead:x} at term {r.term}; dropping proposal"
            )
        raise ProposalDropped
    r.send(Message(MessageType.PROP, r.lead, m.from_, entries=m.entries))


def _forward(r: Raft, m: Message, what: str) -> None:
    """Forward a request to the leader, keeping the original sender's ID."""
    if r.lead == NONE:
        if r.logger.level <= INFO:
            r.logger.info(f"{r.id:x} no leader at term {r.term}; dropping {what}")
        return
    r.send(Message(m.type, r.lead, m.from_, entries=m.entries, context=m.context))


def _take_read_state(r: Raft, m: Message) -> None:
    if len(m.entries) != 1:
        if r.logger.level <= ERROR:
            r.logger.error(
                f"{r.id:x} invalid format of MsgReadIndexResp from {m.from_:x}, "
                f"entries count: {len(m.entries)}"
            )
        return
    r.read_states.append(ReadState(m.index, m.entries[0].data))


def _forget_leader(r: Raft) -> None:
    """Forget the current leader, so that this node can grant votes immediately.

    Ignored with lease-based reads, because the leader's lease relies on followers not voting.
    """
    if r.read_only.option == ReadOnlyOption.LEASE_BASED:
        if r.logger.level <= ERROR:
            r.logger.error("ignoring MsgForgetLeader due to ReadOnlyLeaseBased")
    elif r.lead != NONE:
        if r.logger.level <= INFO:
            r.logger.info(f"{r.id:x} forgetting leader {r.lead:x} at term {r.term}")
        r.lead = NONE
