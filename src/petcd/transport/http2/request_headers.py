"""Classifies a request by its headers. The result is either the gRPC method to call and the call's
timeout, or the reason to reject the request.

`classify_request` is a pure function, so a connection can cache its result for each header block. A
repeated request then costs one lookup.

Requests are rejected in the same way as in grpc-go:

* If the request is malformed HTTP/2, its stream is reset.
* If the request violates gRPC's rules, it gets both an HTTP error status and a gRPC status.
* If the method is unknown, the request gets HTTP status 200 and gRPC status UNIMPLEMENTED.
"""

from typing import Final

from petcd.transport import grpc_status as status
from petcd.transport.grpc_status import decode_binary, is_grpc, parse_timeout
from petcd.transport.hpack import Field
from petcd.transport.http2.compression import GZIP
from petcd.transport.router import Method, Router, StartedCalls

_RESERVED: Final = frozenset(
    (
        b":method",
        b":scheme",
        b":path",
        b"te",
        b"grpc-timeout",
        b"grpc-encoding",
        b"grpc-accept-encoding",
        b"grpc-message",
        b"grpc-status",
        b"grpc-message-type",
    )
)
_CONNECTION_SPECIFIC: Final = frozenset(
    (b"connection", b"proxy-connection", b"keep-alive", b"transfer-encoding", b"upgrade")
)
_REQUEST_PSEUDO: Final = frozenset((b":method", b":scheme", b":path", b":authority"))


_NO_CALLS: Final = StartedCalls()  # a placeholder for requests without a gRPC method


class Rejection:
    """The response to a gRPC request that is rejected before it reaches a handler."""

    __slots__ = ("code", "http_status", "text")

    def __init__(self, http_status: int, code: int, text: str) -> None:
        self.http_status = http_status
        self.code = code
        self.text = text


class RequestHeaders:
    """A classified request. Exactly one of `method`, `rejection`, `is_http` and `malformed` is set.

    If `is_gzip` is true, messages may be compressed. `calls` is the metrics counter of started
    calls for this method and client API version. The server increments it for each call with these
    headers.
    """

    __slots__ = (
        "calls", "fields", "is_gzip", "is_http", "malformed", "method", "rejection", "timeout_s",
    )  # fmt: skip

    def __init__(self, fields: list[Field]) -> None:
        self.fields = fields
        self.method: Method | None = None
        self.calls = _NO_CALLS
        self.rejection: Rejection | None = None
        self.is_http = False
        self.is_gzip = False
        self.malformed = ""
        self.timeout_s: float | None = None

    def with_timeout(self, timeout_s: float) -> RequestHeaders:
        """Return a copy with the given timeout."""
        head = RequestHeaders(self.fields)
        head.method = self.method
        head.calls = self.calls
        head.rejection = self.rejection
        head.is_http = self.is_http
        head.is_gzip = self.is_gzip
        head.malformed = self.malformed
        head.timeout_s = timeout_s
        return head

    def metadata(self) -> dict[bytes, bytes]:
        """Return the metadata for a handler, without reserved headers and with `-bin` values
        decoded."""
        found: dict[bytes, bytes] = {}
        for name, value in self.fields:
            if name in _RESERVED or name in found:
                continue
            found[name] = decode_binary(value.split(b",")[0]) if name[-4:] == b"-bin" else value
        return found

    def first(self, name: bytes) -> bytes | None:
        """Return the first value of a field, or None if it is absent."""
        for field in self.fields:
            if field[0] == name:
                return field[1]
        return None


def classify_request(fields: list[Field], router: Router, http: bool) -> RequestHeaders:
    """Decide from a request's header fields whether it is a gRPC call, a non-gRPC HTTP request, or
    a request to reject. `http` says whether the server has a handler for non-gRPC requests."""
    head = RequestHeaders(fields)
    head.malformed = _malformed(fields)
    if head.malformed:
        return head
    content_type = head.first(b"content-type") or b""
    if not is_grpc(content_type):
        if http:
            head.is_http = True
        else:
            text = content_type.decode("utf-8", "replace")
            head.rejection = Rejection(
                415, status.INVALID_ARGUMENT, f'invalid gRPC request content-type "{text}"'
            )
        return head
    head.rejection = _rejection(head)
    if head.rejection is None:
        path = head.first(b":path") or b""
        head.method = router.find(path)
        if head.method is None:
            code, text = router.rejection(path)
            head.rejection = Rejection(200, code, text)
        else:
            head.calls = head.method.calls_of(head.first(b"client-api-version"))
    return head


def _malformed(fields: list[Field]) -> str:
    """Return why a request is malformed in HTTP/2 (RFC 9113, 8.2 and 8.3), or "" if it is valid."""
    pseudo: set[bytes] = set()
    regular = False
    for name, value in fields:
        if name[:1] == b":":
            if regular:
                return "pseudo-header field after a regular one"
            if name in pseudo or name not in _REQUEST_PSEUDO:
                return "unknown or repeated pseudo-header field"
            pseudo.add(name)
        else:
            regular = True
            if name in _CONNECTION_SPECIFIC:
                return "connection-specific header field"
            if not name or name != name.lower():
                return "empty or upper-case field name"
            if name == b"te" and value != b"trailers":
                return "te other than trailers"
        if b"\0" in value or b"\n" in value or b"\r" in value:
            return "control character in a field value"
    if not pseudo.issuperset((b":method", b":scheme", b":path")):
        return "pseudo-header field missing"
    return ""


def _rejection(head: RequestHeaders) -> Rejection | None:
    hosts = sum(name == b"host" for name, _ in head.fields)
    if hosts > 1:
        text = (
            f"num values of :authority: {int(head.first(b':authority') is not None)}, "
            f"num values of host: {hosts}, both must only have 1 value as per HTTP/2 spec"
        )
        return Rejection(400, status.INTERNAL, text)
    timeout = head.first(b"grpc-timeout")
    if timeout is not None:
        try:
            head.timeout_s = parse_timeout(timeout)
        except ValueError as error:
            return Rejection(400, status.INTERNAL, f"malformed grpc-timeout: {error}")
    for name, value in head.fields:
        if name[-4:] == b"-bin":
            try:
                decode_binary(value.split(b",")[0])
            except ValueError as error:
                text = f'malformed binary metadata "{value.decode("utf-8", "replace")}" in header '
                text += f'"{name.decode("utf-8", "replace")}": {error}'
                return Rejection(400, status.INTERNAL, text)
    method = head.first(b":method") or b""
    if method != b"POST":
        verb = method.decode("utf-8", "replace")
        text = f'Received a HEADERS frame with :method "{verb}" which should be POST'
        return Rejection(405, status.INTERNAL, text)
    encoding = head.first(b"grpc-encoding")
    head.is_gzip = encoding == GZIP
    if encoding not in (None, b"", b"identity", GZIP):
        name_text = encoding.decode("utf-8", "replace") if encoding else ""
        text = f'grpc: Decompressor is not installed for grpc-encoding "{name_text}"'
        return Rejection(200, status.UNIMPLEMENTED, text)
    return None
