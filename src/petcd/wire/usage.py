"""Messages of the petcd.Usage service: what fills the database, and which clients load a cluster.

`petcd usage` and `petcd top` send these messages over gRPC, and the console sends them as JSON.
etcd does not have this service. Rates are given as counts within `window_ms`.
"""

from typing import Final

from petcd.wire.codec import BOOL, BYTES, INT64, REPEATED, STRING, UINT64, Message, field
from petcd.wire.header import ResponseHeader

USAGE: Final = b"/petcd.Usage/Usage"
TOP: Final = b"/petcd.Usage/Top"


class UsageRequest(Message):
    """Measure the keys under `prefix`, grouped by their next `depth` path segments.

    `limit` is the length of each list in the response. The defaults are 10 for `limit`, 1 for
    `depth` and a slash for `separator`. Unless `exact` is set, the member responds within a second,
    with an estimate or a recent measurement if the database is too large to read in that time.
    """

    prefix: bytes = field(1, BYTES)
    separator: bytes = field(2, BYTES)
    depth: int = field(3, INT64)
    limit: int = field(4, INT64)
    exact: bool = field(5, BOOL)


class Stored(Message):
    """What is stored under a prefix, or for one key.

    `live_bytes` is the size of the current values, including their keys and metadata.
    `history_bytes` is the size of the `old_revisions` that compaction has not removed, including
    tombstones. `writes` and `written_bytes` cover the response's `window_ms`. `is_direct` marks a
    row that covers only the keys directly under `name`, without deeper prefixes. `is_cut` marks a
    key whose `name` was truncated.
    """

    name: bytes = field(1, BYTES)
    keys: int = field(2, INT64)
    live_bytes: int = field(3, INT64)
    history_bytes: int = field(4, INT64)
    old_revisions: int = field(5, INT64)
    writes: int = field(6, INT64)
    written_bytes: int = field(7, INT64)
    is_direct: bool = field(8, BOOL)
    is_cut: bool = field(9, BOOL)


class UsageResponse(Message):
    """The largest prefixes and keys. `prefixes` and `other` add up to `total`.

    `largest_keys` is sorted by live bytes, `history_keys` by history bytes, and `rewritten_keys` by
    old revisions. The following fields say how far the figures can be trusted:

    * `scanned_percent` is below 100 if the figures come from that part of the database.
    * `age_ms` is the time since the measurement began.
    * `is_compacting`: a compaction was removing history during the measurement.
    * `has_many_prefixes`, `has_many_keys`: not all prefixes, or not all keys with history, could
      be tracked. The figures in the affected lists are lower bounds.
    * `is_restricted`: only the keys that the user may read are counted.
    * `is_live_only`: the figures come from Range requests, because the server lacks this service.
      History and writes are unknown, `old_revisions` of a key counts its overwrites since its
      creation, and a partial measurement covers the first keys and is not extrapolated.
    """

    header: ResponseHeader | None = field(1, ResponseHeader)
    total: Stored | None = field(2, Stored)
    prefixes: list[Stored] = field(3, Stored, REPEATED)
    other: Stored | None = field(4, Stored)
    largest_keys: list[Stored] = field(5, Stored, REPEATED)
    history_keys: list[Stored] = field(6, Stored, REPEATED)
    rewritten_keys: list[Stored] = field(7, Stored, REPEATED)
    db_bytes: int = field(8, INT64)
    db_in_use_bytes: int = field(9, INT64)
    quota_bytes: int = field(10, INT64)
    window_ms: int = field(11, INT64)
    scanned_percent: int = field(12, INT64)
    age_ms: int = field(13, INT64)
    is_compacting: bool = field(14, BOOL)
    has_many_prefixes: bool = field(15, BOOL)
    has_many_keys: bool = field(16, BOOL)
    is_restricted: bool = field(17, BOOL)
    is_live_only: bool = field(18, BOOL)


class TopRequest(Message):
    """Report the recent requests of all members.

    If `prefix` is set, only requests for keys under the prefix count. Keys are grouped by their
    next `depth` path segments (default 2), and each list has at most `limit` rows (default 10).
    Members set `only_user` when they query each other for a user without the root role. The field
    is ignored in a client's request.
    """

    separator: bytes = field(1, BYTES)
    depth: int = field(2, INT64)
    limit: int = field(3, INT64)
    only_user: str = field(4, STRING)
    prefix: bytes = field(5, BYTES)


class Traffic(Message):
    """The requests of one client, connection, user, prefix or method.

    `requests` includes `writes`. `client`, `user`, `prefix` and `method` are the row's own value
    for the field that the list is grouped by, and the busiest value for the other fields.
    """

    client: str = field(1, STRING)
    user: str = field(2, STRING)
    prefix: bytes = field(3, BYTES)
    method: str = field(4, STRING)
    requests: int = field(5, INT64)
    writes: int = field(6, INT64)
    received_bytes: int = field(7, INT64)
    sent_bytes: int = field(8, INT64)


class SlowRequest(Message):
    """A request that took `took_ms`, and ended `age_ms` ago on the member named `member`."""

    client: str = field(1, STRING)
    user: str = field(2, STRING)
    key: bytes = field(3, BYTES)
    method: str = field(4, STRING)
    took_ms: int = field(5, INT64)
    age_ms: int = field(6, INT64)
    member: str = field(7, STRING)


class LaggingWatcher(Message):
    """A watch stream that has not received all events. `key` is that of its slowest watch."""

    client: str = field(1, STRING)
    user: str = field(2, STRING)
    key: bytes = field(3, BYTES)
    revisions_behind: int = field(4, INT64)
    unsent_bytes: int = field(5, INT64)
    member: str = field(6, STRING)


class MemberTraffic(Message):
    """One member's part of the requests.

    `missing` is empty if the member reported its requests. Otherwise it is "unreachable",
    "unsupported" for etcd and older petcd members, or "off" if request accounting is disabled.
    """

    ID: int = field(1, UINT64)
    name: str = field(2, STRING)
    missing: str = field(3, STRING)
    requests: int = field(4, INT64)


class TopResponse(Message):
    """The busiest clients (by host), connections (by host and port), users, prefixes and methods.

    * `is_sampled`: the counts are extrapolated from a sample of the requests.
    * `is_truncated`: at least one list had more rows than the limit.
    * `is_restricted`: only the user's own requests and watches are included.
    * `is_writes_only`: the figures come from a watch, because the server lacks this service. Only
      `total` and `prefixes` are set, and they count changed keys.
    """

    header: ResponseHeader | None = field(1, ResponseHeader)
    window_ms: int = field(2, INT64)
    total: Traffic | None = field(3, Traffic)
    clients: list[Traffic] = field(4, Traffic, REPEATED)
    connections: list[Traffic] = field(5, Traffic, REPEATED)
    users: list[Traffic] = field(6, Traffic, REPEATED)
    prefixes: list[Traffic] = field(7, Traffic, REPEATED)
    methods: list[Traffic] = field(8, Traffic, REPEATED)
    slow_requests: list[SlowRequest] = field(9, SlowRequest, REPEATED)
    lagging_watchers: list[LaggingWatcher] = field(10, LaggingWatcher, REPEATED)
    members: list[MemberTraffic] = field(11, MemberTraffic, REPEATED)
    is_sampled: bool = field(12, BOOL)
    is_truncated: bool = field(13, BOOL)
    is_restricted: bool = field(14, BOOL)
    is_writes_only: bool = field(15, BOOL)
