"""The NOSPACE and CORRUPT alarms, stored in the `alarm` bucket.

As in etcd's database, the key is the encoded AlarmMember and the value is empty, so snapshots carry
alarms between etcd and petcd.
"""

from petcd.base.buckets import Buckets
from petcd.wire.codec import DecodeError
from petcd.wire.maintenance import AlarmMember, AlarmType

ALARM = b"alarm"


class AlarmStore:
    """The active alarms by type and member. Invariant: memory and backend hold the same set."""

    def __init__(self, backend: Buckets) -> None:
        self._backend = backend
        self._raised: dict[tuple[int, int], AlarmMember] = {}
        self.nospace = False
        self.corrupt = False
        self.changes = 0  # Incremented on every change, so that observers can detect one.

    def load(self) -> None:
        """Load the alarms from the backend, ignoring records that cannot be decoded."""
        self._raised.clear()
        for key, _ in self._backend.scan(ALARM, b"", None):
            try:
                alarm = AlarmMember.decode(key)
            except DecodeError:
                continue
            self._raised[alarm.alarm, alarm.memberID] = alarm
        self._count()

    def get(self, alarm_type: int = AlarmType.NONE) -> list[AlarmMember]:
        """Return the alarms of one type, or all alarms for NONE, sorted by type and member ID."""
        return [
            alarm
            for (kind, _), alarm in sorted(self._raised.items())
            if alarm_type in (AlarmType.NONE, kind)
        ]

    def activate(self, member_id: int, alarm_type: int) -> AlarmMember:
        """Raise an alarm and return it. Idempotent."""
        known = self._raised.get((alarm_type, member_id))
        if known is not None:
            return known
        alarm = AlarmMember(memberID=member_id, alarm=alarm_type)
        self._raised[alarm_type, member_id] = alarm
        self._backend.put(ALARM, alarm.encode(), b"")
        self._count()
        return alarm

    def deactivate(self, member_id: int, alarm_type: int) -> AlarmMember | None:
        """Clear an alarm and return it, or None if it was not active."""
        alarm = self._raised.pop((alarm_type, member_id), None)
        if alarm is not None:
            self._backend.delete(ALARM, alarm.encode())
            self._count()
        return alarm

    def _count(self) -> None:
        self.changes += 1
        kinds = {kind for kind, _ in self._raised}
        self.nospace = AlarmType.NOSPACE in kinds
        self.corrupt = AlarmType.CORRUPT in kinds
