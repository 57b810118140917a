"""The leader's view of one node's replication progress, and flow control for that node.

    PROBE      the end of the node's log is unknown: send one append, then wait for a response
    REPLICATE  the logs match: appends are pipelined, and `next` runs ahead of `match`
    SNAPSHOT   the entries that the node needs are compacted: only a snapshot is in flight

        PROBE --ack--> REPLICATE --reject, unreachable--> PROBE
        PROBE, REPLICATE --entries compacted--> SNAPSHOT
        SNAPSHOT --ack from which the leader's log can continue--> REPLICATE
        SNAPSHOT --reported as sent or failed--> PROBE

All transitions are methods of `Progress`; the leader only decides when to call them. Invariants:

* `0 <= match < next`. The entries in (match, next) are in flight.
* In SNAPSHOT, `next == pending_snapshot + 1`.
* `inflights` is used only in REPLICATE and is cleared on every state change.

This module sends no messages and has no access to the log. Source: Raft section 5.3, dissertation
section 10.2.1.
"""

from __future__ import annotations

from typing import Final

from petcd.core.raft.errors import broken
from petcd.core.raft.tracking.inflights import Inflights


class ProgressState:
    """How the leader replicates to a node."""

    PROBE: Final = 0
    REPLICATE: Final = 1
    SNAPSHOT: Final = 2


PROGRESS_STATE_NAMES: Final = ("StateProbe", "StateReplicate", "StateSnapshot")

_PROBE: Final = 0
_REPLICATE: Final = 1
_SNAPSHOT: Final = 2


