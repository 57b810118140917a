"""The rule for removing one of two voters: the remaining voter learns of the commit first.

A configuration takes effect when it is applied. Until the remaining voter knows that the removal is
committed, it therefore needs the other voter for every election. A removed voter exits as soon as
it learns of the commit. If it learned first, a lost message or a power loss would leave the
remaining voter without a quorum for good. etcd has this fault. petcd prevents it in two places:

* A leader never commits its own removal, but transfers the leadership to the other voter.
* The application sends no message until the commit index of the removal is durable.

Both only delay a step, so Raft's safety is unaffected. After the first, nothing commits until the
remaining voter has won an election. The rule holds only if both voters follow it.
Of three or more voters, the rest are a quorum of the old voters too.
"""

from petcd.core.raft.changes import decode_v1
from petcd.core.raft.core import Raft
from petcd.core.raft.kinds import NO_LIMIT, NONE, ConfChangeType, EntryType


def must_transfer(r: Raft) -> bool:
    """Return whether the leader's next commit would remove it from two voters."""
    committed = r.log.committed
    return (
        r.pending_conf_index > committed
        and _removed_voter(r, committed, r.tracker.committed()) == r.id
    )


def must_sync_commit(r: Raft, stored_commit: int) -> bool:
    """Return whether the other of two voters was removed after the commit index `stored_commit`."""
    removed = _removed_voter(r, stored_commit, r.log.committed)
    return removed not in (NONE, r.id)


def _removed_voter(r: Raft, after: int, last: int) -> int:
    """Return the one of two voters that the entries (after, last] remove, or NONE."""
    voters = r.tracker.config.voters
    if len(voters.incoming) != 2 or voters.outgoing or after >= last:
        return NONE
    for entry in r.log.slice(max(after + 1, r.log.first_index()), last + 1, NO_LIMIT):
        if entry.type == EntryType.CONF_CHANGE:
            change = decode_v1(entry.data)
            if change.type == ConfChangeType.REMOVE_NODE and change.node_id in voters.incoming:
                return change.node_id
    return NONE
