"""The transport's fixed limits, each with its reason and, where known, etcd's value.

The limits that an operator can configure are in `options`.
"""

lazy from typing import Final

# -- fixed by HTTP/2 itself ------------------------------------------------------------------------
DEFAULT_WINDOW: Final = 65_535
"""Flow-control window before any SETTINGS (RFC 9113, 6.9.2)."""
WINDOW_MAX: Final = (1 << 31) - 1
"""A window above this is an error (RFC 9113, 6.9.1)."""
FRAME_BYTES_MAX: Final = 16_384
"""The largest frame payload that petcd accepts. This is HTTP/2's default, which grpc-go also uses.
It limits the size of the buffer that holds a partly received frame."""
FRAME_BYTES_SEND_MAX: Final = 65_536
"""The largest DATA frame that petcd sends, even if the peer allows more, so that streams share a
connection fairly."""

# -- receive windows and buffers -------------------------------------------------------------------
STREAM_WINDOW: Final = 65_535
"""A stream's receive window in the server, which is the same as in grpc-go. A message that is
longer than this window borrows additional flow-control credit from a reserve of `RESERVE_BYTES`
that the connection's streams share."""
CLIENT_STREAM_WINDOW: Final = 1 << 20
"""A stream's receive window in the client. It is larger than the server's `STREAM_WINDOW`, because
responses can be long and because a client buffers only responses that it requested itself."""
CONNECTION_WINDOW: Final = 16 << 20
"""A connection's receive window. The connection returns flow-control credit for received bytes
without waiting for a handler to process them, because each stream's own window already limits
memory."""
CONNECTION_CREDIT_AT: Final = CONNECTION_WINDOW // 2
"""A connection replenishes its receive window with a WINDOW_UPDATE frame each time it has received
this many bytes."""
RESERVE_BYTES: Final = 32 << 20
"""The total flow-control credit beyond `STREAM_WINDOW` that a connection's streams may hold for
long messages. Streams that need more wait in FIFO order. grpc-go has no such limit."""
KEPT_BYTES_MAX: Final = 128 << 20
"""The most request bytes that a connection buffers before handlers receive them: incomplete
messages and bodies, and complete requests that are delayed because too much output is unsent. The
stream that exceeds the limit is rejected. grpc-go has no such limit."""

SMALL_REQUEST_BYTES: Final = (16 << 10) + 5
"""The transport never rejects a request of this size for lack of memory, so that deletes, lease
renewals and health checks remain possible. The size includes gRPC's message prefix."""

# -- input in steps --------------------------------------------------------------------------------
INPUT_QUEUE_BYTES: Final = 64 << 10
"""Reading from a socket pauses while this many received bytes wait for the connection's turn."""
INPUT_PIECE_BYTES: Final = 256 << 10
"""The most bytes that are passed to an HTTP/2 engine or a peer's connection at once. An HTTP/2
engine stops by itself between two frames or messages when the step's time is over."""
HTTP1_PIECE_BYTES: Final = 6 << 10
"""The most bytes that are passed to a client's HTTP/1.1 engine at once. The size bounds the number
of body chunks or WebSocket frames per step."""
TLS_PIECE_BYTES: Final = 32 << 10
"""The most bytes that are decrypted at once. The size bounds the number of TLS records per step."""
URGENT_INPUT_BYTES_MAX: Final = 2 << 10
"""Only a socket read up to this size is examined for lease renewals and health checks."""

# -- header blocks ---------------------------------------------------------------------------------
HEADER_BLOCK_BYTES_MAX: Final = 64 << 10
"""The largest encoded header block, including its CONTINUATION frames (CVE-2024-27316 and related
attacks). grpc-go allows 16 MiB after decoding."""
CONTINUATION_FRAMES_MAX: Final = 8
"""The most CONTINUATION frames in a header block. A 64 KiB block needs four."""
HEADER_LIST_BYTES_MAX: Final = 64 << 10
"""The largest decoded header list, counted like SETTINGS_MAX_HEADER_LIST_SIZE (name + value + 32).
"""
HEADER_FIELDS_MAX: Final = 100
"""The most fields in a header block. The limit stops a small block from expanding enormously
through many references to one large HPACK table entry (CVE-2016-6581)."""
HEADER_TABLE_BYTES: Final = 4096
"""The maximum size of the HPACK dynamic table. This is the protocol's default."""
HEADER_CACHE_ENTRIES_MAX: Final = 128
"""The most header blocks that are cached per connection. Real clients send about one distinct block
per gRPC method."""
ANNOUNCED_TABLE_BYTES: Final = 3072
"""The HPACK table size that the server announces to clients (etcd announces 4096). Go clients add a
52-byte `grpc-timeout` entry to the table for every call. The smaller size limits the number of
entries, so that every table index can be encoded in one byte. The header cache in
`http2.timed_headers` works only with one-byte indices."""
HUFFMAN_CACHE_ENTRIES_MAX: Final = 1024
HUFFMAN_CACHE_STRING_BYTES_MAX: Final = 64
"""How many decoded Huffman strings the process caches, and the maximum encoded length of a cached
string. The cache takes at most 300 KB."""
TIMEOUT_CACHE_ENTRIES_MAX: Final = 16_384
"""How many parsed `grpc-timeout` values the process caches. The cache takes at most 4 MB."""
HEADER_CACHE_BLOCK_BYTES_MAX: Final = 4096
"""Header blocks longer than this are not cached, which keeps the cache below 512 KiB per
connection."""

