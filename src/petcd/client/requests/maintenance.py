"""Builds the maintenance requests.

Except for the alarm requests, each request applies only to the member that receives it.
"""

from functools import partial

from petcd.client import methods
from petcd.client.reports import Alarm, KeysHash, Status
from petcd.client.requests.call import Call, done
from petcd.wire import maintenance as wire
from petcd.wire.header import ResponseHeader

_ALARMS = wire.AlarmType.names()


def status() -> Call[Status]:
    """Get a member's status."""
    return Call(methods.STATUS, wire.StatusRequest().encode(), _status, True, "status", True)


def _status(response: bytes) -> Status:
    message = wire.StatusResponse.decode(response)
    header = message.header or ResponseHeader()
    return Status(
        member_id=header.member_id,
        version=message.version,
        leader=message.leader,
        is_learner=message.isLearner,
        revision=header.revision,
        raft_term=message.raftTerm,
        raft_index=message.raftIndex,
        applied_index=message.raftAppliedIndex,
        database_bytes=message.dbSize,
        database_bytes_in_use=message.dbSizeInUse,
        quota_bytes=message.dbSizeQuota,
        storage_version=message.storageVersion,
        errors=tuple(message.errors),
    )


def alarms() -> Call[list[Alarm]]:
    """List the alarms of all members."""
    request = wire.AlarmRequest(action=wire.AlarmAction.GET).encode()
    return Call(methods.ALARM, request, _alarms, True, "list of alarms")


def _alarms(response: bytes) -> list[Alarm]:
    raised = wire.AlarmResponse.decode(response).alarms
    return [Alarm(each.memberID, _ALARMS.get(each.alarm, str(each.alarm))) for each in raised]


def disarm(alarm: Alarm) -> Call[None]:
    """Clear an alarm."""
    numbers = {name: number for number, name in _ALARMS.items()}
    request = wire.AlarmRequest(
        action=wire.AlarmAction.DEACTIVATE,
        memberID=alarm.member_id,
        alarm=numbers.get(alarm.kind, wire.AlarmType.NONE),
    )
    return Call(methods.ALARM, request.encode(), done, what=f"disarm {alarm.kind}")


def defragment() -> Call[None]:
    """Defragment a member's database."""
    request = wire.DefragmentRequest().encode()
    return Call(methods.DEFRAGMENT, request, done, what="defragment", leaderless=True)


def hash_keys(revision: int = 0) -> Call[KeysHash]:
    """Hash a member's key history up to `revision` (0 for the latest)."""
    request = wire.HashKVRequest(revision=revision).encode()
    return Call(methods.HASH_KV, request, partial(_hash, revision), True, "hash keys", True)


def _hash(revision: int, response: bytes) -> KeysHash:
    message = wire.HashKVResponse.decode(response)
    header = message.header or ResponseHeader()
    return KeysHash(
        hash=message.hash,
        revision=message.hash_revision or revision or header.revision,
        compact_revision=message.compact_revision,
    )


def move_leader(member_id: int) -> Call[None]:
    """Transfer leadership to `member_id`. The request must be sent to the current leader."""
    request = wire.MoveLeaderRequest(targetID=member_id).encode()
    return Call(methods.MOVE_LEADER, request, done, what=f"transfer leadership to {member_id:x}")
