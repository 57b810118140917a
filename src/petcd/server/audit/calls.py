"""Calls of API 3 for the audit log: a router in front of the services'.

    connection -> audited method -> gates -> service
                                       `-> answer -> AuditedCall -> connection
                                                          `-> AuditLog.note

Without an audit log there is no such router, so that it costs nothing then. A unary call is noted
when its handler answers, be the client still there or not: what was done counts. In streams each
watch is noted, the first renewal of each lease, and a snapshot or range at its end. Health checks
are not noted.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, NamedTuple

from petcd.api.errors import INTERNAL, OK
from petcd.server.audit.lines import Answered
from petcd.server.audit.log import AuditLog
from petcd.server.audit.long_answers import outline
from petcd.transport.grpc_status import CANCELLED, status_message
from petcd.transport.http2.call import Call
from petcd.transport.router import UNARY, Method, Router
from petcd.wire.auth import AuthenticateRequest
from petcd.wire.codec import DecodeError
from petcd.wire.lease import LeaseRevokeRequest
from petcd.wire.watch import WatchRequest, WatchResponse

# Their answers say what was written.
WRITES: Final = frozenset(("Put", "DeleteRange", "Txn", "LeaseRevoke"))
_NOT_NOTED: Final = "grpc.health.v1.Health"
# Leases whose renewal is not noted again in a stream.
LEASES_KNOWN_MAX: Final = 10_000

KeysOfLease = Callable[[int], Iterable[bytes]]


def audited(router: Router, log: AuditLog, keys_of_lease: KeysOfLease) -> Router:
    """A router whose calls go on to the other one's handlers, whatever these are at the time."""
    front = Router()
    for method in router.methods():
        if method.service == _NOT_NOTED:
            handler: Callable[..., Any] = partial(_pass_on, method)
        elif method.kind == UNARY:
            handler = _unary_handler(method, log, keys_of_lease)
        else:
            handler = partial(_open_stream, method, log)
        front.add(Method(method.path, method.kind, handler, method.max_message_bytes))
    return front


def _pass_on(method: Method, *arguments: Any) -> None:
    method.handler(*arguments)


def _unary_handler(
    method: Method, log: AuditLog, keys_of_lease: KeysOfLease
) -> Callable[[Call, bytes], None]:
    route = _Route(log, method.path.decode(), method.name in WRITES)
    is_login, is_revocation = method.name == "Authenticate", method.name == "LeaseRevoke"

    def handle(call: Call, body: bytes) -> None:
        audited_call = AuditedCall(call, route, body)
        if is_login:
            audited_call.begin_login()
        elif is_revocation:
            audited_call.lease_keys = _keys_to_go(body, keys_of_lease)
        try:
            method.handler(audited_call, body)
        except Exception:
            audited_call.note(INTERNAL, "internal error")
            raise

    return handle


def _keys_to_go(body: bytes, keys_of_lease: KeysOfLease) -> tuple[bytes, ...]:
    try:
        return tuple(keys_of_lease(LeaseRevokeRequest.decode(body).ID))
    except DecodeError:
        return ()


class _Route(NamedTuple):
    """What is the same for all calls of a method."""

    log: AuditLog
    path: str
    is_write: bool


class AuditedCall:
    """A unary call as its handler sees it (`petcd.transport.http2.call`)."""

    __slots__ = ("_body", "_is_noted", "_name", "_route", "call", "lease_keys")

    def __init__(self, call: Call, route: _Route, body: bytes) -> None:
        self.call = call
        self.lease_keys: tuple[bytes, ...] = ()
        self._route = route
        self._body = body
        self._is_noted = False
        self._name = ""

    def __getattr__(self, name: str) -> Any:
        return getattr(self.call, name)

    @property
    def identity(self) -> Any:
        """See `UnaryCall`."""
        return self.call.identity

    @identity.setter
    def identity(self, known: Any) -> None:
        self.call.identity = known

    @property
    def on_cancel(self) -> Callable[[], Any] | None:
        """See `LastingCall`."""
        return self.call.on_cancel

    @on_cancel.setter
    def on_cancel(self, callback: Callable[[], Any] | None) -> None:
        self.call.on_cancel = callback

    def begin_login(self) -> None:
        """Who logs in is in the request; a client that leaves before the answer gets none."""
        try:
            self._name = AuthenticateRequest.decode(self._body).name
        except DecodeError:
            return
        self.call.on_cancel = lambda: self.note(CANCELLED, "the client has left")

    def reply(self, body: bytes) -> None:
        """See `UnaryCall`."""
        self.call.reply(body)
        self.note(OK, "", body if self._route.is_write else b"")

    def reply_parts(self, parts: list[bytes]) -> None:
        """See `UnaryCall`."""
        self.call.reply_parts(parts)
        self.note(OK, "", outline(self.call.method.name, parts))

    def fail(self, code: int, message: str) -> None:
        """See `UnaryCall`."""
        self.call.fail(code, message)
        self.note(code, message)

    def finish(self, code: int = OK, message: str = "") -> None:
        """See `Call`."""
        self.call.finish(code, message)
        self.note(code, message)

    def note(self, code: int, text: str, answer: bytes = b"") -> None:
        """This is how it ended; only the first end counts."""
        if self._is_noted:
            return
        self._is_noted = True
        call, body = self.call, self._body
        who, engine = call.identity, call.engine
        user = self._name if who is None else who.user
        entry = Answered(
            time.time(),
            self._route.path,
            user,
            engine.common_name,
            engine.peer,
            body,
            answer,
            code,
            text,
            self.lease_keys,
        )
        self._route.log.note(entry, len(body) + len(answer))


