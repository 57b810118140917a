"""Seeded bugs in handling a backend that reaches its quota."""

from __future__ import annotations

from petcd.core.member.alarms import AlarmStore
from petcd.core.member.apply import Applier, Outcome, Steps
from petcd.core.member.errors import NoSpace
from petcd.server.runtime import Runtime
from petcd.wire.kv import TxnRequest
from petcd.wire.maintenance import AlarmAction, AlarmMember, AlarmRequest
from sim.bugs.definition import DIVERGED, SeededBug
from sim.bugs.patching import Patch

_put = Applier._put
_compaction = Applier._compaction
_alarm = Applier._alarm
_propose_alarm = Runtime.propose_alarm

_FULL = {"features": "quota", "interval_s": 2.0, "duration_s": 30.0}
_DIFFER = "members differ at one applied index"


def _alarms_not_restored() -> list[Patch]:
    def load(self: AlarmStore) -> None:
        self._raised.clear()
        self._count()

    return [Patch(AlarmStore, "load", load)]


def _disarmed_in_memory_only() -> list[Patch]:
    def deactivate(self: AlarmStore, member_id: int, alarm_type: int) -> AlarmMember | None:
        alarm = self._raised.pop((alarm_type, member_id), None)
        self._count()
        return alarm

    return [Patch(AlarmStore, "deactivate", deactivate)]


def _local_space_decides() -> list[Patch]:
    """Reject a committed put that would exceed this member's own quota."""

    def put(self: Applier, body: bytes) -> Outcome:
        if self._headroom_bytes <= len(body):
            return NoSpace()
        return _put(self, body)

    return [Patch(Applier, "_put", put)]


def _transactions_ignore_the_alarm() -> list[Patch]:
    def txn(self: Applier, request_id: int, body: bytes) -> Steps:
        self._decoded.pop(request_id, None)
        return self.store.txn_steps(TxnRequest.decode(body))

    return [Patch(Applier, "_txn", txn)]


def _compaction_rejected() -> list[Patch]:
    """Reject compactions during a NOSPACE alarm."""

    def compaction(self: Applier, body: bytes) -> Outcome:
        if self.alarms.nospace:
            raise NoSpace
        return _compaction(self, body)

    return [Patch(Applier, "_compaction", compaction)]


def _alarm_of_member_zero() -> list[Patch]:
    """Raise the alarm without a member ID, and require an ID to clear it."""

    def propose_alarm(self: Runtime, action: int, alarm_type: int) -> None:
        if action != AlarmAction.ACTIVATE:
            _propose_alarm(self, action, alarm_type)
            return
        member, self.member = self.member, _MemberWithoutId(self.member)  # type: ignore[assignment]
        _propose_alarm(self, action, alarm_type)
        self.member = member

    def alarm(self: Applier, body: bytes) -> Outcome:
        request = AlarmRequest.decode(body)
        if request.action == AlarmAction.DEACTIVATE and not request.memberID:
            return []
        return _alarm(self, body)

    return [Patch(Runtime, "propose_alarm", propose_alarm), Patch(Applier, "_alarm", alarm)]


class _MemberWithoutId:
    """A member without an id."""

    id = 0

    def __init__(self, member: object) -> None:
        self._member = member

    def __getattr__(self, name: str) -> object:
        return getattr(self._member, name)


SEEDED_BUGS = (
    SeededBug(
        "alarms are not restored",
        "hypothetical: one state machine is not loaded at startup",
        "After a restart or a snapshot, a member applies writes that the others reject.",
        (_DIFFER, *DIVERGED),
        _alarms_not_restored,
        options=_FULL,
    ),
    SeededBug(
        "disarmed in memory only",
        "hypothetical",
        "A cleared alarm is back on the member that restarts, and only there.",
        (_DIFFER, *DIVERGED),
        _disarmed_in_memory_only,
        options=_FULL,
    ),
    SeededBug(
        "local space decides what is applied",
        "etcd-io/etcd#14571 (similar)",
        "Only the members with free space apply a put.",
        (_DIFFER, *DIVERGED),
        _local_space_decides,
        options=_FULL,
    ),
    SeededBug(
        "transactions ignore the alarm",
        "hypothetical: one of the appliers that the alarm must cap",
        "A transaction writes during a NOSPACE alarm.",
        ("a write during a NOSPACE alarm",),
        _transactions_ignore_the_alarm,
        options={**_FULL, "members": 1, "duration_s": 20.0},
    ),
    SeededBug(
        "NOSPACE rejects compactions",
        "etcd-io/etcd#14884, of transactions that only delete",
        "An operator cannot free space.",
        ("NOSPACE for a request that needs no space", "the NOSPACE alarm is not cleared"),
        _compaction_rejected,
        options={**_FULL, "members": 1, "duration_s": 20.0},
    ),
    SeededBug(
        "alarm of member zero",
        "etcd-io/etcd#14272, of the alarm CORRUPT",
        "The alarm has the member ID 0, so no request can clear it.",
        ("the NOSPACE alarm is not cleared",),
        _alarm_of_member_zero,
        options=_FULL,
    ),
)
