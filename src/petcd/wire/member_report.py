"""The request and the response with which a member is asked about its condition.

`server.peers.peer_table` sends the request. etcd responds with status 404, and petcd 0.7.0 always
returns only the history. A section that was requested may therefore be absent.
"""

from enum import IntFlag
from typing import Final

from petcd.wire.codec import BOOL, INT64, OPTIONAL, PACKED, REPEATED, UINT64, Message, field
from petcd.wire.doctor import MemberFacts
from petcd.wire.maintenance import StatusResponse
from petcd.wire.retention import BackupHold

# The path and the history's field numbers must stay. petcd 0.7.0 would take a missing history as
# consent to an early compaction, and as a full disk.
REPORT_PATH: Final = "/petcd/history"


class Section(IntFlag):
    """The optional parts of a `MemberReport`."""

    HISTORY = 1
    LEADERSHIP = 2
    STATUS = 4
    FACTS = 8
    POSITION = 16


class ReportRequest(Message):
    """Asks for a `MemberReport`.

    Attributes:
        sections: The wanted `Section` bits. A request without any asks for the history.
        wants_probes: The voter should measure its disk even if it has nothing to write.
        moved_to: The target of a MoveLeader request that the leader is carrying out, or 0.
    """

    sections: int = field(1, UINT64)
    wants_probes: bool = field(2, BOOL)
    moved_to: int = field(3, UINT64)


class LeadershipReport(Message):
    """A voter's state, and the hold-down periods that this voter knows at first hand.

    A member never repeats what it read in another member's report, so each period ends on time.

    Attributes:
        priority: The member's `--leader-priority`.
        term: The member's Raft term.
        applied_index: The index of the last entry that the member has applied.
        sync_us: The duration of a WAL sync in microseconds, or None if there are too few samples.
        is_unavailable: The member is shutting down, has a full disk, or has a CORRUPT alarm.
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


class PositionReport(Message):
    """The last entry of a member's Raft log, by which `petcd recover` compares the survivors.

    Attributes:
        is_empty: The member has bootstrapped without keys, and has never had a leader.
        is_repairing: The member runs no Raft, and waits for a copy of a peer's database.
    """

    term: int = field(1, UINT64)
    index: int = field(2, UINT64)
    is_empty: bool = field(3, BOOL)
    is_repairing: bool = field(4, BOOL)


class MemberReport(Message):
    """One member's condition. Fields 3 to 12 are its history (see `server.retention`).

    ``revisions[n]`` is at least ``ages_ms[n]`` old.
    ``v2_bytes`` estimates the history after ``compact_revision`` that v2 requests wrote.
    ``has_retention`` is true if an operator has set the member's retention. ``disk_quota_bytes``
    is 1 if the member's disk is full, and only petcd 0.7.0 reads it.
    """

    member_id: int = field(1, UINT64)
    timeline_id: int = field(2, UINT64)
    revisions: list[int] = field(3, UINT64, PACKED)
    ages_ms: list[int] = field(4, UINT64, PACKED)
    compact_revision: int = field(5, INT64)
    v2_bytes: int = field(6, INT64)
    settled_bytes: int = field(7, INT64)
    quota_bytes: int = field(8, INT64)
    has_retention: bool = field(9, BOOL)
    holds: list[BackupHold] = field(10, BackupHold, REPEATED)
    configured_quota_bytes: int = field(11, INT64)
    disk_quota_bytes: int = field(12, INT64)
    leadership: LeadershipReport | None = field(13, LeadershipReport)
    status: StatusResponse | None = field(14, StatusResponse)
    facts: MemberFacts | None = field(15, MemberFacts)
    position: PositionReport | None = field(16, PositionReport)
