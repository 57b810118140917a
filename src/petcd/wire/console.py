"""Messages for the console's own requests: key browsing, text search, the audit log and members.

They are exchanged as JSON between the console page and the member that serves it, and never reach
other members. In ChildrenRequest and SearchRequest, fields 1 to 3 have the same meaning as in a
RangeRequest.
"""

from __future__ import annotations

from petcd.wire.codec import BOOL, BYTES, INT64, REPEATED, STRING, UINT64, Message, field
from petcd.wire.header import ResponseHeader
from petcd.wire.maintenance import StatusResponse


class ChildrenRequest(Message):
    """List one level of the key tree.

    All keys in the range start with ``prefix``. Keys that are equal up to the next ``separator``
    after the prefix are grouped into one child.
    """

    key: bytes = field(1, BYTES)
    range_end: bytes = field(2, BYTES)
    limit: int = field(3, INT64)
    prefix: bytes = field(101, BYTES)
    separator: bytes = field(102, BYTES)


class Child(Message):
    """A single key, or a prefix shared by ``count`` keys. A prefix ends with the separator."""

    key: bytes = field(1, BYTES)
    count: int = field(2, INT64)
    is_branch: bool = field(3, BOOL)


class ChildrenResponse(Message):
    """One page of children.

    The next page starts at ``next_key``, which is empty on the last page. ``count`` is the number
    of keys in the range, from the request's key on.
    """

    header: ResponseHeader | None = field(1, ResponseHeader)
    children: list[Child] = field(2, Child, REPEATED)
    next_key: bytes = field(3, BYTES)
    count: int = field(4, INT64)


class SearchRequest(Message):
    """Find the first ``limit`` keys in a range that contain ``text``, or whose values do."""

    key: bytes = field(1, BYTES)
    range_end: bytes = field(2, BYTES)
    limit: int = field(3, INT64)
    text: bytes = field(101, BYTES)
    in_values: bool = field(102, BOOL)


class Found(Message):
    """A matching key. For a search in values, ``excerpt`` is the match with its context."""

    key: bytes = field(1, BYTES)
    excerpt: bytes = field(2, BYTES)


class SearchResponse(Message):
    """One page of matches.

    The search continues at ``next_key``, which is empty at the end of the range. ``looked_at`` is
    the number of keys examined.
    """

    header: ResponseHeader | None = field(1, ResponseHeader)
    found: list[Found] = field(2, Found, REPEATED)
    next_key: bytes = field(3, BYTES)
    looked_at: int = field(4, INT64)


class AuditLogRequest(Message):
    """Read the newest ``limit`` lines of the audit log that match the filters.

    ``user``, ``key`` and ``call`` are substring filters; an empty filter matches every line.
    ``before`` selects lines that start before this file offset (0 means the end of the file).
    ``is_refused`` selects only failed calls.
    """

    before: int = field(1, INT64)
    limit: int = field(2, INT64)
    user: str = field(3, STRING)
    key: str = field(4, STRING)
    call: str = field(5, STRING)
    is_refused: bool = field(6, BOOL)


class AuditLogResponse(Message):
    """One page of the audit log.

    ``lines`` are unmodified and newest first. ``next`` is the offset for the next page, or 0 if
    this page reaches the start of the file. ``place`` is "file", or the reason why there is nothing
    to read: "off", "stdout", or "elsewhere" if the server is not a member.
    """

    header: ResponseHeader | None = field(1, ResponseHeader)
    lines: list[str] = field(2, STRING, REPEATED)
    next: int = field(3, INT64)
    place: str = field(4, STRING)


class MembersRequest(Message):
    """Get the status of all members."""


class MembersResponse(Message):
    """The ``statuses`` of the members that responded, identified by their headers.

    ``takes_work`` is true if the server can forward a `DefragmentMemberRequest` to the named
    member.
    """

    header: ResponseHeader | None = field(1, ResponseHeader)
    statuses: list[StatusResponse] = field(2, StatusResponse, REPEATED)
    takes_work: bool = field(3, BOOL)


class DefragmentMemberRequest(Message):
    """Defragment the member with this ID."""

    ID: int = field(1, UINT64)
