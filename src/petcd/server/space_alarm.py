"""The leader raises NOSPACE while no quorum has room on its disks, and clears NOSPACE alarms.

A NOSPACE alarm stops the whole cluster, whereas a full disk stops only its own member. Only the
leader knows which members form its quorum, so only the leader decides (`peers.disk_reports`). A
voter that does not respond has no room: a member with a full disk that replaced it would use up its
reserve and exit, which would also stop the reads and the deletes that free space. If the only two
members with room cannot reach each other, every write needs the full disk, and the alarm is right.

The alarm waits for a silent voter, which may only be late. Meanwhile, each write would take a part
of a full member's reserve, so all members hold their new proposals (`DiskReports.holds_writes`).
A member's hold ends when a quorum with room responds, or when it applies the alarm, for which a
leader waits at most two election timeouts. The alarm's own entry is not held, and reads continue.

The quota is no disk state. As in etcd, the member that rejects a write for its quota proposes the
alarm. etcd then keeps the alarm until an operator disarms it, so that no member exceeds its quota.
Here, the leader clears the alarm once the data is below its own quota and that of the alarm's
member. If that member does not respond, it gets no more data than if it had stopped just before its
alarm, which etcd permits too.
"""

from collections.abc import Mapping, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from petcd.core.cluster import format_id
from petcd.core.member.apply import ALARM
from petcd.core.member.quota import Quota
from petcd.server.cycle.proposals import Proposals
from petcd.server.observability.log import LogLines
from petcd.server.peers.disk_reports import Shortage
from petcd.server.peers.peer_table import PeerTable
from petcd.server.runtime import Runtime
from petcd.storage.disk_space import NO_LIMIT, DiskState
from petcd.wire.fast.hot import internal_request
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmType
from petcd.wire.member_report import Section

# How long an alarm must be without a cause before it is cleared. The delay lets an operator who
# follows etcd's procedure (compact, defragment, disarm) still find an alarm to disarm.
ALARM_PAUSE_S: Final = 10.0
CLEARING: Final = "database is below its quota again; clearing the NOSPACE alarm"


class Facts(NamedTuple):
    """What the leader knows.

    Attributes:
        voters: The disk state of each voter, or None if the voter does not respond.
        is_new_leader: Whether a missing response may only be late.
        has_successor: Whether the leader has just become full, and the voter that is about to
            replace it may reach a voter that does not respond.
        quota_bytes: The smaller quota of the leader and of an active alarm's member. None if that
            member does not report its quota.
    """

    voters: Sequence[DiskState | None]
    is_new_leader: bool
    has_successor: bool
    used_bytes: int
    quota_bytes: int | None


class Case(Enum):
    """DISKS_FULL raises an alarm, ROOM clears it after a pause, and the others change nothing."""

    NO_QUORUM = auto()
    AWAITING_VOTERS = auto()
    AWAITING_SUCCESSOR = auto()
    DISKS_FULL = auto()
    FOREIGN_ALARM = auto()
    QUOTA_FULL = auto()
    ROOM = auto()


def decide(facts: Facts) -> Case:
    """Return the first case that applies."""
    quorum, silent = len(facts.voters) // 2 + 1, facts.voters.count(None)
    # The leader may be the one that is partitioned, so its alarm could stop a healthy cluster.
    if len(facts.voters) - silent < quorum:
        return Case.NO_QUORUM
    if facts.voters.count(DiskState.OK) < quorum:
        # Right after an election, a voter with room may not have responded yet.
        if silent and facts.is_new_leader:
            return Case.AWAITING_VOTERS
        # Only this leader's link to a voter with room may be broken.
        if facts.has_successor and facts.voters.count(DiskState.OK) + silent >= quorum:
            return Case.AWAITING_SUCCESSOR
        # Each write needs a member that has no room for it.
        return Case.DISKS_FULL
    # An operator clears the alarm of an etcd member, and a petcd 0.7.0 member clears its own.
    if facts.quota_bytes is None:
        return Case.FOREIGN_ALARM
    # The next writes would reach the quota again.
    if not Quota(facts.quota_bytes).may_clear_alarm(facts.used_bytes):
        return Case.QUOTA_FULL
    return Case.ROOM


