"""Messages for the console's own requests: key browsing, text search, the audit log and members.

They are exchanged as JSON between the console page and the member that serves it, and never reach
other members. In ChildrenRequest and SearchRequest, ``key``, ``range_end`` and ``limit`` have the
same field numbers and meaning as in a RangeRequest.
"""

from petcd.wire.codec import BOOL, BYTES, INT64, REPEATED, STRING, UINT64, Message, field
from petcd.wire.header import ResponseHeader
from petcd.wire.maintenance import StatusResponse


class ChildrenRequest(Message):
    """List one level of the key tree.

    The caller must choose ``key`` and ``range_end`` so that every key in the range starts with
    ``prefix``. Keys that are equal up to the next ``separator`` after the prefix are grouped into
    one child.
    """

    key: bytes = field(1, BYTES)
    range_end: bytes = field(2, BYTES)
    limit: int = field(3, INT64)
    prefix: bytes = field(101, BYTES)
    separator: bytes = field(102, BYTES)


class Child(Message):
    """One entry in a level of the key tree. It is either a single key, or a prefix that ``count``
    keys share, like a directory. A prefix ends with the request's ``separator``."""

    key: bytes = field(1, BYTES)
    count: int = field(2, INT64)
    is_branch: bool = field(3, BOOL)


class ChildrenResponse(Message):
    """One page of children.

    The next page starts at ``next_key``, which is empty on the last page. ``count`` is the number
    of keys from the request's ``key`` to its ``range_end``, including those on later pages.
    """

    header: ResponseHeader | None = field(1, ResponseHeader)
    children: list[Child] = field(2, Child, REPEATED)
    next_key: bytes = field(3, BYTES)
    count: int = field(4, INT64)


class SearchRequest(Message):
    """Find the first ``limit`` keys in a range that match ``text``.

    A key matches if its name contains ``text`` or, with ``in_values``, if its value does.
    """

    key: bytes = field(1, BYTES)
    range_end: bytes = field(2, BYTES)
    limit: int = field(3, INT64)
    text: bytes = field(101, BYTES)
    in_values: bool = field(102, BOOL)


class Found(Message):
    """A key that matches a search. If the search included values, ``excerpt`` is the matching part
    of the value with some surrounding text."""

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
    ``before`` is a byte offset in the audit log file, and only lines that start before it are
    returned (0 means the end of the file). ``is_refused`` selects only failed calls. ``member_id``
    tells `petcd console` whose log to read (0 means any member).
    """

    before: int = field(1, INT64)
    limit: int = field(2, INT64)
    user: str = field(3, STRING)
    key: str = field(4, STRING)
    call: str = field(5, STRING)
    is_refused: bool = field(6, BOOL)
    member_id: int = field(7, UINT64)


class AuditLogResponse(Message):
    """One page of the audit log.

    ``lines`` are the log's lines as written, newest first. ``next`` is the value of ``before`` for
    the next page, or 0 if this page reaches the start of the file. ``place`` is "file" if the log
    is written to a file that can be read. Otherwise ``place`` says why there are no lines: "off" if
    audit logging is disabled, "stdout" if the log goes to standard output, or "elsewhere" if the
    member does not serve its log to `petcd console`.
    """

    header: ResponseHeader | None = field(1, ResponseHeader)
    lines: list[str] = field(2, STRING, REPEATED)
    next: int = field(3, INT64)
    place: str = field(4, STRING)


class MembersRequest(Message):
    """Get the status of all members."""


class MembersResponse(Message):
    """The status of each member that responded. The header of each entry in ``statuses`` contains
    that member's ID.

    ``takes_work`` is true if the server that hosts the console can defragment any member, by
    forwarding a `DefragmentMemberRequest` to that member.
    """

    header: ResponseHeader | None = field(1, ResponseHeader)
    statuses: list[StatusResponse] = field(2, StatusResponse, REPEATED)
    takes_work: bool = field(3, BOOL)


class DefragmentMemberRequest(Message):
    """Defragment the member with this ID."""

    ID: int = field(1, UINT64)


class CheckYamlRequest(Message):
    """Check the syntax of a YAML text in UTF-8."""

    value: bytes = field(1, BYTES)


class CheckYamlResponse(Message):
    """The first error, whose ``line`` and ``column`` start at 1. Empty if the text is valid."""

    reason: str = field(1, STRING)
    line: int = field(2, INT64)
    column: int = field(3, INT64)


class SamplesRequest(Message):
    """Get the member's samples whose ``time_ms`` is greater than ``after_ms``."""

    after_ms: int = field(1, INT64)


