"""Forwards the calls that `petcd console` receives to a remote cluster.

These are the v3 calls that arrive through the JSON gateway, and the console-only methods, such as
key search. All calls go to the same member for as long as that member responds, so users see their
own writes. The console-only methods are not part of the v3 API and etcd members do not have them,
so this module implements them with standard v3 calls, mostly sequences of Range requests. Only the
charts and the audit log need a petcd member.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, cast

from petcd.api.console.walks import Read, Walk, children, search
from petcd.api.console.yaml_check import check_yaml
from petcd.api.errors import CallError
from petcd.api.json_gateway.routes import PREFIX
from petcd.api.tasks import Promise, Tasks
from petcd.api.usage.range_walk import RangeWalk
from petcd.api.v3.inner_calls import InnerCall, inner_call
from petcd.api.v3.unary import (
    serve_unary,
)
from petcd.client import methods
from petcd.client.methods import DEFRAGMENT, MOVE_LEADER, RANGE, STATUS
from petcd.proxy.grpc.forwarding import GrpcForwarding
from petcd.transport.grpc_status import CANCELLED, OK, UNAUTHENTICATED, UNAVAILABLE, UNIMPLEMENTED
from petcd.transport.hpack import Field
from petcd.transport.router import UNARY, Method, Router
from petcd.wire import rpcs
from petcd.wire.codec import DecodeError, Message
from petcd.wire.console import (
    AuditLogRequest,
    AuditLogResponse,
    DefragmentMemberRequest,
    LogoutRequest,
    LogoutResponse,
    MembersRequest,
    MembersResponse,
)
from petcd.wire.history import CHANGES
from petcd.wire.kv import RangeResponse
from petcd.wire.maintenance import (
    DefragmentRequest,
    DefragmentResponse,
    MoveLeaderRequest,
    MoveLeaderResponse,
    StatusRequest,
    StatusResponse,
)
from petcd.wire.take import NOW
from petcd.wire.usage import TOP, USAGE, UsageRequest, UsageResponse

SAMPLES: Final = rpcs.CONSOLE["Samples"].path
LOGOUT: Final = rpcs.CONSOLE["Logout"].path
AUDIT_LOG: Final = rpcs.CONSOLE["AuditLog"].path
STATUS_TIMEOUT_S: Final = 4.0
"""How long a member has to accept a connection and return its status. This is slightly longer than
the console's dial timeout (`standalone.DIAL_TIMEOUT_S`)."""


Statuses = list[tuple[GrpcForwarding, StatusResponse]]
QueryStatuses = Callable[[Any], Awaitable[Statuses]]


def forwarded(forwarding: GrpcForwarding, each: Sequence[GrpcForwarding], tasks: Tasks) -> Router:
    """Return a router for the methods of the JSON gateway and of the console.

    `forwarding` sends calls to any available member, and serves key listings and searches. `each`
    holds one forwarder per member, for requests to a particular member.
    """
    router, forward = Router(), partial(_pass_on, forwarding)
    for rpc in rpcs.json_routes(PREFIX).values():
        if router.find(rpc.path) is None:
            pass_on = _pass_on if rpc.kind == UNARY else _pass_stream_on
            router.add(Method(rpc.path, rpc.kind, partial(pass_on, forwarding, rpc.path)))
    read = partial(forward, RANGE)
    statuses = partial(_query_statuses, each, tasks)
    router.serve(rpcs.CONSOLE, Top=partial(forward, TOP), Samples=partial(forward, SAMPLES))
    router.serve(rpcs.HISTORY, Changes=partial(forward, CHANGES))
    router.serve(rpcs.CLAIMS, Now=partial(forward, NOW))
    serve_unary(router, tasks, rpcs.USAGE, Usage=partial(remote_usage, forward))
    serve_unary(
        router,
        tasks,
        rpcs.CONSOLE,
        Children=partial(_read_all, read, children),
        Search=partial(_read_all, read, search),
        CheckYaml=check_yaml,
        AuditLog=partial(_read_audit_log, forwarding, statuses),
        Members=partial(_show_members, statuses),
        MoveLeader=partial(_move_leader, statuses),
        Defragment=partial(_defragment, statuses),
        Logout=partial(_log_out, [forwarding, *each]),
    )
    return router


