"""Encodes a client's request headers, which are mostly identical between calls.

A header block has three parts: the fixed headers of a path, the metadata, and the timeout. No part
uses the HPACK dynamic table, so each part can be cached. A proxy passes on the paths and metadata
of its callers, so the number and the size of the cached parts are limited.
"""

from collections.abc import Sequence

from petcd.transport.grpc_status import encode_binary, format_timeout
from petcd.transport.hpack import Field, encode_block, encode_string
from petcd.transport.limits import HEADER_CACHE_BLOCK_BYTES_MAX, HEADER_CACHE_ENTRIES_MAX

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Final

_TIMEOUT_NAME: Final = b"\0" + encode_string(b"grpc-timeout")  # a literal without indexing


class ClientHeaders:
    """Builds and caches the request header blocks of one connection."""

    __slots__ = (
        "authority",
        "last_block",
        "metadata",
        "metadata_blocks",
        "path",
        "prefixes",
        "scheme",
        "timeout_block",
        "timeout_s",
        "user_agent",
    )

    def __init__(self, *, authority: bytes, scheme: bytes, user_agent: bytes) -> None:
        self.authority = authority
        self.scheme = scheme
        self.user_agent = user_agent
        self.prefixes: dict[bytes, bytes] = {}
        self.metadata_blocks: dict[tuple[Field, ...], bytes] = {}
        # The arguments and encoded blocks of the most recent gRPC call, which are reused if the
        # next call has the same arguments.
        self.path = self.timeout_block = self.last_block = b""
        self.metadata: tuple[Field, ...] | None = None
        self.timeout_s: float | None = None

    def block(self, path: bytes, metadata: Sequence[Field], timeout_s: float | None) -> bytes:
        """Return the encoded header block for a call."""
        if path is not self.path or metadata is not self.metadata or timeout_s != self.timeout_s:
            self.last_block = self._block(path, tuple(metadata), timeout_s)
            self.path, self.metadata, self.timeout_s = path, tuple(metadata), timeout_s
        return self.last_block

    def _block(self, path: bytes, metadata: tuple[Field, ...], timeout_s: float | None) -> bytes:
        prefix = self.prefixes.get(path) or self._prefix(path)
        more = self.metadata_blocks.get(metadata) or self._metadata_block(metadata)
        if timeout_s is None:
            return prefix + more
        if timeout_s != self.timeout_s:
            timeout = format_timeout(timeout_s)
            self.timeout_block = b"".join((_TIMEOUT_NAME, bytes((len(timeout),)), timeout))
        return b"".join((prefix, more, self.timeout_block))

    def _prefix(self, path: bytes) -> bytes:
        prefix = encode_block(
            [
                (b":method", b"POST"),
                (b":scheme", self.scheme),
                (b":path", path),
                (b":authority", self.authority),
                (b"content-type", b"application/grpc"),
                (b"user-agent", self.user_agent),
                (b"te", b"trailers"),
            ]
        )
        if len(self.prefixes) >= HEADER_CACHE_ENTRIES_MAX:
            self.prefixes.clear()
        if len(prefix) <= HEADER_CACHE_BLOCK_BYTES_MAX:
            self.prefixes[path] = prefix
        return prefix

    def _metadata_block(self, metadata: tuple[Field, ...]) -> bytes:
        if len(self.metadata_blocks) >= HEADER_CACHE_ENTRIES_MAX:
            self.metadata_blocks.clear()
        block = encode_block(
            [
                (name, encode_binary(value) if name[-4:] == b"-bin" else value)
                for name, value in metadata
            ]
        )
        if len(block) <= HEADER_CACHE_BLOCK_BYTES_MAX:
            self.metadata_blocks[metadata] = block
        return block