# -- abuse -----------------------------------------------------------------------------------------
IDLE_FRAMES_MAX: Final = 10_000
IDLE_FRAMES_WITHIN_S: Final = 60.0
"""A peer may send at most `IDLE_FRAMES_MAX` control frames (SETTINGS, PING, PRIORITY, RST_STREAM,
WINDOW_UPDATE, empty DATA, unknown types) within this many seconds. The count restarts whenever the
connection carries part of a request or of a response, including an error. It also restarts at the
end of each such period, so that a peer that sends control frames slowly never reaches the limit.
For example, a client whose watch is idle for a day legitimately sends many pings."""
SPARE_FRAMES_PER_PART: Final = 2
SPARE_FRAMES_MAX: Final = 200_000
"""Each part of a request or response allows `SPARE_FRAMES_PER_PART` control frames beyond
`IDLE_FRAMES_MAX`, up to `SPARE_FRAMES_MAX` in total. gRPC libraries send a WINDOW_UPDATE or a
RST_STREAM for each call, and the frames of all concurrent calls can arrive together. The total
covers the 100,000 streams that a connection may have by default."""
SETTINGS_ENTRIES_MAX: Final = 64
"""The most entries in a SETTINGS frame. The protocol defines eight settings."""
PING_STRIKES_MAX: Final = 2
"""How many times a client may ping sooner than the minimum ping interval allows. After that, the
server sends GOAWAY with the reason `too_many_pings`, as grpc-go does."""
PING_IDLE_INTERVAL_S: Final = 7200.0
"""The minimum interval between a client's pings while it has no open stream, as in grpc-go."""
UNSENT_WRITES_MAX: Final = 10_000
"""How many small writes (headers, trailers, errors) may be queued while the socket's send buffer is
full. Beyond this number, the server stops reading requests."""
UNSENT_CONTROL_BYTES_MAX: Final = 1 << 20
"""The most bytes of control replies (PING and SETTINGS acknowledgements, resets) that may wait for
a peer that does not read. After as many bytes of rejected calls, the server stops reading."""

# -- output ----------------------------------------------------------------------------------------
OUTPUT_CHUNK_BYTES: Final = 256 << 10
"""The most bytes of queued DATA frames that are passed to the socket in one write. The next write
follows once the socket has accepted the previous one."""
STREAM_OUTPUT_HIGH_BYTES: Final = 64 << 10
"""While a stream has more than this many bytes of unsent output, the peer gets no more flow-control
credit on that stream. A peer that does not read its responses therefore cannot keep sending
requests."""
STREAM_OUTPUT_LOW_BYTES: Final = 16 << 10
"""A stream's `on_drain` callback, which tells the handler that it may send more, is called when the
stream's unsent output falls to this many bytes."""

UNLIMITED_STREAMS: Final = (1 << 32) - 1
"""etcd's default for `--max-concurrent-streams`."""

# -- HTTP/1.1 --------------------------------------------------------------------------------------
HTTP_HEADER_BYTES_MAX: Final = 64 << 10
"""The maximum size of the request line plus headers. Go's net/http allows 1 MiB."""
HTTP_PIPELINE_BYTES_MAX: Final = 128 << 10
"""The most bytes of pipelined requests that are buffered while an earlier request is being served.
Beyond this size, the server stops reading from the socket."""
HTTP_REQUESTS_PER_ITERATION: Final = 16
HTTP_OUTPUT_PER_ITERATION: Final = 64 << 10
"""In one event-loop iteration, a connection serves at most `HTTP_REQUESTS_PER_ITERATION` requests,
and starts no further request after producing this many response bytes. This stops a pipelining
client from starving other clients."""
HALF_CLOSED_S: Final = 30.0
"""How long the server keeps an HTTP/1.1 connection open to finish a response after the client has
closed its sending side. A limit is needed because the server cannot tell whether that client is
still waiting or has disconnected."""
CHUNK_LINE_BYTES_MAX: Final = 4096
"""The longest chunk-size line (with extensions) or trailer line, as in Go's net/http."""
SINK_BODY_BYTES_MAX: Final = 1 << 40
"""The maximum size of an HTTP request body that is streamed to a `BodySink` instead of being
buffered in memory. The value is etcd's size limit for a snapshot."""
TRAILER_BYTES_MAX: Final = 16 << 10
"""The maximum total size of a request's trailers, which are read and discarded."""
HEADER_SECTIONS_MAX: Final = 16
"""The maximum number of parsed HTTP/1.1 header sections that each connection caches. A few are
enough, because a client's headers rarely change between requests."""
