"""The exceptions of Raft.

A `RaftError` rejects an input, and the node continues. `InvariantBroken` indicates a bug or a
corrupt log, and ends the process before it writes wrong data. `OtherHistory` is neither: the node
is intact, but must not follow this leader.
"""

from typing import NoReturn

from petcd.base.data_faults import Fault


class RaftError(Exception):
    """The base class of the errors that reject an input."""


class ProposalDropped(RaftError):
    """There is no leader, or the leader is transferring its leadership or has been removed."""


class StepPeerNotFound(RaftError):
    """A response came from a sender outside the configuration."""


class ConfChangeCorrupt(RaftError):
    """A membership change cannot be decoded."""


class JointConsensus(ConfChangeCorrupt):
    """An entry or a stored configuration uses joint consensus."""

    def __init__(self, where: str) -> None:
        super().__init__(
            f"{where} uses joint consensus, which neither petcd nor etcd 3.5 to 3.7 supports; "
            "check that every member runs one of these versions"
        )


class InvariantBroken(AssertionError):
    """The node's state is impossible."""


class AcknowledgedEntriesLost(InvariantBroken):
    """The leader has committed entries that this node has acknowledged, but no longer has."""

    fault = Fault.OUTDATED


class OtherHistory(Exception):
    """A leader has this member's cluster ID, but contradicts `what`, such as "log entry 7"."""

    fault = Fault.OTHER_HISTORY

    def __init__(self, leader_id: int, what: str) -> None:
        self.leader_id = leader_id
        super().__init__(
            f"the leader {leader_id:x} has another history, which contradicts this member's "
            f"{what}: disks were rolled back, wiped or restored. This member may have the only "
            "copy of some writes. To continue with its data, stop all members and run `petcd "
            "recover` here. Otherwise, move the data directory away and start it with --join"
        )


def broken(text: str) -> NoReturn:
    """Raise `InvariantBroken`. `text` names the violated invariant and the values involved."""
    raise InvariantBroken(text)
