"""Encodes the KeyValue that a put stores.

The result is identical to that of ``hot.encode_kv``, but the encoder reuses bytes from the previous
put. A length prefix is encoded again only when the length changes. The varints of consecutive
revisions usually differ only in their first byte, so their other bytes are reused too.
"""

from typing import Final

from petcd.wire.fast.hot import encode_kv
from petcd.wire.varint import MORE, uvarint

_MOD_STARTS: Final = [b"\x18" + group for group in MORE]


class PairEncoder:
    """Encodes KeyValues like ``hot.encode_kv``, but faster when successive calls have consecutive
    revisions."""

    def __init__(self) -> None:
        self._key_bytes = self._value_bytes = -1
        self._key_start = self._value_start = b""
        # The mod revision is encoded as a varint. Within a block of 128 revisions that starts at a
        # multiple of 128, the varints differ only in their first byte.
        # `_base` is the first revision of the current block. `_revision_end` caches the remaining
        # bytes of the varint, followed by the next field's tag.
        self._base = -128
        self._revision_end = b""

    def encode(
        self, key: bytes, create: int, revision: int, version: int, value: bytes, lease: int
    ) -> bytes:
        """Encode a KeyValue. ``create`` is its create revision, and ``revision`` is its mod
        revision. ``create``, ``revision`` and ``version`` must all be positive."""
        low = revision - self._base
        if lease or not 0 <= low < 128:
            if lease or revision < 128:
                return encode_kv(key, create, revision, version, value, lease)
            low = revision & 127
            self._base, self._revision_end = revision - low, uvarint(revision >> 7) + b"\x20"
        if len(key) != self._key_bytes:
            self._key_bytes = len(key)
            self._key_start = b"\x0a" + uvarint(len(key)) if key else b""
        if len(value) != self._value_bytes:
            self._value_bytes = len(value)
            self._value_start = b"\x2a" + uvarint(len(value)) if value else b""
        return b"".join(
            (
                self._key_start, key, b"\x10", uvarint(create), _MOD_STARTS[low],
                self._revision_end, uvarint(version), self._value_start, value,
            )
        )  # fmt: skip