async def _log_out(
    forwarders: Sequence[GrpcForwarding], call: Any, request: LogoutRequest
) -> LogoutResponse:
    """Log out through the first member that has the method and knows the token.

    etcd and 0.7.0 lack the method, and a member can forget its tokens when it restarts.
    """
    codes = set()
    for forwarder in forwarders:
        try:
            body = await inner_call(call, partial(_pass_on, forwarder, LOGOUT), request)
        except CallError as error:
            if error.code not in (UNIMPLEMENTED, UNAVAILABLE, UNAUTHENTICATED):
                raise
            codes.add(error.code)
        else:
            return LogoutResponse.decode(body)
    return LogoutResponse(is_invalidated=codes == {UNAUTHENTICATED})


async def _read_audit_log(
    forwarder: GrpcForwarding, statuses: QueryStatuses, call: Any, wanted: AuditLogRequest
) -> AuditLogResponse:
    if wanted.member_id:
        forwarder = _forwarder_of(wanted.member_id, await statuses(call))
    try:
        body = await inner_call(call, partial(_pass_on, forwarder, AUDIT_LOG), wanted)
    except CallError as error:
        if error.code != UNIMPLEMENTED:
            raise
        return AuditLogResponse(place="elsewhere")
    return AuditLogResponse.decode(body)


async def _read_all(
    read: Callable[..., None], begin: Callable[[Any], Walk[Any]], call: Any, request: Any
) -> Message:
    walk = begin(request)
    wanted, header = next(walk), None
    while True:
        if call.has_ended:
            raise CallError(CANCELLED, "the client disconnected")
        body = await inner_call(call, read, wanted)
        found = RangeResponse.decode(body)
        # Return the header of the first Range response. Later responses may have higher revisions,
        # and a watch that started from one of those could miss changes to the keys that were read
        # first.
        header = header or found.header
        try:
            wanted = walk.send(Read(found.kvs, found.count))
        except StopIteration as end:
            end.value.header = header
            return cast(Message, end.value)


async def _show_members(statuses: QueryStatuses, call: Any, _: MembersRequest) -> MembersResponse:
    found = await statuses(call)
    return MembersResponse(takes_work=True, statuses=[status for _, status in found])


async def _move_leader(
    statuses: QueryStatuses, call: Any, wanted: MoveLeaderRequest
) -> MoveLeaderResponse:
    found = await statuses(call)
    # A partitioned member may still believe that it leads, so prefer the highest term.
    for forwarder, status in sorted(found, key=lambda pair: -pair[1].raftTerm):
        if status.header is not None and status.header.member_id == status.leader:
            await inner_call(call, partial(_pass_on, forwarder, MOVE_LEADER), wanted)
            return MoveLeaderResponse()
    raise CallError(
        UNAVAILABLE,
        "cannot transfer leadership: no member in --endpoints is the leader; "
        "restart petcd console with the endpoints of all members",
    )


async def _defragment(
    statuses: QueryStatuses, call: Any, wanted: DefragmentMemberRequest
) -> DefragmentResponse:
    forwarder = _forwarder_of(wanted.ID, await statuses(call))
    await inner_call(call, partial(_pass_on, forwarder, DEFRAGMENT), DefragmentRequest())
    return DefragmentResponse()


def _forwarder_of(member_id: int, statuses: Statuses) -> GrpcForwarding:
    for forwarder, status in statuses:
        if status.header is not None and status.header.member_id == member_id:
            return forwarder
    raise CallError(UNAVAILABLE, "the member does not respond or is not listed in --endpoints")


async def _query_statuses(each: Sequence[GrpcForwarding], tasks: Tasks, call: Any) -> Statuses:
    """Request every member's status, and return (forwarder, status) pairs.

    The list omits members that are down, do not respond in time, or deny the request.
    """
    found: Statuses = []
    left: dict[GrpcForwarding, Any] = dict.fromkeys(each)
    all_received: Promise[None] = Promise()

    def received(forwarder: GrpcForwarding, response: bytes | CallError) -> None:
        if forwarder not in left:
            return
        del left[forwarder]
        if isinstance(response, bytes):
            with suppress(DecodeError):
                found.append((forwarder, StatusResponse.decode(response)))
        if not left:
            all_received.resolve()

    for forwarder in each:
        inner = InnerCall(call, partial(received, forwarder))
        one = _pass_on(forwarder, STATUS, inner, StatusRequest().encode())
        if forwarder in left:
            left[forwarder] = one
    await tasks.wait(all_received, STATUS_TIMEOUT_S)
    late = list(left.values())
    left.clear()
    for one in late:
        one.on_cancel()
    return found


