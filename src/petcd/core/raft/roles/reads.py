"""The leader's side of ReadIndex: finds the index that must be applied before a read is served.

    1. The leader must have committed an entry of its own term, because until then it does not
       know what earlier leaders committed. Reads wait for that commit.
    2. The read index is the commit index when the read arrives, or when the wait in step 1 ends.
    3. With SAFE, a quorum must respond to heartbeats sent after the read arrived, which confirms
       that there is no newer leader. LEASE_BASED relies on the leader's lease instead. A leader
       that is the only voter needs no confirmation.

A heartbeat response shows that its sender was in no later term after the read began. A follower
that requests a read shows the same by accepting the response, because a node ignores messages of
earlier terms. With SAFE_LEAN, such a follower and the leader can therefore be the quorum.

Waiting reads are dropped when the node loses leadership. The caller retries with a new context.

Source: dissertation section 6.4 (and 6.4.1 for leases).
"""

from __future__ import annotations

from petcd.core.raft.core import Raft
from petcd.core.raft.kinds import NONE, MessageType, ReadOnlyOption
from petcd.core.raft.read_only import ReadRequest
from petcd.core.raft.roles.replication import broadcast_heartbeat
from petcd.core.raft.tracking.quorum import VoteResult
from petcd.core.raft.types import Entry, Message, ReadState


def request(r: Raft, from_: int, context: bytes) -> None:
    """Handle a read request from node `from_`, which is 0 for a local request."""
    if not r.committed_in_term():
        r.pending_reads.append(ReadRequest(from_, context))
    elif _is_only_voter(r):
        _answer(r, from_, context, r.log.committed)
    else:
        _confirm(r, ReadRequest(from_, context))


def release_pending(r: Raft) -> None:
    """Process the reads that were waiting for the leader's first commit in its term."""
    if not r.pending_reads or not r.committed_in_term():
        return
    pending = r.pending_reads
    r.pending_reads = []
    for each in pending:
        if _is_only_voter(r):
            _answer(r, each.from_, each.context, r.log.committed)
        else:
            _confirm(r, each)


def acknowledge(r: Raft, node: int, context: bytes) -> None:
    """Record a heartbeat response from `node` and respond to the reads that it confirms."""
    if r.read_only.option != ReadOnlyOption.LEASE_BASED and context:
        r.read_only.acknowledge(node, context)
        respond_to_confirmed(r)


def is_extra_response(r: Raft, node: int, context: bytes) -> bool:
    """Record a heartbeat response. Return whether it must only confirm reads.

    A heartbeat response normally makes the leader repeat an append, which can have a megabyte. With
    SAFE_LEAN, reads do not raise the rate of those appends above one per heartbeat interval.
    """
    read_only = r.read_only
    is_extra = bool(context) and node in read_only.responded
    read_only.responded.add(node)
    return is_extra and read_only.option == ReadOnlyOption.SAFE_LEAN


def respond_to_confirmed(r: Raft) -> None:
    """Respond to the waiting reads that a quorum of the active configuration has confirmed."""
    for each in r.read_only.take_confirmed(r.tracker.config.voters):
        _answer(r, each.from_, each.context, each.index)


def _is_only_voter(r: Raft) -> bool:
    """Return whether this node is the only voter.

    False for a leader that has removed itself, even if only one voter remains: the remaining voter
    may already have elected itself as the new leader.
    """
    return r.tracker.is_singleton and r.id in r.tracker.config.voters.incoming


def _is_quorum_with(r: Raft, requester: int) -> bool:
    return r.tracker.config.voters.vote_result({r.id: True, requester: True}) == VoteResult.WON


def _confirm(r: Raft, read: ReadRequest) -> None:
    option = r.read_only.option
    if option == ReadOnlyOption.LEASE_BASED or (
        option == ReadOnlyOption.SAFE_LEAN and _is_quorum_with(r, read.from_)
    ):
        _answer(r, read.from_, read.context, r.log.committed)
        return
    r.read_only.add(read, r.log.committed)
    r.read_only.acknowledge(r.id, r.read_only.heartbeat_context())
    broadcast_heartbeat(r)


def _answer(r: Raft, from_: int, context: bytes, index: int) -> None:
    if from_ == NONE or from_ == r.id:
        r.read_states.append(ReadState(index, context))
        return
    entries = [Entry(data=context)]
    r.send(Message(MessageType.READ_INDEX_RESP, from_, index=index, entries=entries))
