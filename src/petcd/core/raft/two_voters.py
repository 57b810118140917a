"""The rule for removing one of two voters: the remaining voter learns of the commit first.

A configuration takes effect when it is applied. Until the remaining voter knows that the removal is
committed, it therefore needs the other voter for every election. A removed voter exits as soon as
it learns of the commit. If it learned first, a lost message or a power loss would leave the
remaining voter without a quorum for good. etcd has this fault. petcd prevents it in two places:

* A leader never commits its own removal, but transfers the leadership to the other voter.
* The remaining voter sends no message until the commit index of the removal is durable.

Both only delay a step, so Raft's safety is unaffected. After the first, nothing commits until the
remaining voter has won an election. The rule holds only if both voters follow it.
Of three or more voters, the rest are a quorum of the old voters too.
"""

from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.kinds import NONE, ConfChangeType
from petcd.core.raft.state import State


def must_stay_silent(state: State) -> bool:
    """Return whether the other of two voters is removed by a commit that is not synced yet."""
    removed_id = removed_voter(state, state.log.synced_commit, state.log.committed)
    return removed_id != NONE and removed_id != state.id


def removed_voter(state: State, after: int, last: int) -> int:
    """Return the one of two voters that the unapplied entries in (after, last] remove, or NONE."""
    voters, log = state.config.voters, state.log
    if not log.changes or len(voters) != 2:
        return NONE
    for index in log.changes:
        change = decode_conf_change(log.entry(index)) if after < index <= last else None
        if change and change.type == ConfChangeType.REMOVE_NODE and change.node_id in voters:
            return change.node_id
    return NONE