# -- streams --------------------------------------------------------------------------------------


def _open_stream(method: Method, log: AuditLog, call: Call) -> None:
    method.handler(_STREAMS[method.name](call, log))


class AuditedStream:
    """A call that lasts, as its handler sees it. This one is noted when it ends.

    `_asked` are requests whose outcome is not known yet.
    """

    _log: AuditLog
    _asked: deque[bytes]
    call: Call

    def __init__(self, call: Call, log: AuditLog) -> None:
        for name, value in (("call", call), ("_log", log), ("_asked", deque())):
            object.__setattr__(self, name, value)
        call.on_cancel = self._left

    def __getattr__(self, name: str) -> Any:
        return getattr(self.call, name)

    def __setattr__(self, name: str, value: Any) -> None:
        """The handler's callbacks go to the call, two of them behind ours."""
        if name == "on_message":
            value = partial(self._receive, value)
        elif name == "on_cancel":
            value = partial(self._left, value)
        setattr(self.call, name, value)

    def _receive(self, take: Callable[[bytes], Any], body: bytes) -> None:
        if self._counts(body):
            self._asked.append(body)
        take(body)

    def _left(self, close: Callable[[], Any] | None = None) -> None:
        self._end(CANCELLED, "the call has ended before")
        if close is not None:
            close()

    def finish(self, code: int = OK, message: str = "") -> None:
        """See `Call`."""
        self._end(code, message)
        self.call.finish(code, message)

    def end(self, code: int, message: str) -> None:
        """See `Call`."""
        self._end(code, message)
        self.call.end(code, message)

    def _end(self, code: int, text: str) -> None:
        while self._asked:
            self._answered(code, text)

    def _answered(self, code: int, text: str) -> None:
        """This is what became of the first request."""
        call, request = self.call, self._asked.popleft()
        user = "" if call.identity is None else call.identity.user
        engine, path = call.engine, call.method.path.decode()
        entry = Answered(
            at_s=time.time(),
            path=path,
            user=user,
            certificate=engine.common_name,
            remote=engine.peer,
            request=request,
            answer=b"",
            code=code,
            text=text,
        )
        self._log.note(entry, len(request))

    def _counts(self, body: bytes) -> bool:
        """Whether a request is one to be noted."""
        return True


class AuditedWatches(AuditedStream):
    """A stream of watches, noted as each is created or refused."""

    def _counts(self, body: bytes) -> bool:
        try:
            return WatchRequest.decode(body).create_request is not None
        except DecodeError:
            return True  # the call ends with it

    def send(self, response: bytes) -> None:
        """See `Call`."""
        self._look(response)
        self.call.send(response)

    def send_many(self, responses: list[bytes]) -> None:
        """See `Call`."""
        for response in responses:
            self._look(response)
        self.call.send_many(responses)

    def _look(self, response: bytes) -> None:
        if not self._asked:
            return
        told = WatchResponse.decode(response)
        if told.created:
            self._answered(CANCELLED if told.canceled else OK, status_message(told.cancel_reason))


class AuditedRenewals(AuditedStream):
    """A stream that keeps leases, each of which is noted once, and the refusal."""

    _known: set[bytes]

    def __init__(self, call: Call, log: AuditLog) -> None:
        super().__init__(call, log)
        object.__setattr__(self, "_known", set())

    def send(self, response: bytes) -> None:
        """See `Call`. Each answers the first request that is open."""
        if self._asked and self._asked[0] in self._known:
            self._asked.popleft()
        elif self._asked:
            if len(self._known) >= LEASES_KNOWN_MAX:
                self._known.clear()
            self._known.add(self._asked[0])
            self._answered(OK, "")
        self.call.send(response)


_STREAMS: Final[dict[str, type[AuditedStream]]] = {
    "Watch": AuditedWatches,
    "LeaseKeepAlive": AuditedRenewals,
    "Snapshot": AuditedStream,
    "Observe": AuditedStream,
    "RangeStream": AuditedStream,
}
