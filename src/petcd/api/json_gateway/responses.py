"""Headers, HTTP status codes and JSON error bodies of gateway responses.

unary error    {"error":"...","code":3,"message":"..."}
stream error   {"error":{"grpc_code":3,"http_code":400,"message":"...","http_status":"..."}}

A member that acts as etcd 3.6 or later sends short errors, as that version's gateway does:

unary error    {"code":3,"message":"..."}
stream error   {"error":{"code":3,"message":"..."}}
"""

from typing import Final, Protocol

from petcd.base.go_text.json_strings import quote_json
from petcd.base.go_text.quoting import shorten
from petcd.transport import grpc_status as status
from petcd.transport.http import Header
from petcd.transport.http1.responder import REASONS

JSON: Final[Header] = (b"content-type", b"application/json")
RESPONSE_HEADERS: Final[list[Header]] = [JSON, (b"grpc-metadata-content-type", b"application/grpc")]
_TEXT: Final[list[Header]] = [
    (b"content-type", b"text/plain; charset=utf-8"),
    (b"x-content-type-options", b"nosniff"),
]
_HTTP_STATUS: Final = {
    status.OK: 200,
    status.CANCELLED: 408,
    status.INVALID_ARGUMENT: 400,
    status.DEADLINE_EXCEEDED: 504,
    status.NOT_FOUND: 404,
    status.ALREADY_EXISTS: 409,
    status.PERMISSION_DENIED: 403,
    status.RESOURCE_EXHAUSTED: 429,
    status.FAILED_PRECONDITION: 400,
    status.ABORTED: 409,
    status.OUT_OF_RANGE: 400,
    status.UNIMPLEMENTED: 501,
    status.UNAVAILABLE: 503,
    status.UNAUTHENTICATED: 401,
}


class Responder(Protocol):
    """The part of `HttpResponder` that sends a complete response."""

    def send(self, status: int, headers: list[Header], body: bytes) -> None: ...


def http_status(code: int) -> int:
    """Return the HTTP status for a gRPC status code."""
    return _HTTP_STATUS.get(code, 500)


def error_body(code: int, text: str, is_short: bool = False) -> bytes:
    """Return the JSON body for a failed request."""
    quoted = quote_json(shorten(text).encode("utf-8", "replace"))
    if is_short:
        return b'{"code":%d,"message":%b}' % (code, quoted)
    return b'{"error":%b,"code":%d,"message":%b}' % (quoted, code, quoted)


def error_line(code: int, text: str, is_short: bool = False) -> bytes:
    """Return the last line of a failed stream."""
    if is_short:
        return b'{"error":%b}' % error_body(code, text, True)
    http_code = http_status(code)
    return b'{"error":{"grpc_code":%d,"http_code":%d,"message":%b,"http_status":"%b"}}' % (
        code,
        http_code,
        quote_json(shorten(text).encode("utf-8", "replace")),
        REASONS[http_code],
    )


def send_status(respond: Responder, http_code: int, more: list[Header]) -> None:
    """Send an error response whose body is the reason phrase of the HTTP status."""
    respond.send(http_code, [*more, *_TEXT], REASONS[http_code] + b"\n")
