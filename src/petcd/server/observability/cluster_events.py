"""Logs leader changes and alarm changes, with the same messages as etcd.

Operators search for these lines first after an incident. Source: the log lines of etcd's Raft node
and alarm handling.
"""

from petcd.core.cluster import format_id
from petcd.core.member import Member
from petcd.server.observability.log import LogLines
from petcd.wire.maintenance import AlarmType

ALARMS = {AlarmType.NOSPACE: "NOSPACE", AlarmType.CORRUPT: "CORRUPT"}


class ClusterEvents:
    """Logs the cluster events that one member sees. `check` is a state hook of `RaftCycles`."""

    def __init__(self, member: Member, log: LogLines) -> None:
        self._member = member
        self._log = log
        self._leader_id = 0
        self._alarm_changes = member.alarms.changes
        self._alarms = self._raised()

    def check(self) -> None:
        """Log any change of leader or alarms since the last call."""
        leader_id = self._member.leader_id
        if leader_id != self._leader_id:
            self._log_leader_change(leader_id)
        if self._member.alarms.changes != self._alarm_changes:
            self._log_alarm_changes()

    def _log_leader_change(self, leader_id: int) -> None:
        member, before = self._member, self._leader_id
        self._leader_id = leader_id
        if not before:
            what = f"elected leader {leader_id:x}"
        elif leader_id:
            what = f"changed leader from {before:x} to {leader_id:x}"
        else:
            what = f"lost leader {before:x}"
        self._log.info(f"raft.node: {member.id:x} {what} at term {member.term}")

    def _raised(self) -> set[tuple[int, int]]:
        return {(alarm.alarm, alarm.memberID) for alarm in self._member.alarms.get()}

    def _log_alarm_changes(self) -> None:
        self._alarm_changes = self._member.alarms.changes
        before, self._alarms = self._alarms, self._raised()
        for text, alarms in (
            ("alarm raised", self._alarms - before),
            ("alarm disarmed", before - self._alarms),
        ):
            for kind, member_id in sorted(alarms):
                self._log.warn(
                    text, alarm=ALARMS.get(kind, str(kind)), **{"from": format_id(member_id)}
                )
