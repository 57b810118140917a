"""Forwards gRPC calls of any service to a member, message by message.

```
  client  Call --messages, half-close, cancel--> _ForwardedCall --> ClientCall  member
          Call <--headers, messages, trailers--- _ForwardedCall <-- ClientCall
```

Every call is forwarded as a bidirectional stream, so the proxy does not need to know the method.
Backpressure works in both directions: a slow reader uses no more memory than its stream's
flow-control window. The deadline is forwarded as described in `deadlines`, and a cancellation on
either side ends the call on the other side. Only messages of the methods in `rewritings` are
modified.

The client's messages are buffered (up to `REPLAY_BYTES_MAX`) until a member starts to respond. If
the call fails and the proxy is certain that the member did not process it, the proxy replays these
messages to the next member. Any other failure is returned to the client.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping

from petcd.client.aio.connection import Connection
from petcd.proxy.grpc.deadlines import client_status, member_timeout_s
from petcd.proxy.grpc.rewriting import Rejected, Rewriting
from petcd.proxy.member_connections import MemberConnections
from petcd.proxy.route import Route
from petcd.proxy.upstreams import Upstreams
from petcd.transport.grpc_status import (
    INTERNAL,
    RESOURCE_EXHAUSTED,
    UNAVAILABLE,
    UNIMPLEMENTED,
    decode_binary,
)
from petcd.transport.hpack import Field
from petcd.transport.http2.call import Call
from petcd.transport.http2.client_call import ClientCall
from petcd.transport.router import BIDI, Method, Router
from petcd.wire.codec import DecodeError

PROXIED = (b"petcd-proxied", b"true")
"""gRPC metadata that marks a call as forwarded. It tells a petcd member that the connection's TLS
client certificate identifies the proxy, not the original client."""
REPLAY_BYTES_MAX = 4 << 20
"""The maximum number of request bytes that the proxy buffers in order to retry a call. If the
client sends more before the response starts, the call is not retried on another member."""
QUEUED_BYTES_MAX = 64 << 10
"""The proxy stops reading from the client while more than this many bytes are waiting to be sent to
the member, and vice versa."""
_NOT_PASSED_ON = frozenset(
    (
        *(b"te", b"host", b"content-type", b"user-agent", b"content-length"),
        *(b"grpc-timeout", b"grpc-encoding", b"grpc-accept-encoding", b"grpc-message"),
        *(b"grpc-status", b"grpc-message-type", b"date", b"server"),
    )
)


class GrpcForwarding:
    """Forwards gRPC calls to members. Must be created inside a running event loop."""

    def __init__(
        self,
        upstreams: Upstreams,
        connections: MemberConnections,
        rewritings: Mapping[bytes, Rewriting] = frozendict(),
        rejection: str = "",
    ) -> None:
        """`rewritings` maps a method's path to the functions that modify its messages.

        If `rejection` is set, every method that is not in `rewritings` fails with that message.
        """
        self.upstreams = upstreams
        self.connections = connections
        self.time = asyncio.get_running_loop().time
        self.rewritings = rewritings
        self.passed: Callable[[Call, bytes], None] | None = None
        """Optional callback that receives every response message from a member."""
        self.metadata_of: Callable[[Iterable[Field]], list[Field]] = metadata_of
        """Converts a client's metadata to the metadata that the member receives."""
        self._rejection = rejection

    def router(self) -> Router:
        """Return a router that sends every call to `handle`."""
        return Router(Method(b"/any.Service/Any", BIDI, self.handle))

    def handle(self, call: Call) -> None:
        """Forward one gRPC call."""
        self.pass_on(call, call.head.first(b":path") or b"")

    def pass_on(self, call: Call, path: bytes) -> None:
        """Forward a call to the gRPC method at `path` on a member.

        `call` does not have to come from a gRPC client: the web console also forwards its requests
        with this method.
        """
        if self._rejection and path not in self.rewritings:
            call.fail(UNIMPLEMENTED, self._rejection)
            return
        _ForwardedCall(self, call, path).start()


