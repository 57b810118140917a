"""Exceptions of the raft package.

A `RaftError` is an expected outcome that the caller must handle, such as a
dropped proposal or a compacted index. `InvariantBroken` indicates a bug or a corrupt log.
`InvariantBroken` is never caught, so the process exits instead of writing wrong data.
`OtherHistory` is neither: the node is intact, but must not follow this leader.
"""

from __future__ import annotations

from typing import NoReturn

from petcd.base.reasons import ANOTHER_HISTORY


class RaftError(Exception):
    """Base class of expected errors. The texts that begin with `raft` occur in etcd's traces."""


class ProposalDropped(RaftError):
    """The proposal was dropped.

    Possible causes: there is no leader, forwarding is disabled, a leadership transfer is in
    progress, or too many bytes are uncommitted.
    """

    def __init__(self) -> None:
        super().__init__("raft proposal dropped")


class StepLocalMessage(RaftError):
    """A message of a local-only type was received from another node."""

    def __init__(self) -> None:
        super().__init__("another node sent a local-only message")


class StepPeerNotFound(RaftError):
    """A response arrived from a node that is not in the configuration."""

    def __init__(self, peer: int) -> None:
        self.peer = peer
        super().__init__("raft: cannot step as peer not found")


class Compacted(RaftError):
    """The requested index precedes the first entry that the log still holds."""

    def __init__(self) -> None:
        super().__init__("the entry has been compacted")


class Unavailable(RaftError):
    """The requested index is past the last entry of the log."""

    def __init__(self) -> None:
        super().__init__("the log ends before the entry")


class SnapshotOutOfDate(RaftError):
    """The snapshot is not newer than the existing snapshot."""

    def __init__(self) -> None:
        super().__init__("the storage has a snapshot that is at least as new")


class SnapshotTemporarilyUnavailable(RaftError):
    """The storage needs time to prepare a snapshot. Raft retries later."""

    def __init__(self) -> None:
        super().__init__("the storage is still preparing a snapshot")


class ConfChangeRejected(RaftError):
    """The configuration change would violate a configuration invariant."""


class ConfChangeCorrupt(RaftError):
    """The payload of a configuration change entry cannot be decoded."""


class InvariantBroken(AssertionError):
    """An internal Raft invariant was violated, which indicates a bug or a corrupt log. This
    exception is never caught, so the process exits."""


class AcknowledgedEntriesLost(InvariantBroken):
    """The leader has committed entries that this node has acknowledged, but no longer has."""


class OtherHistory(Exception):
    """A leader has this member's cluster ID, but contradicts `what`, such as "log entry 7"."""

    def __init__(self, leader_id: int, what: str) -> None:
        self.leader_id = leader_id
        super().__init__(
            f"the leader {leader_id:x} has {ANOTHER_HISTORY}, which contradicts this member's "
            f"{what}: disks were rolled back, wiped or restored. This member may have the only "
            "copy of some writes. To continue with its data, stop all members and run `petcd "
            "recover` here. Otherwise, move the data directory away and start it with --join"
        )


def broken(text: str) -> NoReturn:
    """Raise `InvariantBroken`. `text` names the violated invariant and the values involved."""
    raise InvariantBroken(text)
