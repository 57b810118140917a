"""Dispatches gRPC calls to their handlers.

A `Method` holds an RPC's path, streaming kind, handler and counters. A `Router` finds methods by
path. This module does no I/O.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from petcd.transport.call_meter import CallMeter
from petcd.transport.grpc_status import UNIMPLEMENTED

if TYPE_CHECKING:
    from petcd.wire.rpcs import Rpc

UNARY: Final = 0
SERVER_STREAM: Final = 1
CLIENT_STREAM: Final = 2
BIDI: Final = 3

# Lease renewals and health checks over HTTP/1, which run before other client work.
URGENT_REQUEST_LINES: Final = (
    b"GET /health",
    b"GET /livez",
    b"GET /readyz",
    b"POST /v3/lease/keepalive",
)

_SHOWN_PATH_BYTES_MAX: Final = 1024  # an error message repeats only this much of an unknown path


# For the metrics, calls are counted separately for each value of the `client-api-version` metadata.
# Clients can send any value, so each method keeps separate counters for only a limited number of
# versions. All further versions share one counter.
VERSIONS_MAX: Final = 20
VERSION_CHARACTERS_MAX: Final = 40
UNKNOWN_VERSION, OTHER_VERSIONS = "unknown", "other"


class StartedCalls:
    """Counts the calls of one method from clients of one version."""

    __slots__ = ("count",)

    def __init__(self) -> None:
        self.count = 0


class Method:
    """One RPC.

    `path` is `b"/package.Service/Method"`. A UNARY handler is called as `handler(call, body)` with
    the complete request message. Streaming handlers are called as `handler(call)` when the request
    headers arrive. If `max_message_bytes` is None, the listener's limit applies.

    The counters feed the metrics: `started_by` counts calls by client version, `handled` counts
    finished calls by status code, and `msg_received` and `msg_sent` count messages. If `observe_s`
    is set, it is called as `observe_s(seconds, status_code)` for each finished call. The duration
    is measured with the connection's `clock`. If `meter` is set, `meter` records each finished
    unary call and each message of a stream. `on_failure(call, status_code, message)` gets errors.
    """

    __slots__ = (
        "handled",
        "handler",
        "is_urgent",
        "kind",
        "max_message_bytes",
        "meter",
        "msg_received",
        "msg_sent",
        "name",
        "observe_s",
        "on_failure",
        "path",
        "service",
        "started_by",
    )

    def __init__(
        self,
        path: bytes,
        kind: int,
        handler: Callable[..., None],
        max_message_bytes: int | None = None,
        *,
        is_urgent: bool = False,
    ) -> None:
        service, _, name = path.lstrip(b"/").decode("ascii").rpartition("/")
        assert service and name and path[:1] == b"/", path
        assert UNARY <= kind <= BIDI, kind
        self.path = path
        self.service = service
        self.name = name
        self.kind = kind
        self.is_urgent = is_urgent
        self.handler: Callable[..., Any] = handler
        self.max_message_bytes = max_message_bytes
        self.observe_s: Callable[[float, int], None] | None = None
        self.on_failure: Callable[[Any, int, str], None] | None = None
        self.meter: CallMeter | None = None
        self.started_by: dict[str, StartedCalls] = {}
        self.handled = [0] * 17
        self.msg_received = 0
        self.msg_sent = 0

    def with_handler(self, handler: Callable[..., None]) -> Method:
        """Return a method for the same RPC, with another handler and its own counters."""
        return Method(
            self.path, self.kind, handler, self.max_message_bytes, is_urgent=self.is_urgent
        )

    @property
    def started(self) -> int:
        """How many calls were started."""
        return sum([calls.count for calls in self.started_by.values()])

    def calls_of(self, version: bytes | None) -> StartedCalls:
        """Return the counter for clients of this version."""
        text = version.decode("utf-8", "replace") if version else UNKNOWN_VERSION
        known = self.started_by.get(text)
        if known is not None:
            return known
        if len(self.started_by) >= VERSIONS_MAX or len(text) > VERSION_CHARACTERS_MAX:
            text = OTHER_VERSIONS
        return self.started_by.setdefault(text, StartedCalls())


class Router:
    """Maps paths to methods. Add all methods at startup, because connections cache their lookups.

    `fallback` handles all unknown paths. Proxies use it to forward calls.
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

    def serve(self, service: dict[str, Rpc], **handlers: Callable[..., None]) -> None:
        """Add handlers for methods of a service in `wire.rpcs`, by method name."""
        for name, handler in handlers.items():
            rpc = service[name]
            self.add(Method(rpc.path, rpc.kind, handler, is_urgent=rpc.is_urgent))

    def find(self, path: bytes) -> Method | None:
        return self._methods.get(path, self._fallback)

    def methods(self) -> list[Method]:
        """All methods in the order in which they were added."""
        return list(self._methods.values())

    def rejection(self, path: bytes) -> tuple[int, str]:
        """Return the status code and grpc-go's error text for an unknown method path."""
        shown = path[:_SHOWN_PATH_BYTES_MAX].decode("utf-8", "replace")
        service, slash, name = shown.removeprefix("/").rpartition("/")
        if not slash:
            return UNIMPLEMENTED, f'malformed method name: "{shown}"'
        if service in self._services:
            return UNIMPLEMENTED, f"unknown method {name} for service {service}"
        return UNIMPLEMENTED, f"unknown service {service}"