class Progress:
    """The leader's view of one node: its match index, next index and `ProgressState`."""

    __slots__ = (
        "flow_paused",
        "inflights",
        "is_compared",
        "is_learner",
        "match",
        "next",
        "pending_snapshot",
        "recent_active",
        "sent_commit",
        "state",
    )

    def __init__(
        self,
        match: int,
        next: int,
        inflights: Inflights,
        is_learner: bool = False,
        recent_active: bool = False,
    ) -> None:
        self.match = match
        """Highest index at which the node's log is known to match the leader's."""
        self.next = next
        """Index of the next entry to send."""
        self.inflights = inflights
        self.is_learner = is_learner
        self.recent_active = recent_active
        """Whether the node responded since the last quorum check. Always true for the leader."""
        self.state: int = _PROBE
        self.pending_snapshot = 0
        """Index of the snapshot in flight, or 0 if there is none."""
        self.sent_commit = 0
        """The highest commit index that the leader has sent to the node. The leader lowers this
        value when its appends may have been lost, so that it sends the commit index again."""
        self.flow_paused = False
        """Whether appends are paused until the node responds."""
        self.is_compared = False
        """Whether REPLICATE has sent entries with a context (see `petcd.core.raft.history`)."""

    def restart(self, match: int, next: int) -> None:
        """Reset everything except `is_learner`, for a new term or role."""
        self.match = match
        self.next = next
        self.recent_active = False
        self.sent_commit = 0
        self._enter(_PROBE)

    def copy(self) -> Progress:
        """Return a copy that shares `inflights` with the original, for configuration changes."""
        other = Progress(self.match, self.next, self.inflights, self.is_learner, self.recent_active)
        other.state = self.state
        other.pending_snapshot = self.pending_snapshot
        other.sent_commit = self.sent_commit
        other.flow_paused = self.flow_paused
        return other

    def _enter(self, state: int) -> None:
        self.flow_paused = self.is_compared = False
        self.pending_snapshot = 0
        self.state = state
        self.inflights.clear()

    def become_probe(self) -> None:
        """Enter PROBE. The next append starts after index `match`, or, if the node was in SNAPSHOT
        and the snapshot's index is higher, after that index."""
        base = self.match
        if self.state == _SNAPSHOT and self.pending_snapshot > base:
            base = self.pending_snapshot
        self._enter(_PROBE)
        self.next = base + 1
        self.sent_commit = min(self.sent_commit, base)

    def become_replicate(self) -> None:
        """Enter REPLICATE and pipeline appends from `match + 1`."""
        self._enter(_REPLICATE)
        self.next = self.match + 1

    def become_snapshot(self, index: int) -> None:
        """Enter SNAPSHOT, with a snapshot at `index` in flight."""
        self._enter(_SNAPSHOT)
        self.pending_snapshot = index
        self.next = index + 1
        self.sent_commit = index

    def sent_entries(self, count: int, size_bytes: int) -> None:
        """Record that an append with `count` entries and `size_bytes` of payload was sent."""
        if self.state == _REPLICATE:
            if count:
                self.next += count
                self.inflights.add(self.next - 1, size_bytes)
            self.flow_paused = self.inflights.is_full()
        elif self.state == _PROBE:
            # Pause replication to this node only if the append contained entries. After an empty
            # append, the leader may send entries without waiting for a response.
            if count:
                self.flow_paused = True
        else:
            broken(f"entries were sent to a node in {PROGRESS_STATE_NAMES[self.state]}")

    def can_bump_commit(self, commit: int) -> bool:
        """Return whether sending the commit index `commit` could advance the node's commit index.

        The result is False if the node was already sent a commit index of at least `commit`, or a
        commit index that covers every entry sent to the node.
        """
        return commit > self.sent_commit and self.sent_commit < self.next - 1

    def acknowledge(self, index: int) -> bool:
        """Record that the node's log matches up to `index`. Return False if the ack is stale.

        In PROBE, a repeated acknowledgement of `match` is not considered stale, because it shows
        that the node is reachable again.
        """
        if index > self.match:
            self.match = index
            if self.next <= index:
                self.next = index + 1
            self.flow_paused = False
            return True
        return index == self.match and self.state == _PROBE

    def can_leave_snapshot(self, first_index: int) -> bool:
        """Return whether a node in SNAPSHOT can now catch up from the leader's log, which starts at
        `first_index`.

        The node does not have to reach `pending_snapshot`, because the node may have obtained a
        different snapshot elsewhere.
        """
        return self.state == _SNAPSHOT and self.match + 1 >= first_index

    def resume_after(self, index: int, first_index: int) -> None:
        """Resume replication after the node has acknowledged the entries up to `index`.

        `first_index` is the index of the first entry in the leader's log.
        """
        if self.state == _PROBE:
            self.become_replicate()
        elif self.can_leave_snapshot(first_index):
            self.become_probe()
            self.become_replicate()
        elif self.state == _REPLICATE:
            self.inflights.free_to(index)

    def reject(self, rejected: int, hint: int) -> bool:
        """Record that the node rejected the append whose entries follow index `rejected`.

        `hint` is an index at which the logs may match. Returns False if the rejection is stale,
        which happens when messages are reordered or duplicated. In REPLICATE, this method only
        resets `next` to `match + 1`; the caller must then call `become_probe`.
        """
        if self.state == _REPLICATE:
            if rejected <= self.match:
                return False
            self.next = self.match + 1
        else:
            if self.next - 1 != rejected:
                return False
            self.next = max(min(rejected, hint + 1), self.match + 1)
            self.flow_paused = False
        self.sent_commit = min(self.sent_commit, self.next - 1)
        return True

    def heartbeat_acked(self) -> None:
        """Record a heartbeat response, which allows another append to be sent."""
        self.recent_active = True
        self.flow_paused = False

    def snapshot_sent(self) -> None:
        """Record that the snapshot was sent. The next probe starts after the snapshot."""
        self.become_probe()

    def snapshot_failed(self) -> None:
        """Record that the snapshot was lost. The next probe starts after `match`."""
        self.pending_snapshot = 0
        self.become_probe()

    def wait_for_contact(self) -> None:
        """Pause appends until the node responds."""
        self.flow_paused = True

    def unreachable(self) -> None:
        """Record that the node is unreachable. If it is in REPLICATE, switch to PROBE, because the
        appends in flight are probably lost."""
        if self.state == _REPLICATE:
            self.become_probe()

    def is_paused(self) -> bool:
        """Return whether appends to this node are paused."""
        return self.flow_paused or self.state == _SNAPSHOT

    def __str__(self) -> str:
        text = f"{PROGRESS_STATE_NAMES[self.state]} match={self.match} next={self.next}"
        if self.is_learner:
            text += " learner"
        if self.is_paused():
            text += " paused"
        if self.pending_snapshot > 0:
            text += f" pendingSnap={self.pending_snapshot}"
        if not self.recent_active:
            text += " inactive"
        if self.inflights.count > 0:
            text += f" inflight={self.inflights.count}"
            if self.inflights.is_full():
                text += "[full]"
        return text
