"""Caches parsed request headers, so that a connection parses each distinct request only once.

```
  heads    block bytes -> headers          valid until the HPACK table changes
  timed    block without its timeout       for Go clients with deadlines (`timed_headers`)
  shapes   decoded fields -> headers       for all other requests
```

Each connection has its own cache, which uses the connection's HPACK decoder. The `limits` module
defines the maximum sizes of the caches.
"""

from petcd.transport.grpc_status import parse_timeout
from petcd.transport.hpack import Field, HpackDecoder
from petcd.transport.http2.connection import decode_block
from petcd.transport.http2.request_headers import RequestHeaders, classify_request
from petcd.transport.http2.timed_headers import TimedHeaders
from petcd.transport.limits import HEADER_CACHE_BLOCK_BYTES_MAX, HEADER_CACHE_ENTRIES_MAX
from petcd.transport.router import Router


class HeaderCache:
    """Maps encoded header blocks to parsed `RequestHeaders`.

    Where to find a request's timeout depends on how its headers were looked up:

    * The server's fast path may read the `heads` dictionary directly. Each entry belongs to one
      exact header block, so the entry's own `timeout_s` is correct.
    * `read` and `read_new` may return one `RequestHeaders` object for requests with different
      timeouts. After calling either method, take the timeout from `HeaderCache.timeout_s` instead.
    """

    __slots__ = ("_decoder", "_http", "_router", "_shapes", "_timed", "heads", "timeout_s")

    def __init__(self, decoder: HpackDecoder, router: Router, http: bool) -> None:
        """`http` says whether there is a handler for requests that are not gRPC."""
        self._decoder = decoder
        self._router = router
        self._http = http
        self._timed = TimedHeaders(decoder)
        self._shapes: dict[tuple[Field, ...], RequestHeaders] = {}
        self.heads: dict[bytes, RequestHeaders] = {}
        self.timeout_s: float | None = None

    def read(self, block: bytes) -> RequestHeaders:
        """Return the parsed headers of a block. Raises Http2Error."""
        head = self.heads.get(block)
        if head is None:
            return self.read_new(block)
        self.timeout_s = head.timeout_s
        return head

    def read_new(self, block: bytes) -> RequestHeaders:
        """Return the parsed headers of a block that is not in `heads`. Raises Http2Error."""
        timed = self._timed
        head = timed.find(block)
        if head is None:
            return self._learn(block)
        if self.heads:
            self.heads.clear()
        self.timeout_s = timed.timeout_s
        return head

    def skip_block(self, block: bytes) -> None:
        """Decode a trailer block only to keep the HPACK table in sync. Raises Http2Error."""
        changes = self._decoder.changes
        decode_block(self._decoder, block)
        if changes != self._decoder.changes:
            self.heads.clear()

    def _learn(self, block: bytes) -> RequestHeaders:
        decoder = self._decoder
        changes = decoder.changes
        fields = decode_block(decoder, block)
        count = len(fields)
        at = 0
        timeout: bytes | None = None
        for index, field in enumerate(fields):
            if field[0] == b"grpc-timeout":
                at = index
                timeout = field[1]
                del fields[index]
                break
        small = len(block) <= HEADER_CACHE_BLOCK_BYTES_MAX
        head = self._shape(tuple(fields), small)
        self.timeout_s = None
        if timeout is not None:
            try:
                self.timeout_s = parse_timeout(timeout)
            except ValueError:
                fields.append((b"grpc-timeout", timeout))
                head = classify_request(fields, self._router, self._http)
        if changes != decoder.changes:
            self.heads.clear()
            if self.timeout_s is not None and small:
                self._timed.learn(block, at, count, changes, head)
        elif small:
            if len(self.heads) >= HEADER_CACHE_ENTRIES_MAX:
                self.heads.clear()
            if self.timeout_s is not None:
                head = head.with_timeout(self.timeout_s)
            self.heads[block] = head
        return head

    def _shape(self, shape: tuple[Field, ...], keep: bool) -> RequestHeaders:
        head = self._shapes.get(shape)
        if head is None:
            head = classify_request(list(shape), self._router, self._http)
            if keep:
                if len(self._shapes) >= HEADER_CACHE_ENTRIES_MAX:
                    self._shapes.clear()
                self._shapes[shape] = head
        return head
