"""Administrative changes that an embedded server proposes through its leader, as root.

    empty     deletes all v2 and v3 keys, leases, users, roles and alarms
    set_up    creates users and enables authentication
    compact   discards history

The changes go through the Raft log like client requests, so every member applies them and watchers
receive the delete events.
"""

import asyncio
import base64
from collections.abc import Mapping, Sequence

from petcd.core.member.apply import ALARM, COMPACTION, DELETE_RANGE, LEASE_REVOKE
from petcd.core.member.user_requests import (
    AUTH_DISABLE,
    AUTH_ENABLE,
    ROLE_ADD,
    ROLE_DELETE,
    USER_ADD,
    USER_DELETE,
    USER_GRANT_ROLE,
)
from petcd.embedded.errors import ServerError
from petcd.server.engine import Engine
from petcd.wire.auth import (
    AuthDisableRequest,
    AuthEnableRequest,
    AuthRoleAddRequest,
    AuthRoleDeleteRequest,
    AuthUserAddRequest,
    AuthUserDeleteRequest,
    AuthUserGrantRoleRequest,
)
from petcd.wire.codec import Message
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import CompactionRequest, DeleteRangeRequest
from petcd.wire.lease import LeaseRevokeRequest
from petcd.wire.maintenance import AlarmAction, AlarmRequest

# The maximum number of passes in which the function `empty` deletes the server's data. One pass is
# not enough, because clients of a finished test may still be writing while the server is cleared.
_TRIES = 5
_ALL = b"\0"  # As both key and range end, this selects all keys.

Request = tuple[int, Message]


async def empty(engine: Engine) -> None:
    """Delete all data and compact its history. Raises ServerError."""
    for _ in range(_TRIES):
        requests = leftovers(engine)
        if not requests:
            await compact(engine, engine.member.store.revision)
            return
        errors = await _propose(engine, requests)
    raise ServerError(
        f"cannot clear the server: clients are still writing, or requests failed: {errors}"
    )


def leftovers(engine: Engine) -> list[Request]:
    """Return the requests that delete all current data. The list is empty for a new server."""
    applier, alarms = engine.member.applier, engine.member.alarms
    users, nodes = applier.users, applier.v2.expiries
    requests: list[Request] = []
    if users.enabled:
        requests.append((AUTH_DISABLE, AuthDisableRequest()))
    for alarm in alarms.get():
        off = AlarmRequest(
            action=AlarmAction.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm
        )
        requests.append((ALARM, off))
    if len(engine.member.store):
        requests.append((DELETE_RANGE, DeleteRangeRequest(key=_ALL, range_end=_ALL)))
    # Do not revoke the leases that belong to v2 keys. Deleting a v2 key also removes its lease.
    leases = [lease_id for lease_id in engine.member.lessor.leases() if lease_id not in nodes]
    requests += [(LEASE_REVOKE, LeaseRevokeRequest(ID=lease_id)) for lease_id in leases]
    requests += [(USER_DELETE, AuthUserDeleteRequest(name=name)) for name in users.user_names()]
    requests += [(ROLE_DELETE, AuthRoleDeleteRequest(role=name)) for name in users.role_names()]
    return requests


async def set_up(engine: Engine, hashes: Mapping[str, bytes]) -> None:
    """Create the users, grant the `root` role to the `root` user, and enable authentication.

    `hashes` maps each user name to its password hash. Raises ServerError.
    """
    requests: list[Request] = [(ROLE_ADD, AuthRoleAddRequest(name="root"))]
    for name, hashed in hashes.items():
        text = base64.b64encode(hashed).decode()
        requests.append((USER_ADD, AuthUserAddRequest(name=name, hashedPassword=text)))
    requests.append((USER_GRANT_ROLE, AuthUserGrantRoleRequest(user="root", role="root")))
    requests.append((AUTH_ENABLE, AuthEnableRequest()))
    _raise_first(await _propose(engine, requests))


async def compact(engine: Engine, revision: int) -> None:
    """Compact the history before `revision`, unless it is already compacted. Raises ServerError."""
    if revision > engine.member.store.compact_revision:
        _raise_first(await _propose(engine, [(COMPACTION, CompactionRequest(revision=revision))]))


def _raise_first(errors: list[str]) -> None:
    if errors:
        raise ServerError(f"the server rejected a change: {errors[0]}")


async def _propose(engine: Engine, requests: Sequence[Request]) -> list[str]:
    """Propose the requests in one batch and wait until they are applied.

    Returns an error message for each request that failed.
    """
    runtime, loop = engine.runtime, asyncio.get_running_loop()
    who = engine.member.applier.users.as_root()
    applied: list[asyncio.Future[object]] = []
    for field_number, request in requests:
        outcome: asyncio.Future[object] = loop.create_future()
        request_id = runtime.next_request_id()
        data = internal_request(request_id, field_number, request.encode(), *who)
        runtime.propose(request_id, data, _finish, outcome)
        applied.append(outcome)
    outcomes = [await outcome for outcome in applied]
    return [str(each) or type(each).__name__ for each in outcomes if isinstance(each, Exception)]


def _finish(outcome: asyncio.Future[object], result: object) -> None:
    if not outcome.done():
        outcome.set_result(result)
