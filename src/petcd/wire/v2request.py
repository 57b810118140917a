"""etcdserverpb.Request: a v2 API request as it appears in the Raft log and in old WALs.

The message is proto2, and all fields except the two optional ones are always written. Go does not
check that the strings are valid UTF-8, so invalid bytes are preserved as surrogates (see
``codec.RAW_STRING``).

An entry's data is either an InternalRaftRequest or a bare Request. Up to etcd 3.5, bare Requests
carry v2 API calls, and members also use them to publish their names and the cluster version.
Nothing marks the type, so a reader tries InternalRaftRequest first and falls back to Request. The
first attempt always fails for a bare Request: the general codec fails because the method name in
field 2 never parses as a nested message, and ``hot.parse_internal`` fails because it sees two
requests, in fields 2 and 3.

Source: etcd's etcdserver.proto, and the way etcd 3.5 applies an entry.
"""

from petcd.wire.codec import ALWAYS, BOOL, INT64, OPTIONAL, RAW_STRING, UINT64, Message, field


class Request(Message):
    """A v2 API request. It is stored either directly as the data of a Raft log entry, or in field 2
    of an InternalRaftRequest."""

    ID: int = field(1, UINT64, ALWAYS)
    Method: str = field(2, RAW_STRING, ALWAYS)  # GET, PUT, POST, DELETE, QGET, SYNC
    Path: str = field(3, RAW_STRING, ALWAYS)
    Val: str = field(4, RAW_STRING, ALWAYS)
    Dir: bool = field(5, BOOL, ALWAYS)
    PrevValue: str = field(6, RAW_STRING, ALWAYS)
    PrevIndex: int = field(7, UINT64, ALWAYS)
    PrevExist: bool | None = field(8, BOOL, OPTIONAL)
    Expiration: int = field(9, INT64, ALWAYS)  # nanoseconds since 1970; 0: never
    Wait: bool = field(10, BOOL, ALWAYS)
    Since: int = field(11, UINT64, ALWAYS)
    Recursive: bool = field(12, BOOL, ALWAYS)
    Sorted: bool = field(13, BOOL, ALWAYS)
    Quorum: bool = field(14, BOOL, ALWAYS)
    Time: int = field(15, INT64, ALWAYS)  # nanoseconds since 1970
    Stream: bool = field(16, BOOL, ALWAYS)
    Refresh: bool | None = field(17, BOOL, OPTIONAL)
