"""Serializes a client's request as HTTP/1.1 for a member. This module does no I/O.

Hop-by-hop headers are removed, and the client's address is appended to `X-Forwarded-For`. An HTTP/2
request can contain characters that HTTP/1.1 would parse differently, such as a space in the target
or a line break in a header name. Such a request is rejected to prevent request smuggling.
"""

import re
from collections.abc import Sequence

from petcd.transport.http import Header, HttpRequest

HOP_BY_HOP = frozenset(
    (
        *(b"connection", b"keep-alive", b"proxy-authenticate", b"proxy-authorization", b"te"),
        *(b"trailer", b"trailers", b"transfer-encoding", b"upgrade"),
    )
)
_WRITTEN_BY_US = frozenset((b"content-length", b"x-forwarded-for", b"expect", b"host"))
_TOKEN = re.compile(rb"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_TARGET = re.compile(r"[\x21-\x7e]+")
_VALUE = re.compile(rb"[\t\x20-\x7e\x80-\xff]*")


class InvalidRequest(ValueError):
    """The request cannot be represented in HTTP/1.1."""


def request_bytes(request: HttpRequest, authority: str) -> bytes:
    """Return the headers and body to send to the member at `authority`. Raises InvalidRequest."""
    headers = end_to_end(request.headers)
    host = request.header(b"host") or authority.encode()
    fields = [(b"host", host)]
    fields += [field for field in headers if field[0] not in _WRITTEN_BY_US]
    fields.append((b"x-forwarded-for", _forwarded_for(request)))
    if request.body or request.method in ("POST", "PUT"):
        fields.append((b"content-length", b"%d" % len(request.body)))
    for name, value in fields:
        if not _TOKEN.fullmatch(name) or not _VALUE.fullmatch(value):
            raise InvalidRequest("malformed header")
    method = request.method.encode("ascii", "replace")
    if not _TOKEN.fullmatch(method) or not _TARGET.fullmatch(request.target):
        raise InvalidRequest("malformed request line")
    lines = [method + b" " + request.target.encode() + b" HTTP/1.1\r\n"]
    lines += [name + b": " + value + b"\r\n" for name, value in fields]
    return b"".join([*lines, b"\r\n", request.body])


def end_to_end(headers: Sequence[Header]) -> list[Header]:
    """Remove the hop-by-hop headers, including those listed in the Connection header."""
    named = {
        name.strip().lower()
        for field, value in headers
        if field == b"connection"
        for name in value.split(b",")
    }
    dropped = HOP_BY_HOP | named
    return [field for field in headers if field[0] not in dropped]


def _forwarded_for(request: HttpRequest) -> bytes:
    """Build the `X-Forwarded-For` value by appending the client's IP address. The value is never
    empty, because members recognize a proxied request by this header."""
    ip = request.peer.rpartition(":")[0].strip("[]").encode()
    before = [value for name, value in request.headers if name == b"x-forwarded-for"]
    return b", ".join([*before, ip or b"unknown"])  # Unix socket clients have no address.
