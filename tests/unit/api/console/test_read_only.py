"""`petcd console --read-only`: which methods pass."""

from types import SimpleNamespace

from petcd.api.console.standalone import READ_ONLY_MESSAGE, reading_only
from petcd.transport.grpc_status import PERMISSION_DENIED
from petcd.transport.router import UNARY, Method
from petcd.wire.maintenance import AlarmAction, AlarmRequest
from petcd.wire.rpcs import json_routes

READS = """Alarm AuthStatus Authenticate Hash HashKV Leader LeaseLeases LeaseTimeToLive MemberList
Observe Range RoleGet RoleList Snapshot Status UserGet UserList Watch"""


def outcome(method: Method, body: bytes) -> object:
    """What the caller gets: "done" from a handler that was let through, or the error."""
    told: list[object] = []
    call = SimpleNamespace(fail=lambda *why: told.append(why), done=lambda: told.append("done"))
    method.handler(call, body)
    return told[0]


def test_only_reads_pass_and_alarms_are_listed_but_not_cleared() -> None:
    methods = {
        rpc.name: reading_only(Method(rpc.path, UNARY, lambda call, body: call.done()))
        for rpc in json_routes("/v3/").values()
    }
    passed = {name for name, method in methods.items() if outcome(method, b"") == "done"}
    assert passed == set(READS.split())
    clearing = AlarmRequest(action=AlarmAction.DEACTIVATE).encode()
    for body in (clearing, b"\xff"):
        assert outcome(methods["Alarm"], body) == (PERMISSION_DENIED, READ_ONLY_MESSAGE)
