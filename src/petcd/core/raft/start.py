"""Creates a node from existing storage, or bootstraps a new group."""

from __future__ import annotations

from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.config import Config
from petcd.core.raft.core import Raft
from petcd.core.raft.errors import broken
from petcd.core.raft.kinds import NONE, ConfChangeType
from petcd.core.raft.logger import INFO
from petcd.core.raft.membership import apply_conf_change, load_conf_state
from petcd.core.raft.types import ConfChange, Entry, HardState


class Peer:
    """An initial member: its ID, and the context that its ADD_NODE entry carries."""

    __slots__ = ("context", "id")

    def __init__(self, id: int, context: bytes = b"") -> None:
        self.id = id
        self.context = context


def make_raft(config: Config) -> Raft:
    """Create a follower from the state in storage. Raises `ValueError` for invalid settings."""
    config.validate()
    hard, conf = config.storage.initial_state()
    r = Raft(config)
    log = r.log
    last, last_term = log.last_index(), log.last_term()
    load_conf_state(r, conf)
    if not hard.is_empty():
        _load_hard_state(r, hard)
    if config.applied > log.applied:
        log.commit_to(config.applied)
        log.applied_to(config.applied, 0)
    r.become_follower(r.term, NONE)
    if r.logger.level <= INFO:
        voters = ",".join([f"{one:x}" for one in sorted(r.tracker.config.voters.ids())])
        r.logger.info(
            f"newRaft {r.id:x} [peers: [{voters}], term: {r.term}, commit: {log.committed}, "
            f"applied: {log.applied}, lastindex: {last}, lastterm: {last_term}]"
        )
    return r


def _load_hard_state(r: Raft, hard: HardState) -> None:
    """Restore the term, vote and commit index.

    A stored commit index below the snapshot's index is harmless and is ignored. It can occur
    because the commit index is not always fsynced, and every entry that is in a snapshot or was
    applied is known to be committed. A commit index past the end of the log is fatal, because it
    means that this node lost entries it may have acknowledged.
    """
    log = r.log
    if hard.commit > log.last_index():
        broken(
            f"the stored commit index {hard.commit} of node {r.id:x} is past "
            f"its last entry, {log.last_index()}"
        )
    log.commit_to(hard.commit)
    r.term = hard.term
    r.vote = hard.vote


def bootstrap(r: Raft, peers: list[Peer]) -> None:
    """Bootstrap a group: start the log with one committed ADD_NODE entry per peer, in term 1.

    Every initial member must be given the same peers in the same order. Raises `ValueError` if
    there are no peers or the storage is not empty. The ADD_NODE changes take effect immediately and
    are also returned as committed entries, so that the application sees them. The node may campaign
    once those entries are applied.
    """
    if not peers:
        raise ValueError("a new group needs at least one peer")
    if r.log.storage.last_index() != 0:
        raise ValueError("a new group needs an empty log")
    r.become_follower(1, NONE)
    entries = []
    for index, peer in enumerate(peers, 1):
        change = ConfChange(ConfChangeType.ADD_NODE, peer.id, peer.context)
        kind, data = encode_conf_change(change)
        entries.append(Entry(kind, 1, index, data))
    r.log.append(entries)
    r.log.committed = len(entries)
    for peer in peers:
        apply_conf_change(r, ConfChange(ConfChangeType.ADD_NODE, peer.id).as_v2())