class _ForwardedCall:
    """One call that is being forwarded. `_upstream` is None until a member is connected."""

    __slots__ = (
        "_call",
        "_connection",
        "_forwarding",
        "_half_closed",
        "_kept",
        "_over",
        "_path",
        "_rewriting",
        "_route",
        "_sent_bytes",
        "_upstream",
    )

    def __init__(self, forwarding: GrpcForwarding, call: Call, path: bytes) -> None:
        self._forwarding = forwarding
        self._call = call
        self._path = path
        self._rewriting = forwarding.rewritings.get(path)
        self._route = Route(forwarding.upstreams, forwarding.connections, call.peer)
        self._connection: Connection | None = None
        self._upstream: ClientCall | None = None
        self._kept: list[bytes] | None = []
        """The client's messages, for replay. None once the call can no longer be retried."""
        self._sent_bytes = 0
        self._half_closed = False
        self._over = False
        call.on_message = self._client_sent
        call.on_half_close = self._client_ended
        call.on_cancel = self._client_left

    def start(self) -> None:
        """Open the call on the next member, as soon as that member is connected."""
        self._call.pause_reading()
        self._route.next(self._open, self._fail)

    def _fail(self, reason: str) -> None:
        if not self._over:
            self._over = True
            self._call.fail(UNAVAILABLE, f"httpproxy: {reason}")

    # -- opening the call --------------------------------------------------------------------------

    def _open(self, connection: Connection) -> None:
        if self._over:
            return
        call = self._call
        left_s = member_timeout_s(call.deadline, self._forwarding.time())
        metadata = self._forwarding.metadata_of(call.head.fields)
        upstream = connection.engine.open(self._path, metadata, left_s)
        self._connection = connection
        self._upstream = upstream
        upstream.on_headers = self._member_began
        upstream.on_message = self._member_sent
        upstream.on_end = self._member_ended
        for message in self._kept or ():
            upstream.send(message)
        if self._half_closed:
            upstream.half_close()
        if upstream.status is not None:
            self._member_ended()
        elif upstream.queued_bytes > QUEUED_BYTES_MAX:
            upstream.on_drain = call.resume_reading
        else:
            call.resume_reading()

    # -- events from the client --------------------------------------------------------------------

    def _client_sent(self, message: bytes) -> None:
        call, upstream = self._call, self._upstream
        if self._rewriting is not None:
            try:
                message = self._rewriting.request(message)
            except Rejected as error:
                self._client_left()
                call.fail(UNIMPLEMENTED, str(error))
                return
            except DecodeError as error:
                self._client_left()
                call.fail(INTERNAL, f"grpc: error unmarshalling request: {error}")
                return
        self._sent_bytes += len(message)
        if self._kept is not None:
            self._kept.append(message)
        if upstream is None:
            return
        if self._sent_bytes > REPLAY_BYTES_MAX:
            self._kept = None
            # The stream ID `sid` is 0 if the call has not started on the member yet, because the
            # member's limit on concurrent streams has been reached. In that case, fail the call
            # instead of buffering more of its messages.
            if not upstream.sid:
                self._over = True
                upstream.cancel()
                call.fail(RESOURCE_EXHAUSTED, "httpproxy: the member has too many concurrent calls")
                return
        upstream.send(message)
        if upstream.queued_bytes > QUEUED_BYTES_MAX:
            call.pause_reading()
            upstream.on_drain = call.resume_reading

    def _client_ended(self) -> None:
        self._half_closed = True
        if self._upstream is not None:
            self._upstream.half_close()

    def _client_left(self) -> None:
        self._over = True
        if self._upstream is not None:
            self._upstream.cancel()

    # -- events from the member --------------------------------------------------------------------

    def _member_began(self) -> None:
        self._kept = None
        assert self._upstream is not None
        self._call.begin(plain_fields(self._upstream.headers or ()))

    def _member_sent(self, message: bytes) -> None:
        call, upstream = self._call, self._upstream
        assert upstream is not None
        if self._rewriting is not None:
            message = self._rewriting.response(message)
        if self._forwarding.passed is not None:
            self._forwarding.passed(call, message)
        call.send(message)
        if call.queued_bytes > QUEUED_BYTES_MAX:
            upstream.pause_reading()
            call.on_drain = upstream.resume_reading

    def _member_ended(self) -> None:
        upstream = self._upstream
        if self._over or upstream is None or upstream.status is None:
            return
        if upstream.unprocessed and self._kept is not None:
            self._upstream = None
            self.start()
            return
        self._over = True
        call, now = self._call, self._forwarding.time()
        call.trailers = plain_fields(upstream.trailers)
        call.finish(*client_status(upstream.status, upstream.details, call.deadline, now))


def plain_fields(fields: Iterable[Field]) -> list[Field]:
    """Return metadata in wire format, without the headers that HTTP/2 and gRPC generate."""
    return [
        (name, value) for name, value in fields if name[:1] != b":" and name not in _NOT_PASSED_ON
    ]


def metadata_of(fields: Iterable[Field]) -> list[Field]:
    """Convert a request's metadata for `Http2ClientEngine.open`, and add the `PROXIED` metadata
    field.

    The values of fields whose names end in `-bin` are base64-decoded, because `open` expects raw
    bytes. Such a field may hold several comma-separated values, and each value becomes a separate
    field. The transport has already validated the names and values.
    """
    found = [PROXIED]
    for name, value in plain_fields(fields):
        if name[-4:] == b"-bin":
            found += [(name, decode_binary(part.strip())) for part in value.split(b",")]
        else:
            found.append((name, value))
    return found
