"""gRPC methods by path.

A `Method` is one RPC: its path, its shape, its handler and its counters. A `Router` finds it.
Nothing here reads or writes the wire.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from petcd.transport.grpc_status import UNIMPLEMENTED

UNARY: Final = 0
SERVER_STREAM: Final = 1
CLIENT_STREAM: Final = 2
BIDI: Final = 3


# What clients say of their version in the metadata `client-api-version`. For each method so many
# are counted apart, since anybody may send anything; the others together.
VERSIONS_MAX: Final = 20
VERSION_CHARACTERS_MAX: Final = 40
UNKNOWN_VERSION, OTHER_VERSIONS = "unknown", "other"


class StartedCalls:
    """Calls of one method by clients of one version."""

    __slots__ = ("count",)

    def __init__(self) -> None:
        self.count = 0


class Method:
    """One RPC.

    `path` is `b"/package.Service/Method"`. A UNARY handler is called as `handler(call, body)` with
    the whole request message; the other kinds as `handler(call)` when the request's headers are in.
    `max_message_bytes` None means the listener's default.

    `take_many(calls, bodies)` may take several unary calls that came together in place of the
    handler; when it returns False it has done nothing, and the handler gets each. It stands for the
    handler that the method was made with: while that is replaced, it is not asked.

    Counters (plain ints, for the metrics): `started_by` version of the client, `handled[code]`
    ended calls by status code, `msg_received` and `msg_sent` messages. `observe_s`, when set, is
    told of each ended call how long it took, by the connection's `clock`, and its status code.
    """

    __slots__ = (
        "_first_handler",
        "handled",
        "handler",
        "kind",
        "max_message_bytes",
        "msg_received",
        "msg_sent",
        "name",
        "observe_s",
        "path",
        "service",
        "started_by",
        "take_many",
    )

    def __init__(
        self,
        path: bytes,
        kind: int,
        handler: Callable[..., None],
        max_message_bytes: int | None = None,
        *,
        take_many: Callable[[list[Any], list[bytes]], bool] | None = None,
    ) -> None:
        service, _, name = path.lstrip(b"/").decode("ascii").rpartition("/")
        assert service and name and path[:1] == b"/", path
        assert UNARY <= kind <= BIDI, kind
        self.path = path
        self.service = service
        self.name = name
        self.kind = kind
        self.handler: Callable[..., Any] = handler
        self._first_handler = handler
        self.take_many = take_many
        self.max_message_bytes = max_message_bytes
        self.observe_s: Callable[[float, int], None] | None = None
        self.started_by: dict[str, StartedCalls] = {}
        self.handled = [0] * 17
        self.msg_received = 0
        self.msg_sent = 0

    def offer(self, calls: list[Any], bodies: list[bytes]) -> bool:
        """Whether `take_many` has taken these calls."""
        if self.take_many is None or self.handler is not self._first_handler:
            return False
        return self.take_many(calls, bodies)

    @property
    def started(self) -> int:
        """How many calls were started."""
        return sum([calls.count for calls in self.started_by.values()])

    def calls_of(self, version: bytes | None) -> StartedCalls:
        """Where calls of clients of this version are counted."""
        text = version.decode("utf-8", "replace") if version else UNKNOWN_VERSION
        known = self.started_by.get(text)
        if known is not None:
            return known
        if len(self.started_by) >= VERSIONS_MAX or len(text) > VERSION_CHARACTERS_MAX:
            text = OTHER_VERSIONS
        return self.started_by.setdefault(text, StartedCalls())


class Router:
    """Methods by path. Filled at start; a connection remembers what it looked up.

    `fallback` takes the calls of all other paths, for those who pass calls on.
    """

    __slots__ = ("_fallback", "_methods", "_services")

    def __init__(self, fallback: Method | None = None) -> None:
        self._fallback = fallback
        self._methods: dict[bytes, Method] = {}
        self._services: set[str] = set()

    def add(self, method: Method) -> None:
        assert method.path not in self._methods, method.path
        self._methods[method.path] = method
        self._services.add(method.service)

    def find(self, path: bytes) -> Method | None:
        return self._methods.get(path, self._fallback)

    def methods(self) -> list[Method]:
        """All methods in the order in which they were added."""
        return list(self._methods.values())

    def refusal(self, path: bytes) -> tuple[int, str]:
        """Status code and grpc-go's text for a path that `find` doesn't know."""
        text = path.decode("utf-8", "replace").removeprefix("/")
        service, slash, name = text.rpartition("/")
        if not slash:
            return UNIMPLEMENTED, f'malformed method name: "{path.decode("utf-8", "replace")}"'
        if service in self._services:
            return UNIMPLEMENTED, f"unknown method {name} for service {service}"
        return UNIMPLEMENTED, f"unknown service {service}"
