"""Messages of the Watch service. One stream multiplexes many watches by ``watch_id``.

Source: etcd's rpc.proto.
"""

from petcd.wire.codec import BOOL, BYTES, INT64, PACKED, REPEATED, STRING, EnumType, Message, field
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event


class FilterType(EnumType):
    """Event types that a watch filters out."""

    NOPUT = 0
    NODELETE = 1


class WatchCreateRequest(Message):
    """Watch the keys in [key, range_end), starting at ``start_revision``. If ``start_revision`` is
    0, only future changes are reported."""

    key: bytes = field(1, BYTES)
    range_end: bytes = field(2, BYTES)
    start_revision: int = field(3, INT64)
    progress_notify: bool = field(4, BOOL)
    filters: list[int] = field(5, FilterType, PACKED)
    prev_kv: bool = field(6, BOOL)
    watch_id: int = field(7, INT64)  # 0: the server chooses
    fragment: bool = field(8, BOOL)


class WatchCancelRequest(Message):
    """Cancel one watch."""

    watch_id: int = field(1, INT64)


class WatchProgressRequest(Message):
    """Ask for a progress notification now."""


class WatchRequest(Message):
    """A message that a client sends on a watch stream. It contains exactly one request: to create a
    watch, to cancel a watch, or to get a progress notification."""

    create_request: WatchCreateRequest | None = field(1, WatchCreateRequest, oneof="request_union")
    cancel_request: WatchCancelRequest | None = field(2, WatchCancelRequest, oneof="request_union")
    progress_request: WatchProgressRequest | None = field(
        3, WatchProgressRequest, oneof="request_union"
    )


class WatchResponse(Message):
    """A batch of events, a progress notification, or a notice of creation or cancellation."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    watch_id: int = field(2, INT64)
    created: bool = field(3, BOOL)
    canceled: bool = field(4, BOOL)
    compact_revision: int = field(5, INT64)  # set if the watch was cancelled by a compaction
    cancel_reason: str = field(6, STRING)
    fragment: bool = field(7, BOOL)  # more fragments of this response follow
    events: list[Event] = field(11, Event, REPEATED)


class EncodedWatchResponse(Message):
    """A `WatchResponse` whose events are not decoded."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    watch_id: int = field(2, INT64)
    created: bool = field(3, BOOL)
    canceled: bool = field(4, BOOL)
    compact_revision: int = field(5, INT64)
    cancel_reason: str = field(6, STRING)
    fragment: bool = field(7, BOOL)
    events: list[bytes] = field(11, BYTES, REPEATED)
