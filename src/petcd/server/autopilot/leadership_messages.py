"""The bodies of `POST /petcd/leadership`, with which the leader asks a voter whether it could lead.

Only petcd members serve the request.
"""

from petcd.wire.codec import BOOL, OPTIONAL, PACKED, UINT64, Message, field

LEADERSHIP_PATH = "/petcd/leadership"


class Poll(Message):
    """The leader's request.

    Attributes:
        wants_probes: The voter should measure its disk even if it has nothing to write.
        moved_to: The target of a MoveLeader request that the leader is carrying out, or 0.
    """

    wants_probes: bool = field(1, BOOL)
    moved_to: int = field(2, UINT64)


class Report(Message):
    """A voter's state, and the hold-down periods that this voter knows at first hand.

    A member never repeats what it read in another member's report, so each period ends on time.

    Attributes:
        priority: The member's `--leader-priority`.
        term: The member's Raft term.
        applied_index: The index of the last entry that the member has applied.
        sync_us: The duration of a WAL sync in microseconds, or None if there are too few samples.
        is_unavailable: The member is shutting down, or a CORRUPT alarm names the member.
        connected: The voters to which the member is connected, including the member itself.
        unfit: The members that stepped down because of their disk, or failed to take over.
        unstable: The members that were replaced by an election while they were the leader.
        moved_to: The target of a recent MoveLeader request, or 0.
    """

    priority: int = field(1, UINT64)
    term: int = field(2, UINT64)
    applied_index: int = field(3, UINT64)
    sync_us: int | None = field(4, UINT64, OPTIONAL)
    is_unavailable: bool = field(5, BOOL)
    connected: list[int] = field(6, UINT64, PACKED)
    unfit: list[int] = field(7, UINT64, PACKED)
    unstable: list[int] = field(8, UINT64, PACKED)
    moved_to: int = field(9, UINT64)
