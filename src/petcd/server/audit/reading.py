"""Reads the audit log backwards, one page at a time, for the console.

    |......... older .........|<- scanned now, at most SCAN_BYTES ->| before
                              next

A page ends when it has enough matching lines, or when SCAN_BYTES bytes have been scanned. In the
second case, the page may be empty. The response's `next` field is the file offset that the client
passes as `before` to get the next, older page. A line is parsed only if it contains the search
strings, which keeps the scan short. That matters because the scan runs in a worker thread that
competes with the event loop for the CPU.

Lines that are longer than SCAN_BYTES, incomplete, or not audit records are skipped. Such lines
occur if the file is corrupt, or if another log writes to the same file.
"""

import json
import os
from base64 import b64decode
from collections.abc import Callable, Iterator
from json.encoder import encode_basestring_ascii as _quote
from typing import Any, Final

from petcd.wire.console import AuditLogRequest, AuditLogResponse
from petcd.wire.ranges import FROM_KEY

SCAN_BYTES: Final = 1 << 20
LINES_MAX: Final = 200
_SUCCESS: Final = (b'"outcome":"OK"', b'"outcome":"2')
"""Substrings that mark the audit log line of a successful call.

A key or user name cannot produce a false match, because quotes inside JSON strings are escaped.
"""
_RANGES: Final = (b'"range_end', b'"recursive":', b'_base64":')
"""Substrings that show that a line has a key range, a recursive path or a base64 key.

Such a line can match the searched key even though the key's text does not appear in the line.
"""


def read_back(path: str, wanted: AuditLogRequest) -> AuditLogResponse:
    """Return one page of matching lines, newest first. Raises OSError."""
    answer = AuditLogResponse(place="file")
    limit = min(wanted.limit, LINES_MAX) if wanted.limit > 0 else LINES_MAX
    with open(path, "rb") as file:
        if not file.seekable():  # a pipe or a terminal, such as /dev/stderr
            return AuditLogResponse(place="stdout")
        size = os.fstat(file.fileno()).st_size
        before = min(wanted.before, size) if wanted.before > 0 else size
        start = max(0, before - SCAN_BYTES)
        file.seek(start)
        data = file.read(before - start)
    whole = data.rfind(b"\n") + 1  # bytes after the last newline are an incomplete line
    answer.next = start + whole if whole < len(data) else start
    may_match = _substring_filter(wanted)
    for begin, line in _whole_lines(data, start == 0):
        answer.next = start + begin
        if may_match(line) and _matches(wanted, line):
            answer.lines.append(line.decode())
            if len(answer.lines) == limit:
                break
    return answer


def _whole_lines(data: bytes, is_beginning: bool) -> Iterator[tuple[int, bytes]]:
    """Yield (offset, line) for each complete line, newest first.

    The first line in `data` may be partial, so it is skipped unless `data` starts the file.
    """
    end = data.rfind(b"\n")
    while end >= 0:
        begin = data.rfind(b"\n", 0, end) + 1
        if begin or is_beginning:
            yield begin, data[begin:end]
        end = begin - 1


def _substring_filter(wanted: AuditLogRequest) -> Callable[[bytes], bool]:
    """Return a function that cheaply tests whether an audit log line may match the search `wanted`.

    The function only looks for substrings, so it rules out most, but not all, non-matching lines.
    """
    user, key, call = _inside(wanted.user), _inside(wanted.key), _inside(wanted.call).lower()
    is_refused = wanted.is_refused

    def matches(line: bytes) -> bool:
        return (
            user in line
            and (not call or call in line.lower())
            and (key in line or any(text in line for text in _RANGES))
            and not (is_refused and any(text in line for text in _SUCCESS))
        )

    return matches


def _matches(wanted: AuditLogRequest, line: bytes) -> bool:
    """The exact test, which parses a line and compares its fields."""
    try:
        fields = json.loads(line.decode())
        return (
            ("lost" in fields or "outcome" in fields)
            and wanted.user in fields.get("user", "")
            and wanted.call.lower() in fields.get("call", "").lower()
            and (not wanted.key or any(_concerns(op, wanted.key) for op in fields.get("keys", ())))
            and not (wanted.is_refused and "lost" in fields)
        )
    except ValueError, TypeError, AttributeError, RecursionError:  # not an audit record
        return False


def _inside(text: str) -> bytes:
    """Return `text` as it appears inside a JSON string."""
    return _quote(text)[1:-1].encode()


def _concerns(operation: dict[str, Any], text: str) -> bool:
    """Whether `text` is a substring of the operation's key, or is a key within its range."""
    wanted, key = text.encode("utf-8", "surrogatepass"), _bytes(operation, "key")
    end = _bytes(operation, "range_end")
    if operation.get("recursive"):
        return wanted in key or wanted.startswith(key.rstrip(b"/") + b"/")
    return wanted in key or (bool(end) and key <= wanted and (end == FROM_KEY or wanted < end))


def _bytes(operation: dict[str, Any], name: str) -> bytes:
    if name in operation:
        return str(operation[name]).encode("utf-8", "surrogatepass")
    return b64decode(operation.get(f"{name}_base64", ""))