class SpaceAlarm:
    """Acts on `decide`. Call `check` after each Raft cycle, and at least twice per second.

    A leader whose disk has become full waits for its successor for at most `transfer_s`.
    """

    def __init__(
        self,
        runtime: Runtime,
        proposals: Proposals,
        peers: PeerTable,
        transfer_s: float,
        log: LogLines,
    ) -> None:
        self._runtime = runtime
        self._member = runtime.member
        self._disks = runtime.disks
        self._proposals = proposals
        self._peers = peers
        self._transfer_s = transfer_s
        self._log = log
        self._is_raising = False
        self._full_since_s: float | None = None  # while this member leads without room
        self._room_since_s: dict[int, float] = {}  # by the member ID of the alarm

    def check(self) -> None:
        """Raise or clear alarms, if this member is the leader."""
        member, disks = self._member, self._disks
        since_s, self._room_since_s = self._room_since_s, {}
        if disks.has_room or not member.is_leader:
            self._full_since_s = None
        elif self._full_since_s is None:
            self._full_since_s = self._runtime.tasks.now_s()
        if not member.is_leader:
            return
        if not (member.alarms.nospace or disks.has_full_disk or disks.is_cluster_full):
            disks.set_shortage(Shortage.NONE)
            return
        reports = {**disks.responding, member.id: disks.own}
        voters = [each.id for each in member.membership.members() if not each.is_learner]
        states = [reports[each].state if each in reports else None for each in voters]
        has_successor = self._has_successor(dict(zip(voters, states, strict=True)))
        used_bytes = self._runtime.in_use_bytes
        facts = Facts(states, disks.is_new_leader, has_successor, used_bytes, NO_LIMIT)
        heard = [reports[each].state for each in reports.keys() & voters if not disks.is_late(each)]
        has_quorum = heard.count(DiskState.OK) > len(voters) // 2
        disks.set_shortage(Shortage.MINORITY if has_quorum else Shortage.QUORUM)
        if decide(facts) is Case.DISKS_FULL and not member.alarms.nospace and not self._is_raising:
            self._is_raising = True
            full = (each for each in voters if each in reports)
            self._propose(AlarmAction.ACTIVATE, max(full, key=lambda each: reports[each].state))
        self._clear_alarms(facts, since_s)

    def _clear_alarms(self, facts: Facts, since_s: Mapping[int, float]) -> None:
        """`since_s` is the `_room_since_s` of the previous check."""
        now_s = self._runtime.monotonic_s()
        for alarm in self._member.alarms.get(AlarmType.NOSPACE):
            member_id = alarm.memberID
            if decide(facts._replace(quota_bytes=self._quota_bytes(member_id))) is not Case.ROOM:
                continue
            if now_s - since_s.get(member_id, now_s) < ALARM_PAUSE_S:
                self._room_since_s[member_id] = since_s.get(member_id, now_s)
            else:  # A retry or a new alarm waits for another pause.
                self._log.info(CLEARING, member_id=format_id(member_id))
                self._propose(AlarmAction.DEACTIVATE, member_id)

    def _has_successor(self, voters: Mapping[int, DiskState | None]) -> bool:
        """A full leader polls the voters for their connections (`autopilot.leadership`).

        The first response ends the wait if the silent voter is really down.
        """
        since_s = self._full_since_s
        if since_s is None or self._runtime.tasks.now_s() - since_s > self._transfer_s:
            return False
        silent = {each for each, state in voters.items() if state is None}
        for member_id in (each for each, state in voters.items() if state == DiskState.OK):
            heard = self._peers.latest(member_id, Section.LEADERSHIP)
            if heard is None or heard.asked_s < since_s:
                return True
            if heard.report.leadership and not silent.isdisjoint(heard.report.leadership.connected):
                return True
        return False

    def _quota_bytes(self, member_id: int) -> int | None:
        membership, own_bytes = self._member.membership, self._disks.own.quota_bytes or NO_LIMIT
        if (report := self._disks.responding.get(member_id)) is not None:
            return report.quota_bytes and min(own_bytes, report.quota_bytes)
        info = membership.get(member_id)
        if info is None or member_id == self._member.id:
            return own_bytes
        is_etcd = info.client_urls and not membership.kind_of(member_id)
        return None if is_etcd or self._disks.is_new_leader else own_bytes

    def _propose(self, action: int, member_id: int) -> None:
        """The entry is never forwarded, so a deposed leader cannot overrule its successor."""
        request = AlarmRequest(action=action, memberID=member_id, alarm=AlarmType.NOSPACE)
        request_id, who = self._runtime.next_request_id(), self._member.applier.users.as_root()
        data = internal_request(request_id, ALARM, request.encode(), *who)
        self._proposals.decide_as_leader(request_id, data, self._ended, None)

    def _ended(self, context: None, outcome: object) -> None:
        self._is_raising = False
