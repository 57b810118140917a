"""Messages of the KV service (Range, Put, DeleteRange, Txn, Compact), and mvccpb's types.

Transactions are recursive: a ``RequestOp`` can hold a ``TxnRequest``, which holds more
``RequestOp`` messages. The decoder limits the nesting to ``MESSAGE_DEPTH_MAX`` messages.
``KeyValue`` is also the format that the store writes to disk for each revision. Decoding does not
validate, so it accepts an empty key or an unknown enum value.

Source: etcd's kv.proto and rpc.proto.
"""

from petcd.wire.codec import BOOL, BYTES, INT64, REPEATED, EnumType, Message, field
from petcd.wire.header import ResponseHeader


class EventType(EnumType):
    """Kind of a change."""

    PUT = 0
    DELETE = 1


class KeyValue(Message):
    """A key and its value at one revision, in the format used both on disk and in responses."""

    key: bytes = field(1, BYTES)
    create_revision: int = field(2, INT64)  # the revision that created the key
    mod_revision: int = field(3, INT64)  # the revision of the last put
    version: int = field(4, INT64)  # 1 after creation, +1 for each put; 0 in a tombstone
    value: bytes = field(5, BYTES)
    lease: int = field(6, INT64)  # 0: none


class Event(Message):
    """A change as a watcher sees it."""

    type: int = field(1, EventType)
    kv: KeyValue | None = field(2, KeyValue)  # for a DELETE, only key and mod_revision are set
    prev_kv: KeyValue | None = field(3, KeyValue)


class SortOrder(EnumType):
    """The sort order of a range response."""

    NONE = 0
    ASCEND = 1
    DESCEND = 2


class SortTarget(EnumType):
    """The field by which a range response is sorted."""

    KEY = 0
    VERSION = 1
    CREATE = 2
    MOD = 3
    VALUE = 4


class RangeRequest(Message):
    r"""Get the keys in [key, range_end).

    An empty ``range_end`` selects the single key, and ``\0`` means no upper bound.
    """

    key: bytes = field(1, BYTES)
    range_end: bytes = field(2, BYTES)
    limit: int = field(3, INT64)  # 0: no limit
    revision: int = field(4, INT64)  # <= 0: the current revision
    sort_order: int = field(5, SortOrder)
    sort_target: int = field(6, SortTarget)
    serializable: bool = field(7, BOOL)  # served locally, without contacting the leader
    keys_only: bool = field(8, BOOL)
    count_only: bool = field(9, BOOL)
    min_mod_revision: int = field(10, INT64)
    max_mod_revision: int = field(11, INT64)
    min_create_revision: int = field(12, INT64)
    max_create_revision: int = field(13, INT64)


class RangeResponse(Message):
    """The key-value pairs that a RangeRequest selected. ``count`` is the number of keys in the
    whole range, even if the request's limit cut the list short."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    kvs: list[KeyValue] = field(2, KeyValue, REPEATED)
    more: bool = field(3, BOOL)
    count: int = field(4, INT64)


class RangeStreamResponse(Message):
    """One chunk of a streamed range (since etcd 3.7)."""

    range_response: RangeResponse | None = field(1, RangeResponse)


class PutRequest(Message):
    """Set a key."""

    key: bytes = field(1, BYTES)
    value: bytes = field(2, BYTES)
    lease: int = field(3, INT64)
    prev_kv: bool = field(4, BOOL)
    ignore_value: bool = field(5, BOOL)
    ignore_lease: bool = field(6, BOOL)


class PutResponse(Message):
    """The result of a put. ``prev_kv`` is set only if requested and the key existed."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    prev_kv: KeyValue | None = field(2, KeyValue)


class DeleteRangeRequest(Message):
    """Delete the keys in [key, range_end). The range has the same form as in RangeRequest."""

    key: bytes = field(1, BYTES)
    range_end: bytes = field(2, BYTES)
    prev_kv: bool = field(3, BOOL)


class DeleteRangeResponse(Message):
    """The number of deleted keys and, if requested, their previous key-value pairs."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    deleted: int = field(2, INT64)
    prev_kvs: list[KeyValue] = field(3, KeyValue, REPEATED)


class RequestOp(Message):
    """One operation of a transaction: exactly one member of the oneof ``request``."""

    request_range: RangeRequest | None = field(1, RangeRequest, oneof="request")
    request_put: PutRequest | None = field(2, PutRequest, oneof="request")
    request_delete_range: DeleteRangeRequest | None = field(3, DeleteRangeRequest, oneof="request")
    request_txn: TxnRequest | None = field(4, "TxnRequest", oneof="request")


class ResponseOp(Message):
    """The response to one operation of a transaction. Only the field that corresponds to the
    operation's type is set."""

    response_range: RangeResponse | None = field(1, RangeResponse, oneof="response")
    response_put: PutResponse | None = field(2, PutResponse, oneof="response")
    response_delete_range: DeleteRangeResponse | None = field(
        3, DeleteRangeResponse, oneof="response"
    )
    response_txn: TxnResponse | None = field(4, "TxnResponse", oneof="response")


class CompareResult(EnumType):
    """The comparison operator."""

    EQUAL = 0
    GREATER = 1
    LESS = 2
    NOT_EQUAL = 3


class CompareTarget(EnumType):
    """The attribute of the key that is compared."""

    VERSION = 0
    CREATE = 1
    MOD = 2
    VALUE = 3
    LEASE = 4


class Compare(Message):
    """A transaction guard: compares the ``target`` of a key, or of every key in a range."""

    result: int = field(1, CompareResult)
    target: int = field(2, CompareTarget)
    key: bytes = field(3, BYTES)
    version: int | None = field(4, INT64, oneof="target_union")
    create_revision: int | None = field(5, INT64, oneof="target_union")
    mod_revision: int | None = field(6, INT64, oneof="target_union")
    value: bytes | None = field(7, BYTES, oneof="target_union")
    lease: int | None = field(8, INT64, oneof="target_union")
    range_end: bytes = field(64, BYTES)


class TxnRequest(Message):
    """Run ``success`` if all comparisons in ``compare`` are true, and ``failure`` otherwise."""

    compare: list[Compare] = field(1, Compare, REPEATED)
    success: list[RequestOp] = field(2, RequestOp, REPEATED)
    failure: list[RequestOp] = field(3, RequestOp, REPEATED)


class TxnResponse(Message):
    """The result of a transaction. ``succeeded`` is true if the ``success`` branch ran.
    ``responses`` has one response for each operation of the branch that ran, in order."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    succeeded: bool = field(2, BOOL)
    responses: list[ResponseOp] = field(3, ResponseOp, REPEATED)


class CompactionRequest(Message):
    """Discard the key history before ``revision``.

    With ``physical``, the server responds only after it has deleted the old revisions from its
    database.
    """

    revision: int = field(1, INT64)
    physical: bool = field(2, BOOL)


class CompactionResponse(Message):
    """Confirms that the compaction is scheduled or, with ``physical``, finished."""

    header: ResponseHeader | None = field(1, ResponseHeader)