class Sample(Message):
    """What a member did in the ``span_ms`` before ``time_ms``, which is a monotonic time.

    ``writes`` and ``reads`` are counts. ``wal_sync_us`` and ``round_trip_us`` are means, or 0 if
    nothing was measured. ``db_bytes`` and ``watchers`` are the values at the end of the interval.
    """

    time_ms: int = field(1, INT64)
    span_ms: int = field(2, INT64)
    writes: int = field(3, INT64)
    reads: int = field(4, INT64)
    wal_sync_us: int = field(5, INT64)
    round_trip_us: int = field(6, INT64)
    db_bytes: int = field(7, INT64)
    watchers: int = field(8, INT64)


class SamplesResponse(Message):
    """Samples, oldest first, with the member's current monotonic time and the settings from which
    the charts derive their thresholds."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    now_ms: int = field(2, INT64)
    heartbeat_ms: int = field(3, INT64)
    election_ms: int = field(4, INT64)
    quota_bytes: int = field(5, INT64)
    samples: list[Sample] = field(6, Sample, REPEATED)


class LogoutRequest(Message):
    """Invalidate the token with which this request is sent."""


class LogoutResponse(Message):
    """``is_invalidated`` is false for a JWT, which is valid until it expires, and if the cluster
    has etcd members, which keep the token."""

    is_invalidated: bool = field(1, BOOL)


class FindRecipesRequest(Message):
    """Find the locks, queues and services that have a key in a range."""

    key: bytes = field(1, BYTES)
    range_end: bytes = field(2, BYTES)


class Recipe(Message):
    """``kind`` is "lock", "read-write lock", "queue" or "service". An election or a semaphore is a
    lock, and a consumer group is a queue. ``name`` is the prefix of the recipe's keys."""

    kind: str = field(1, STRING)
    name: bytes = field(2, BYTES)


class FindRecipesResponse(Message):
    """One page of recipes. A recipe can occur on several pages.

    The search continues at ``next_key``, which is empty at the end of the range.
    """

    recipes: list[Recipe] = field(1, Recipe, REPEATED)
    next_key: bytes = field(2, BYTES)


class Participant(Message):
    """The key of a lock's holder or waiter, or of a service's instance.

    ``name`` is the end of the key, or the instance's address. ``detail`` is the start of the value,
    or of the instance's metadata. A key that ``is_foreign`` is no waiter, but blocks the lock.
    """

    key: bytes = field(1, BYTES)
    name: bytes = field(2, BYTES)
    detail: bytes = field(3, BYTES)
    lease: int = field(4, INT64)
    create_revision: int = field(5, INT64)
    is_foreign: bool = field(6, BOOL)


class RecipeState(Message):
    """The state of a `Recipe`.

    ``participants`` are the first of the ``total`` keys of a lock, of which the first ``holders``
    hold it, or the first instances of a service. The other numbers count a queue's jobs.
    """

    participants: list[Participant] = field(1, Participant, REPEATED)
    total: int = field(2, INT64)
    holders: int = field(3, INT64)
    waiting: int = field(4, INT64)
    delayed: int = field(5, INT64)
    running: int = field(6, INT64)
    dead: int = field(7, INT64)
    skipped: int = field(8, INT64)
    is_group: bool = field(9, BOOL)


class JobsRequest(Message):
    """List the first ``limit`` unfinished or ``dead`` jobs of a queue, or the job with ``id``."""

    queue: bytes = field(1, BYTES)
    dead: bool = field(2, BOOL)
    limit: int = field(3, INT64)
    id: bytes = field(4, BYTES)


class Job(Message):
    """A job, with the start of its ``value``. ``revision`` changes with each delivery.

    ``worker`` is `HOST:PID`. A message that ``is_unread`` is still in its topic, and not yet in the
    queue of the consumer group.
    """

    id: bytes = field(1, BYTES)
    key: bytes = field(2, BYTES)
    revision: int = field(3, INT64)
    state: str = field(4, STRING)
    priority: int = field(5, INT64)
    attempts: int = field(6, INT64)
    value: bytes = field(7, BYTES)
    last_error: bytes = field(8, BYTES)
    worker: bytes = field(9, BYTES)
    started_ms: int = field(10, INT64)
    is_unread: bool = field(11, BOOL)


class JobsResponse(Message):
    """Jobs in the order of their delivery. With ``more``, the limit has cut the list."""

    jobs: list[Job] = field(1, Job, REPEATED)
    more: bool = field(2, BOOL)


class ChangeJobRequest(Message):
    """Cancel or ``revive`` the job with ``id``, if it still has ``revision``."""

    queue: bytes = field(1, BYTES)
    id: bytes = field(2, BYTES)
    revision: int = field(3, INT64)
    revive: bool = field(4, BOOL)


class ChangeJobResponse(Message):
    """``succeeded`` is false if the job has changed, is running or no longer exists."""

    succeeded: bool = field(1, BOOL)
