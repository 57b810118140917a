"""`petcd console --read-only`: which methods pass."""

from types import SimpleNamespace

from petcd.api.console.read_only import READ_ONLY_MESSAGE, reading_only
from petcd.api.json_gateway.routes import TABLE
from petcd.transport.grpc_status import PERMISSION_DENIED
from petcd.transport.router import UNARY, Method, Router
from petcd.wire.maintenance import AlarmAction, AlarmRequest

READS = """Alarm AuthStatus Authenticate Hash HashKV Leader LeaseLeases LeaseTimeToLive MemberList
Observe Range RoleGet RoleList Snapshot Status UserGet UserList Watch"""


def outcome(method: Method, body: bytes) -> object:
    """What the caller gets: "done" from a handler that was let through, or the refusal."""
    told: list[object] = []
    call = SimpleNamespace(fail=lambda *why: told.append(why), done=lambda: told.append("done"))
    method.handler(call, body)
    return told[0]


def test_only_what_reads_passes_and_alarms_are_listed_but_not_cleared() -> None:
    behind = Router()
    for service, paths in TABLE.items():
        for name in {entry[0] for entry in paths.values()}:
            path = f"/{service}/{name}".encode()
            behind.add(Method(path, UNARY, lambda call, body: call.done()))
    methods = {method.name: method for method in reading_only(behind).methods()}
    passed = {name for name, method in methods.items() if outcome(method, b"") == "done"}
    assert passed == set(READS.split())
    clearing = AlarmRequest(action=AlarmAction.DEACTIVATE).encode()
    for body in (clearing, b"\xff"):
        assert outcome(methods["Alarm"], body) == (PERMISSION_DENIED, READ_ONLY_MESSAGE)
