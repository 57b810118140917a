"""Activates a configuration, from an applied change or from a snapshot.

A configuration takes effect on a node when its entry is applied. In the dissertation (section 4.1),
it takes effect when the entry is appended. Both approaches are safe provided that no change is
proposed while an earlier change is unapplied, which the leader enforces.
"""

from __future__ import annotations

from petcd.core.raft.changer import Changer, Configuration
from petcd.core.raft.core import Raft
from petcd.core.raft.errors import ConfChangeRejected, broken
from petcd.core.raft.kinds import NONE, StateType
from petcd.core.raft.logger import INFO, WARNING
from petcd.core.raft.roles.reads import respond_to_confirmed
from petcd.core.raft.roles.replication import broadcast_append, maybe_commit, send_pending_appends
from petcd.core.raft.types import ConfChangeV2, ConfState, Snapshot


def apply_conf_change(r: Raft, change: ConfChangeV2) -> ConfState:
    """Apply a committed configuration change and return the resulting configuration.

    An invalid change raises `InvariantBroken`: either the members have diverged or the change was
    never validated. The application may reject a change by its own rules before it calls this
    function.

    If a snapshot is waiting to be installed, the change is ignored. The change is older than that
    snapshot, and the snapshot's configuration is already active.
    """
    if r.log.unstable.snapshot is not None:
        return r.tracker.config.conf_state()
    changer = Changer(r.tracker, r.log.last_index())
    try:
        if change.leaves_joint():
            configuration = changer.leave_joint()
        elif change.uses_joint():
            configuration = changer.enter_joint(change.leaves_automatically(), change.changes)
        else:
            configuration = changer.simple(change.changes)
    except ConfChangeRejected as why:
        broken(str(why))
    return switch_to(r, configuration)


def switch_to(r: Raft, configuration: Configuration) -> ConfState:
    """Activate a configuration and update this node's role and replication accordingly."""
    r.tracker.install(*configuration)
    if r.logger.level <= INFO:
        r.logger.info(f"{r.id:x} switched to configuration {r.tracker.config}")
    state = r.tracker.config.conf_state()
    own = r.tracker.progress.get(r.id)
    r.is_learner = own is not None and own.is_learner
    if r.state == StateType.LEADER:
        if own is None or own.is_learner:
            if r.step_down_on_removal:
                r.become_follower(r.term, NONE)
        elif state.voters:
            _update_leader(r)
    return state


def _update_leader(r: Raft) -> None:
    """Update a leader after a configuration change.

    If the quorum became smaller, the acknowledgements received so far may now suffice to commit
    entries and to confirm reads. The leader sends an append to each new node immediately. A
    leadership transfer to a node that is no longer a voter is aborted.
    """
    if maybe_commit(r):
        broadcast_append(r)
    else:
        send_pending_appends(r)
    respond_to_confirmed(r)
    if r.lead_transferee != NONE and r.lead_transferee not in r.tracker.config.voters.ids():
        r.lead_transferee = NONE


def load_conf_state(r: Raft, state: ConfState) -> None:
    """Replace the active configuration with the one from a snapshot."""
    result = switch_to(r, Changer(r.tracker, r.log.last_index()).restore(state))
    if not state.is_equivalent(result):
        broken(f"a stored configuration is inconsistent: {state} was loaded as {result}")


def restore_snapshot(r: Raft, snapshot: Snapshot) -> bool:
    """Replace the log and configuration with a snapshot, and return whether they were replaced.

    The snapshot is ignored if its index is already committed, if this node is not a follower, or if
    its configuration lacks this node. If the log already contains the snapshot's last entry, only
    the commit index advances.
    """
    meta = snapshot.metadata
    log = r.log
    if meta.index <= log.committed:
        return False
    if r.state != StateType.FOLLOWER:
        if r.logger.level <= WARNING:
            r.logger.warning(f"{r.id:x} ignored a snapshot, because it is not a follower")
        r.become_follower(r.term + 1, NONE)
        return False
    conf = meta.conf_state
    if r.id not in conf.voters + conf.learners + conf.voters_outgoing:
        if r.logger.level <= WARNING:
            r.logger.warning(
                f"{r.id:x} ignored a snapshot whose configuration omits it: {_prototext(conf)}"
            )
        return False
    last, last_term = log.last_index(), log.last_term()
    if log.match_term(meta.index, meta.term):
        if r.logger.level <= INFO:
            r.logger.info(
                f"{r.id:x} [commit: {log.committed}, lastindex: {last}, lastterm: {last_term}] "
                f"fast-forwarded commit to snapshot [index: {meta.index}, term: {meta.term}]"
            )
        log.commit_to(meta.index)
        return False
    log.restore(snapshot)
    load_conf_state(r, conf)
    if r.logger.level <= INFO:
        r.logger.info(
            f"{r.id:x} [commit: {log.committed}, lastindex: {log.last_index()}, "
            f"lastterm: {log.last_term()}] restored snapshot "
            f"[index: {meta.index}, term: {meta.term}]"
        )
    return True


def _prototext(conf: ConfState) -> str:
    """Format the configuration in protobuf text format, on one line."""
    fields = (
        ("voters", conf.voters),
        ("learners", conf.learners),
        ("voters_outgoing", conf.voters_outgoing),
        ("learners_next", conf.learners_next),
    )
    parts = [f"{name}:{one}" for name, ids in fields for one in ids]
    parts.append(f"auto_leave:{'true' if conf.auto_leave else 'false'}")
    return " ".join(parts)
