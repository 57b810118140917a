"""Parses an HTTP/1.1 response for a client, sans-IO.

Responses may stream indefinitely, so the body is returned in chunks as it arrives, with the framing
removed. Headers and bodies are parsed as strictly as petcd's HTTP server parses requests: ambiguous
framing, such as conflicting lengths, is an error. Interim responses such as `100 Continue` are
skipped.

This module does not write requests, decompress bodies or follow redirects. It raises only
`MalformedResponse`. Source: RFC 9112.
"""

import re

from petcd.transport.http import Header
from petcd.transport.http1.body import BodyReader
from petcd.transport.http1.head import HeaderSection, HttpError, parse_header_section
from petcd.transport.limits import HTTP_HEADER_BYTES_MAX

_STATUS_LINE = re.compile(rb"HTTP/1\.([01]) (\d{3})(?: [\t\x20-\x7e\x80-\xff]*)?")
_ENDLESS = 1 << 62
"""The size limit that this parser applies to a response body. It is effectively infinite, because a
streamed response may stay open for years. Callers enforce their own limits."""


class ExchangeFailed(Exception):
    """A request got no response or an incomplete response. The message is meant for the log."""


class MalformedResponse(ExchangeFailed):
    """The received bytes are not a valid HTTP response."""


class ResponseHeaders:
    """A response's status, its headers (with lower-case names), and whether the connection can be
    reused."""

    __slots__ = ("headers", "keep_alive", "status")

    def __init__(self, status: int, headers: list[Header], keep_alive: bool) -> None:
        self.status = status
        self.headers = headers
        self.keep_alive = keep_alive

    def header(self, name: bytes) -> bytes | None:
        """Return the first value of the header with this lower-case name, or None."""
        for field in self.headers:
            if field[0] == name:
                return field[1]
        return None


class ResponseReader:
    """Parses one response. `head` is None until the headers are complete, and `done` becomes true
    when the body is complete. Pass `bodiless` for a response to HEAD, which has no body regardless
    of its headers."""

    __slots__ = ("_bodiless", "_body", "_rest", "done", "head", "surplus")

    def __init__(self, bodiless: bool = False) -> None:
        self._bodiless = bodiless
        self.head: ResponseHeaders | None = None
        self.done = False
        self.surplus = False
        """Whether bytes followed the end of the response. If so, the connection cannot be reused.
        """
        self._rest = b""
        self._body: BodyReader | None = None  # None if the body lasts until the connection closes

    def feed(self, data: bytes) -> bytes:
        """Consume input and return the body bytes in it. Raises `MalformedResponse`."""
        try:
            if self.head is None:
                data = self._take_head(self._rest + data)
            return b"" if self.head is None else self._take_body(data)
        except HttpError as error:
            raise MalformedResponse(f"malformed HTTP response: {error.why}") from None

    def finish(self) -> None:
        """Handle the end of the input. Raises `MalformedResponse` if the response is truncated."""
        if self.done:
            return
        if self.head is None or self._body is not None:
            raise MalformedResponse("the connection closed before the response was complete")
        self.done = True

    def _take_head(self, data: bytes) -> bytes:
        """Parse the status line and headers at the start of `data`, and return the bytes after
        them. If the headers are incomplete, buffer `data` and return empty bytes."""
        end = data.find(b"\r\n\r\n")
        if end > HTTP_HEADER_BYTES_MAX or (end < 0 and len(data) > HTTP_HEADER_BYTES_MAX):
            raise HttpError(431, "headers too large")
        if end < 0:
            self._rest = data
            return b""
        self._rest = b""
        first = data.find(b"\r\n")
        match = _STATUS_LINE.fullmatch(data[:first])
        if match is None:
            raise HttpError(400, "malformed status line")
        status = int(match[2])
        section = parse_header_section(data[first + 2 : end + 2])
        rest = data[end + 4 :]
        if status == 101 or status < 100:
            raise HttpError(400, f"status {status}")
        if status < 200:
            return self._take_head(rest)
        self._start_body(status, match[1] == b"1", section)
        return rest

    def _start_body(self, status: int, is_new: bool, section: HeaderSection) -> None:
        named = any(name == b"content-length" for name, _ in section.fields)
        bodiless = self._bodiless or status in (204, 304)
        until_end = not (bodiless or named or section.length < 0)
        if not until_end:
            self._body = BodyReader(0 if bodiless else section.length, _ENDLESS)
            self.done = self._body.done
        persistent = not section.close if is_new else section.keep_alive
        self.head = ResponseHeaders(status, section.fields, persistent and not until_end)

    def _take_body(self, data: bytes) -> bytes:
        if self.done:
            self.surplus = self.surplus or bool(data)
            return b""
        body = self._body
        if body is None:
            return data
        taken = body.feed(data, 0)
        self.done = body.done
        self.surplus = taken < len(data)
        piece = bytes(body.body)
        body.body.clear()
        return piece
