"""The interceptor that records v3 API and console calls for the audit log.

A unary call is recorded when its handler responds, even if the client has disconnected, because the
operation still took effect. On streams, the log records each watch creation, the first renewal of
each lease, and the end of any other stream.
"""

import time
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, NamedTuple

from petcd.api.errors import INTERNAL, OK
from petcd.server.audit.lines import Answered
from petcd.server.audit.log import AuditLog
from petcd.transport.grpc_status import CANCELLED, status_message
from petcd.transport.http2.call import Call
from petcd.transport.router import UNARY, Method
from petcd.wire.auth import AuthenticateRequest
from petcd.wire.codec import DecodeError
from petcd.wire.lease import LeaseRevokeRequest
from petcd.wire.outlines import outline
from petcd.wire.rpcs import CHANGES, RPCS, UNAUDITED
from petcd.wire.watch import WatchRequest, WatchResponse

# The maximum number of leases that a keepalive stream remembers as already recorded. At this limit
# the stream forgets them all, so the next renewal of each lease is recorded again.
LEASES_KNOWN_MAX: Final = 10_000

KeysOfLease = Callable[[int], Iterable[bytes]]


def audited(log: AuditLog, keys_of_lease: KeysOfLease, method: Method) -> Method:
    """Return a method that audits each call and passes it on to `method`."""
    if RPCS[method.path].audit is UNAUDITED:
        return method
    if method.kind == UNARY:
        return method.with_handler(_unary_handler(method, log, keys_of_lease))
    stream = _STREAMS.get(method.name, AuditedStream)
    return method.with_handler(lambda call: method.handler(stream(call, log)))


def _unary_handler(
    method: Method, log: AuditLog, keys_of_lease: KeysOfLease
) -> Callable[[Call, bytes], None]:
    route = _Route(log, method.path.decode(), RPCS[method.path].audit is CHANGES)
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
    """The data that all calls of one method share."""

    log: AuditLog
    path: str
    is_write: bool


class AuditedCall:
    """Wraps a unary call (`petcd.transport.http2.call`) for its handler and records the outcome."""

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
        """The authenticated identity of the wrapped call."""
        return self.call.identity

    @identity.setter
    def identity(self, known: Any) -> None:
        self.call.identity = known

    @property
    def on_cancel(self) -> Callable[[], Any] | None:
        """The wrapped call's cancellation callback."""
        return self.call.on_cancel

    @on_cancel.setter
    def on_cancel(self, callback: Callable[[], Any] | None) -> None:
        self.call.on_cancel = callback

    def begin_login(self) -> None:
        """Read the user name from this login request, and arrange for the login to be written to
        the audit log even if the client cancels it.

        Calls are normally recorded when the handler responds, but the handler never responds to a
        login whose client has disconnected.
        """
        try:
            self._name = AuthenticateRequest.decode(self._body).name
        except DecodeError:
            return
        self.call.on_cancel = lambda: self.note(CANCELLED, "the client disconnected")

    def reply(self, body: bytes) -> None:
        """Send the response and record the call."""
        self.call.reply(body)
        self.note(OK, "", body if self._route.is_write else b"")

    def reply_parts(self, parts: list[bytes]) -> None:
        """Send a response that consists of several chunks, and record the call."""
        self.call.reply_parts(parts)
        self.note(OK, "", outline(self.call.method.name, parts))

    def fail(self, code: int, message: str) -> None:
        """Fail the call and record it."""
        self.call.fail(code, message)
        self.note(code, message)

    def finish(self, code: int = OK, message: str = "") -> None:
        """Finish the call with a status and record it."""
        self.call.finish(code, message)
        self.note(code, message)

    def note(self, code: int, text: str, answer: bytes = b"") -> None:
        """Record the call's outcome. Only the first outcome is recorded."""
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


class AuditedStream:
    """Wraps a streaming call, so that the stream's requests are written to the audit log.

    The method's handler receives this wrapper in place of the call. `_asked` holds the requests
    whose outcome is not known yet. This base class writes them to the audit log when the call ends;
    subclasses write them earlier, when the response is sent.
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
        """Set the attribute on the wrapped call.

        An `on_message` or `on_cancel` callback is wrapped first, so that this object also sees each
        request and the cancellation of the call.
        """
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
        self._end(CANCELLED, "the stream closed before the request completed")
        if close is not None:
            close()

    def finish(self, code: int = OK, message: str = "") -> None:
        """Record this status for each request that has no outcome yet, then finish the call."""
        self._end(code, message)
        self.call.finish(code, message)

    def end(self, code: int, message: str) -> None:
        """Record this status for each request that has no outcome yet, then abort the call."""
        self._end(code, message)
        self.call.end(code, message)

    def _end(self, code: int, text: str) -> None:
        while self._asked:
            self._answered(code, text)

    def _answered(self, code: int, text: str) -> None:
        """Record `code` and `text` as the outcome of the oldest request that has no outcome yet."""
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
        """Whether the request `body` should be recorded."""
        return True


class AuditedWatches(AuditedStream):
    """A watch stream. Each watch is recorded when it is created or rejected."""

    def _counts(self, body: bytes) -> bool:
        try:
            return WatchRequest.decode(body).create_request is not None
        except DecodeError:
            return True  # an invalid request ends the call

    def send(self, response: bytes) -> None:
        """Send a watch response.

        If it confirms or rejects a WatchCreateRequest, write that request and its outcome to the
        audit log.
        """
        self._note_if_created(response)
        self.call.send(response)

    def send_many(self, responses: list[bytes]) -> None:
        """Send several watch responses.

        For each one that confirms or rejects a WatchCreateRequest, write that request and its
        outcome to the audit log.
        """
        for response in responses:
            self._note_if_created(response)
        self.call.send_many(responses)

    def _note_if_created(self, response: bytes) -> None:
        if not self._asked:
            return
        told = WatchResponse.decode(response)
        if told.created:
            self._answered(CANCELLED if told.canceled else OK, status_message(told.cancel_reason))


class AuditedRenewals(AuditedStream):
    """Wraps a lease keepalive stream for the audit log. Only the first renewal of each lease is
    logged. When the stream ends, any renewals that are still unanswered are logged too."""

    _known: set[bytes]

    def __init__(self, call: Call, log: AuditLog) -> None:
        super().__init__(call, log)
        object.__setattr__(self, "_known", set())

    def send(self, response: bytes) -> None:
        """Send the response to the oldest unanswered renewal request.

        If this is the first renewal of that lease on this stream, write the request to the audit
        log.
        """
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
}
