"""The transport limits that can be configured.

Times are in seconds and sizes in bytes. The fixed limits are in `limits`.
"""

from petcd.base.frozen import Frozen
from petcd.transport.limits import UNLIMITED_STREAMS


class TransportLimits(Frozen):
    """The configurable limits of a listener. Where etcd has the setting, the default is etcd's."""

    max_concurrent_streams: int = UNLIMITED_STREAMS
    """The most concurrent streams per connection (`--max-concurrent-streams`). The server announces
    the limit to clients if it is below 2^32-1."""
    hard_concurrent_streams: int = 100_000
    """The server rejects streams beyond this number per connection, even if it has announced no
    stream limit to the client. etcd has no such limit."""
    max_connections: int = 20_000
    """The most connections per listener. Further connections are closed immediately. etcd has no
    such limit."""
    max_message_bytes: int = (1536 + 512) << 10
    """The largest gRPC request message for methods that set no limit of their own. The default is
    etcd's default `--max-request-bytes` (1.5 MiB) plus 512 KiB."""
    max_http_body_bytes: int = 4 << 20
    """The largest body of a non-gRPC HTTP request. The limit allows for a 1.5 MiB value, which
    takes 2 MiB as base64 in a JSON request."""
    long_body_target: str = ""
    """An HTTP request target (URL path) that has its own body size limit. For requests to this
    target, the limit is `max_long_body_bytes` instead of `max_http_body_bytes`. The peer port uses
    this for Raft messages."""
    max_long_body_bytes: int = 0
    output_bytes_max: int = 16 << 20
    """While a connection has more unsent bytes than this, its new requests wait."""
    keepalive_min_time_s: float = 5.0
    """`--grpc-keepalive-min-time`: the minimum ping interval for a client with open streams."""
    keepalive_interval_s: float = 7200.0
    """`--grpc-keepalive-interval`: the server pings a connection that is idle for this long."""
    keepalive_timeout_s: float = 20.0
    """`--grpc-keepalive-timeout`: the server closes the connection if the client sends nothing
    within this time after the server's ping."""
    preface_timeout_s: float = 5.0
    """How long a new client may take to send the first bytes, which identify its protocol."""
    header_timeout_s: float = 10.0
    """The maximum time from a request's first byte to the end of its headers (slowloris
    protection)."""
    idle_timeout_s: float = 300.0
    """The server closes an HTTP/1.1 connection that has had no request for this long."""
    body_bytes_per_s_min: int = 240
    """The minimum average rate, in bytes per second, at which a client must send an HTTP/1.1
    request body. A slower request gets status 408. The rate is not enforced during the first
    `header_timeout_s` seconds."""

    def body_bytes_max(self, target: str) -> int:
        """Return the maximum size of an HTTP request body for this target."""
        is_long = target == self.long_body_target
        return self.max_long_body_bytes if is_long else self.max_http_body_bytes
