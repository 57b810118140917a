"""HTTP requests that are answered with the help of gRPC methods, one after the other.

    request -> steps -- method, message --> handler
                     <-- answer, or Refused --
               steps -> Answer, or Watch

The steps are a generator. They know no member: whoever has a router of gRPC methods can serve them,
be these the member's own or ones that pass calls on to a cluster. The methods see the credentials
of the request, so rights, limits, audit log and metrics are those of gRPC.
"""

from __future__ import annotations

from asyncio import AbstractEventLoop
from collections.abc import Callable, Generator
from typing import NamedTuple

from petcd.json_gateway.calls import Asked, Slices
from petcd.transport.grpc_status import OK, UNIMPLEMENTED
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.router import Method, Router
from petcd.wire.codec import Message
from petcd.wire.watch import WatchCreateRequest


class Answer(NamedTuple):
    """What the client gets."""

    status: int
    headers: list[Header]
    body: bytes | Slices


class Watch(NamedTuple):
    """What a client wants to see; `has_missed`: it has to be told that there is a gap."""

    wanted: WatchCreateRequest
    has_missed: bool = False


class Refused(Exception):
    """A method has refused, with its gRPC code and text."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


Wait = tuple[bytes, Message]
"""The path of a method, and the request for it."""
Waits = Generator[Wait, bytes, Answer | Watch]
"""The steps of one request. Refused is raised in them."""


class _MethodCall(Asked):
    """A call whose outcome goes to a function; see `petcd.transport.http2.call.UnaryCall`."""

    __slots__ = ("_done",)

    def __init__(
        self,
        request: HttpRequest,
        method: Method,
        loop: AbstractEventLoop,
        done: Callable[[bytes | Refused], None],
    ) -> None:
        super().__init__(request, method, loop)
        self._done = done

    @property
    def has_ended(self) -> bool:
        """Whether nobody waits any more."""
        return self.cancelled

    def reply(self, body: bytes) -> None:
        """See `UnaryCall`."""
        if not self.cancelled:
            self.method.msg_sent += 1
            self.count(OK)
            self._done(body)

    def reply_parts(self, parts: list[bytes]) -> None:
        """See `UnaryCall`."""
        self.reply(b"".join(parts))

    def fail(self, code: int, message: str) -> None:
        """See `UnaryCall`."""
        if not self.cancelled:
            self.count(code)
            self._done(Refused(code, message))

    def finish(self, code: int = OK, message: str = "") -> None:
        """See `Call`."""
        self.fail(code, message)

    def end(self, code: int, message: str) -> None:
        """See `Call`."""
        self.fail(code, message)
        self.cancel()


class Conversation:
    """The steps of one request on their way; what a client that has left asked for goes no
    further."""

    __slots__ = ("_done", "_loop", "_request", "_respond", "_router", "_waits")

    def __init__(
        self,
        *,
        request: HttpRequest,
        respond: HttpResponder,
        router: Router,
        loop: AbstractEventLoop,
        waits: Waits,
        done: Callable[[Answer | Watch], None],
    ) -> None:
        """`done` gets what the steps return."""
        self._request = request
        self._respond = respond
        self._router = router
        self._loop = loop
        self._waits = waits
        self._done = done

    def go_on(self, outcome: bytes | Refused | None = None) -> None:
        """Take the next step, with the outcome of the last one."""
        self._respond.on_close = None
        try:
            if isinstance(outcome, Refused):
                path, message = self._waits.throw(outcome)
            elif outcome is None:
                path, message = next(self._waits)
            else:
                path, message = self._waits.send(outcome)
        except StopIteration as end:
            self._done(end.value)
        else:
            self._ask(path, message)

    def _ask(self, path: bytes, message: Message) -> None:
        method = self._router.find(path)
        if method is None:
            self.go_on(Refused(UNIMPLEMENTED, f"there is no method {path.decode()} here"))
            return
        call = _MethodCall(self._request, method, self._loop, self.go_on)
        self._respond.on_close = call.cancel
        method.msg_received += 1
        method.handler(call, message.encode())
