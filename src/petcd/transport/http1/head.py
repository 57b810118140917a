"""Parses an HTTP/1.1 request line and headers strictly, to prevent request smuggling.

The parser rejects input that a proxy might interpret differently: a bare CR or LF, control
characters, folded lines, whitespace before a colon, a missing or repeated Host, Content-Length
together with Transfer-Encoding, conflicting or malformed lengths, any transfer coding except
`chunked`, and versions other than 1.0 and 1.1.

The functions are pure and raise `HttpError` for invalid input. A client's headers rarely change
between requests, so callers may cache a `HeaderSection` by its bytes. Source: RFC 9112.
"""

import re

from petcd.transport.http import Header, target_text
from petcd.transport.limits import HEADER_FIELDS_MAX

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Final

_REQUEST_LINE: Final = re.compile(
    rb"([!#$%&'*+\-.^_`|~0-9A-Za-z]{1,32}) ([^\x00-\x20\x7f]+) HTTP/(\d)\.(\d)"
)
_FIELD: Final = re.compile(rb"([!#$%&'*+\-.^_`|~0-9A-Za-z]+):[ \t]*+([\x20-\x7e\x80-\xff\t]*)")
_ABSOLUTE: Final = re.compile(rb"https?://[^/?#]*", re.IGNORECASE)
_LENGTH: Final = re.compile(rb"\d{1,15}")


class HttpError(Exception):
    """An invalid request. The server responds with `status` and closes the connection."""

    def __init__(self, status: int, why: str) -> None:
        super().__init__(f"{status} {why}")
        self.status = status
        self.why = why


class RequestLine:
    """A parsed request line. `minor` is the HTTP version's second digit: 1 for HTTP/1.1."""

    __slots__ = ("method", "minor", "target")

    def __init__(self, method: str, target: str, minor: int) -> None:
        self.method = method
        self.target = target
        self.minor = minor


class HeaderSection:
    """A parsed header section: its fields, with lower-case names, and what they say about the
    body's length and the connection.

    `length` is the body size, or -1 if the body is chunked. `close` and `keep_alive` are true if
    the Connection header contains `close` or `keep-alive`, respectively. `expects_continue` means
    that the client waits for `100 Continue` before it sends the body.
    """

    __slots__ = ("close", "expects_continue", "fields", "has_host", "keep_alive", "length")

    def __init__(self, fields: list[Header]) -> None:
        self.fields = fields
        self.length = 0
        self.close = False
        self.keep_alive = False
        self.expects_continue = False
        self.has_host = False


def parse_request_line(line: bytes) -> RequestLine:
    """Parse a request line, given without its CRLF. Raises HttpError."""
    match = _REQUEST_LINE.fullmatch(line)
    if match is None:
        raise HttpError(400, "malformed request line")
    method, target, major, minor = match.groups()
    if major != b"1" or minor > b"1":
        raise HttpError(505, "unsupported protocol version")
    if target[:1] != b"/":
        absolute = _ABSOLUTE.match(target)
        if absolute is not None:
            target = target[absolute.end() :] or b"/"
            if target[:1] != b"/":
                target = b"/" + target
        elif target != b"*" or method != b"OPTIONS":
            raise HttpError(400, "malformed request target")
    return RequestLine(method.decode("ascii"), target_text(target), minor[0] - 48)


def parse_header_section(section: bytes) -> HeaderSection:
    """Parse header lines, each ending in CRLF, without the final empty line. Raises HttpError."""
    fields: list[Header] = []
    lines = section.split(b"\r\n")
    if lines.pop():
        raise HttpError(400, "malformed header")
    if len(lines) > HEADER_FIELDS_MAX:
        raise HttpError(431, "too many header fields")
    for line in lines:
        match = _FIELD.fullmatch(line)
        if match is None:
            raise HttpError(400, "malformed header")
        fields.append((match[1].lower(), match[2].rstrip(b" \t")))
    return _read_framing(HeaderSection(fields))


def _read_framing(section: HeaderSection) -> HeaderSection:
    length = -1
    chunked = False
    for name, value in section.fields:
        if name == b"host":
            if section.has_host:
                raise HttpError(400, "too many Host headers")
            section.has_host = True
        elif name == b"content-length":
            if _LENGTH.fullmatch(value) is None or length not in (-1, int(value)):
                raise HttpError(400, "bad Content-Length")
            length = int(value)
        elif name == b"transfer-encoding":
            if chunked or value.lower() != b"chunked":
                raise HttpError(501, "unsupported transfer encoding")
            chunked = True
        elif name == b"connection":
            options = [option.strip().lower() for option in value.split(b",")]
            section.close = section.close or b"close" in options
            section.keep_alive = section.keep_alive or b"keep-alive" in options
        elif name == b"expect":
            if value.lower() != b"100-continue":
                raise HttpError(417, "unknown expectation")
            section.expects_continue = True
    if chunked and length >= 0:
        raise HttpError(400, "Content-Length with Transfer-Encoding")
    section.length = -1 if chunked else max(length, 0)
    return section


def check_version(line: RequestLine, section: HeaderSection) -> None:
    """Check the header rules that depend on the HTTP version. Raises HttpError."""
    if line.minor and not section.has_host:
        raise HttpError(400, "missing required Host header")
    if not line.minor and section.length < 0:
        raise HttpError(400, "chunked body in HTTP/1.0")
