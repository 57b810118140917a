"""Decides whether a cluster has all writes of a member's data. It does no I/O.

Data of the cluster's own timeline has no committed entry that the cluster lacks. Data of another
timeline is covered only if `petcd apply --recover` made the cluster from that timeline, directly or
through earlier recoveries, and if the data's log ends no later than the recovered copy:

* A recovered log has every entry that was committed in an earlier term, and all earlier entries of
  its last term (the Raft paper's Leader Completeness and Log Matching properties).
* A restored backup has every committed entry up to its index.

Revisions give only the number for the message. They cannot decide, because a deposed leader's log
has other writes at the same revisions, and because users, leases and v2 keys have no revisions.
"""

from collections.abc import Sequence

from petcd.tools.cluster_files.description import Recovery
from petcd.tools.recover.copies import Backup, Log
from petcd.tools.recover.survivor import REVISION_BUMP


def recovery_from(copy: Log | Backup) -> Recovery:
    """Return the record of a recovery from `copy` whose cluster has not started yet."""
    term = copy.term if isinstance(copy, Log) else 0
    return Recovery(
        parent=copy.timeline, child="", revision=copy.revision, term=term, index=copy.index
    )


def is_same_history(log: Log, cluster: Log) -> bool:
    """Recovered data keeps its parent's timeline until it starts, but its revision is bumped."""
    is_bumped = log.revision > cluster.revision + REVISION_BUMP // 2
    is_same = (log.timeline, log.cluster_id) == (cluster.timeline, cluster.cluster_id)
    return is_same and not is_bumped


def missing_writes(log: Log, timeline: str, recoveries: Sequence[Recovery]) -> str:
    """Describe the writes in `log` that the other history `timeline` may lack, or return ""."""
    for recovery in reversed(recoveries):
        if recovery["child"] != timeline:
            continue
        if recovery["parent"] == log.timeline:
            return _writes_after(recovery, log)
        timeline = recovery["parent"]
    return (
        f"has data of another history (timeline {log.timeline}, revision {log.revision}), with an "
        "unknown number of writes that the cluster lacks"
    )


def _writes_after(recovery: Recovery, log: Log) -> str:
    if recovery["term"]:
        is_covered = (log.term, log.index) <= (recovery["term"], recovery["index"])
    else:
        is_covered = log.index <= recovery["index"]
    if is_covered:
        return ""
    if (count := log.revision - recovery["revision"]) > 0:
        return (
            f"has {count} later {'write' if count == 1 else 'writes'} that the recovered cluster "
            f"lacks (revisions {recovery['revision'] + 1} to {log.revision})"
        )
    return (
        "has no later revision than the recovered cluster, but later log entries, which may be "
        "only elections, or writes such as changes of users, leases and v2 keys"
    )