class _UnaryAsStream:
    """Wraps a unary call so that it looks like a streaming call. `GrpcForwarding`, which forwards
    calls to a member, expects the streaming interface."""

    peer = "console"
    deadline = None
    queued_bytes = 0

    def __init__(self, call: Any) -> None:
        self.head = call.head
        self.on_message: Callable[[bytes], None] | None = None
        self.on_half_close: Callable[[], None] | None = None
        self.on_drain: Callable[[], None] | None = None
        self.trailers: list[Field] | None = None
        self._call = call
        self._response = b""

    def __setattr__(self, name: str, value: Any) -> None:
        """Set an attribute. `on_cancel` is also set on the wrapped call, so that a blocking call
        such as Lock ends when the client disconnects."""
        if name == "on_cancel" and not isinstance(self._call, InnerCall):
            self._call.on_cancel = value
        object.__setattr__(self, name, value)

    def begin(self, metadata: list[Field]) -> None:
        """Ignore the response metadata, which a JSON response does not carry."""

    def pause_reading(self) -> None:
        """Do nothing: the only request message has already been read."""

    def resume_reading(self) -> None:
        """Do nothing: reading is never paused."""

    def send(self, message: bytes) -> None:
        """Store the response message until `finish`."""
        self._response = message

    def finish(self, code: int = OK, message: str = "") -> None:
        """Complete the wrapped call with the stored response, or with an error status."""
        if code == OK:
            self._call.reply(self._response)
        else:
            self._call.fail(code, message)

    fail = finish


def _pass_on(forwarding: GrpcForwarding, path: bytes, call: Any, body: bytes) -> Any:
    one: Any = _UnaryAsStream(call)
    forwarding.pass_on(one, path)
    one.on_message(body)
    one.on_half_close()
    return one


class _Stream:
    """Wraps a streaming call from the JSON gateway, and adds the attributes that `GrpcForwarding`
    needs to forward the call to a member, such as `peer` and `deadline`."""

    peer = "console"
    deadline = None

    def __init__(self, call: Any) -> None:
        object.__setattr__(self, "_call", call)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, "finish" if name == "fail" else name)

    def __setattr__(self, name: str, value: Any) -> None:
        """Set an attribute on the wrapped call, but ignore the `on_half_close` callback of a Watch
        call.

        That callback would tell the member that the client has sent its last watch request. The
        member must not be told, because the watch has to keep delivering events.
        """
        if name != "on_half_close" or self._call.method.name != "Watch":
            setattr(self._call, name, value)


def _pass_stream_on(forwarding: GrpcForwarding, path: bytes, call: Any) -> None:
    stream: Any = _Stream(call)
    forwarding.pass_on(stream, path)


# -- usage -----------------------------------------------------------------------------------------
# A petcd member computes the usage figures itself. For etcd and older petcd members, the console
# counts the first keys with Range requests. Those servers cannot report their clients.

# Limits one request to about 50,000 keys or 10 MB.
PAGES_MAX: Final = 14

# Forwards a unary call: `forward(path, call, body)`.
Forward = Callable[[bytes, Any, bytes], Any]


async def remote_usage(forward: Forward, call: Any, request: UsageRequest) -> UsageResponse:
    """Handle the Usage method."""
    try:
        return UsageResponse.decode(await inner_call(call, partial(forward, USAGE), request))
    except CallError as error:
        if error.code != UNIMPLEMENTED:
            raise
    walk = RangeWalk(request)
    for _ in range(PAGES_MAX):
        if call.has_ended:
            raise CallError(CANCELLED, "the client disconnected")
        if walk.wanted is not None:
            page = await inner_call(call, partial(forward, methods.RANGE), walk.wanted)
            walk.received(RangeResponse.decode(page))
    try:
        status = await inner_call(call, partial(forward, methods.STATUS), StatusRequest())
    except CallError:  # some etcd versions require the root role
        status = b""
    return walk.response(StatusResponse.decode(status))
