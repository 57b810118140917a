"""Carries the members' disk states in unused fields of Raft's heartbeats.

    heartbeat response   `reject_hint`: the follower's `DiskState`; `index`: its quota
    heartbeat            `index`: the leader's `Shortage`

A report therefore arrives exactly when its member can take part in the leader's quorum, whichever
links are broken, and nothing is polled. etcd and petcd 0.7.0 ignore these fields and leave them 0,
so such a member counts as having room. No report affects Raft, or how an entry is applied.
"""

from enum import IntEnum
from typing import Final, NamedTuple

from petcd.core.member import Member
from petcd.core.raft.kinds import MessageType
from petcd.core.raft.types import Message
from petcd.storage.disk_space import NO_LIMIT, DiskState

# A member stops counting after this many election timeouts without a response. A leader that is
# itself partitioned has stepped down by then.
SILENT_TIMEOUTS: Final = 2
# Writes stop relying on a member's room after this many heartbeats without a response.
LATE_TICKS: Final = 2


class Shortage(IntEnum):
    """What a leader has found out about its cluster's disks."""

    NONE = 0
    QUORUM = 1
    """The leader hears no quorum with room, and a disk is full or was full just before."""
    MINORITY = 2
    """A disk may be full, but the leader hears a quorum with room."""


class Report(NamedTuple):
    """A member's disk state and quota. `quota_bytes` is None if the member does not report."""

    state: DiskState
    quota_bytes: int | None


class DiskReports:
    """What this member knows about the disks of its cluster. Time is counted in Raft ticks.

    Attributes:
        own: This member's report.
        responding: On a leader, the reports of the other members that respond in its term.
    """

    def __init__(self, member: Member, election_ticks: int) -> None:
        quota_bytes = member.applier.quota.bytes_max
        self.own = Report(DiskState.OK, quota_bytes if quota_bytes > 0 else NO_LIMIT)
        self.responding: dict[int, Report] = {}
        self._shortage, self._shortage_term = Shortage.NONE, 0
        self._member = member
        self._silent_ticks = SILENT_TIMEOUTS * election_ticks
        self._term = self._ticks = 0  # the term that this member leads, and its duration
        self._heard_ticks: dict[int, int] = {}

    @property
    def is_new_leader(self) -> bool:
        """Whether a missing response may only be late."""
        return self._term != self._member.term or self._ticks < self._silent_ticks

    @property
    def has_room(self) -> bool:
        """Whether this member's own disks have room."""
        return self.own.state == DiskState.OK

    @property
    def has_full_disk(self) -> bool:
        """Whether this member or a responding member has no room."""
        return any(each.state != DiskState.OK for each in (self.own, *self.responding.values()))

    @property
    def is_cluster_full(self) -> bool:
        """Whether writes may need a full disk. A new leader may lack its predecessor's quorum."""
        shortage = self._shortage
        if shortage is Shortage.MINORITY:
            return self._shortage_term != self._member.term
        return shortage is Shortage.QUORUM

    @property
    def holds_writes(self) -> bool:
        """Whether new proposals must wait, for a quorum with room or for the NOSPACE alarm."""
        return self.is_cluster_full and not self._member.alarms.nospace

    def is_late(self, member_id: int) -> bool:
        """Whether a member that still counts as responding has missed the last heartbeats."""
        return self._ticks - self._heard_ticks.get(member_id, self._ticks) > LATE_TICKS

    def set_shortage(self, shortage: Shortage) -> None:
        """Record what the leader of the current term has found."""
        self._shortage, self._shortage_term = shortage, self._member.term

    def tick(self) -> None:
        """Forget the members that have stopped responding."""
        self._follow_term()
        self._ticks += 1
        for member_id, heard_ticks in self._heard_ticks.items():
            if self._ticks - heard_ticks > self._silent_ticks:
                self.responding.pop(member_id, None)

    def describe(self, message: Message) -> None:
        """Fill in the fields of an outgoing heartbeat or heartbeat response."""
        if message.type == MessageType.HEARTBEAT:
            message.index = int(self._shortage)
        else:
            message.reject_hint, message.index = int(self.own.state), self.own.quota_bytes or 0

    def hear(self, message: Message) -> None:
        """Read the fields of a heartbeat or heartbeat response that Raft has just handled."""
        self._follow_term()
        if message.term != self._member.term:
            return
        if message.type == MessageType.HEARTBEAT:
            is_known = message.index in Shortage
            self.set_shortage(Shortage(message.index) if is_known else Shortage.NONE)
        elif self._member.is_leader:
            report = Report(DiskState.OK, None)
            if message.reject_hint in DiskState:
                report = Report(DiskState(message.reject_hint), message.index)
            self.responding[message.from_] = report
            self._heard_ticks[message.from_] = self._ticks

    def _follow_term(self) -> None:
        term = self._member.term if self._member.is_leader else 0
        if term != self._term:
            self._term, self._ticks, self._heard_ticks, self.responding = term, 0, {}, {}
