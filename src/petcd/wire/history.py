"""Messages of the petcd.History service: the past changes of keys, with their times and users."""

from typing import Final

from petcd.wire.codec import BOOL, BYTES, INT64, REPEATED, STRING, Message, field
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import KeyValue

CHANGES: Final = b"/petcd.History/Changes"


class ChangesRequest(Message):
    """List the changes of a range that no compaction has removed, newest first.

    `key`, `range_end`, `serializable` and `keys_only` are as in a RangeRequest. `limit` is the most
    revisions to list, or 0 for all. The list starts at `revision`, or at the current revision if
    that is 0. If `sub_end` is not 0, only that many of this revision's first changes count.
    """

    key: bytes = field(1, BYTES)
    range_end: bytes = field(2, BYTES)
    limit: int = field(3, INT64)
    revision: int = field(4, INT64)
    serializable: bool = field(7, BOOL)
    keys_only: bool = field(8, BOOL)
    sub_end: int = field(101, INT64)


class KeyChange(Message):
    """A put, or a deletion if the version of `kv` is 0.

    `prev_kv` is absent if the key did not exist before, or if that value is compacted. `time_ms` is
    the Unix time at which a member proposed the write, or 0 if unknown. If `is_user_known`, an
    empty `user` means that no user made the change.
    """

    kv: KeyValue | None = field(1, KeyValue)
    prev_kv: KeyValue | None = field(2, KeyValue)
    time_ms: int = field(3, INT64)
    user: str = field(4, STRING)
    is_user_known: bool = field(5, BOOL)


class ChangesResponse(Message):
    """One page of changes.

    `next_revision` and `next_sub_end` select the next page, and are 0 at the end of the list.
    The history is complete after `compact_revision`, which is 0 without a compaction.
    `compact_time_ms` is the time of that revision, or 0 if unknown.
    """

    header: ResponseHeader | None = field(1, ResponseHeader)
    changes: list[KeyChange] = field(2, KeyChange, REPEATED)
    next_revision: int = field(3, INT64)
    next_sub_end: int = field(4, INT64)
    compact_revision: int = field(5, INT64)
    compact_time_ms: int = field(6, INT64)
