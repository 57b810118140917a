"""The history records for v2 API requests and responses.

    V2Set     PUT with a value and any of ttl, prevIndex, prevValue, prevExist, refresh
    V2Delete  DELETE with prevIndex or prevValue
    V2Get     GET with quorum=true, or from the member's local state

The result is a V2Response, or a V2Error for a v2 error with a definite outcome. Both carry the
revision at which they apply: the modified index or the error's index.
"""

from typing import Final, NamedTuple

# Ids of the leases that carry times to live: this in the upper 16 bits, below it the revision.
LEASE_BASE = 0x7632 << 48
NOT_FOUND: Final = 100
NOT_EQUAL: Final = 101
EXISTS: Final = 105
CLEARED: Final = 401


class V2Set(NamedTuple):
    """`prev_exist` is "true", "false" or not given; `ttl_s` 0 means no expiry."""

    key: bytes
    value: bytes
    ttl_s: int = 0
    prev_index: int = 0
    prev_value: bytes = b""
    prev_exist: str = ""
    refresh: bool = False


class V2Delete(NamedTuple):
    """Deletes a file node."""

    key: bytes
    prev_index: int = 0
    prev_value: bytes = b""


class V2Get(NamedTuple):
    """Reads a file node."""

    key: bytes
    quorum: bool = False


class V2Expire(NamedTuple):
    """The expiry of a node, which no client requests."""

    key: bytes


class V2Node(NamedTuple):
    """A file node. The value is empty if the node was deleted."""

    key: bytes
    value: bytes
    modified: int
    created: int


class V2Response(NamedTuple):
    """The result of a request, or a watch event."""

    action: str
    node: V2Node
    prev: V2Node | None = None


class V2Error(NamedTuple):
    """An error that depends only on the data: 100, 101 or 105."""

    number: int


class V2Expiration(NamedTuple):
    """A response reported that the node with this modified index expires at `at_s`.

    `at_s` is wall-clock time, counted from the start of the run.
    """

    key: bytes
    modified: int
    at_s: float


class ClockSet(NamedTuple):
    """From `time_s` on a member's wall clock is off by `offset_s`."""

    member: int
    time_s: float
    offset_s: float


class V2Watch(NamedTuple):
    """A GET with wait=true and its events.

    `key` b"/" is everything below the root. `wait_index` 0: what comes next, after `began_at`, the
    index in the response headers, or 0 if none arrived. `is_cleared`: error 401.
    """

    id: int
    key: bytes
    wait_index: int
    stream: bool
    began_at: int = 0
    events: tuple[V2Response, ...] = ()
    is_cleared: bool = False
    is_split: bool = False  # whether the member reported that the next index has several events
