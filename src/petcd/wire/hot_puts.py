"""Batch codecs for puts without options: requests, Raft entry data and KeyValues.

Each function gives the same result as calling its counterpart in the ``hot`` module for each put,
but is faster because it reuses bytes from the previous put. A length prefix is encoded again only
when the length changes. The varints of consecutive request IDs and revisions usually differ only in
their first byte, so their other bytes are reused too.
"""

from typing import Final

from petcd.wire.hot import encode_kv
from petcd.wire.varint import MORE, uvarint

_MOD_STARTS: Final = [b"\x18" + group for group in MORE]


class PlainPuts:
    """The keys and values of a batch of puts, and their total size in bytes."""

    def __init__(self, *, keys: list[bytes], values: list[bytes], size: int) -> None:
        self.keys = keys
        self.values = values
        self.size = size


def parse_plain_puts(bodies: list[bytes], value_bytes_max: int) -> PlainPuts | None:
    """Decode PutRequests that contain only a key and a value.

    Each key must be shorter than 128 bytes, and each value shorter than 16 KiB and no longer than
    ``value_bytes_max``. Returns None if any request is malformed or does not qualify.
    """
    keys: list[bytes] = []
    values: list[bytes] = []
    size, length_max = 0, min(value_bytes_max, 16383)
    try:
        for body in bodies:
            end = body[1] + 2
            if body[0] != 0x0A or not 2 < end < 130 or body[end] != 0x12:
                return None
            length = body[end + 1]
            if length < 128:
                value = body[end + 2 :]
            else:
                length += body[end + 2] * 128 - 128
                value = body[end + 3 :]
            if length != len(value) or length > length_max:
                return None
            keys.append(body[2:end])
            values.append(value)
            size += end + length
    except IndexError:
        return None
    return PlainPuts(keys=keys, values=values, size=size - 2 * len(keys))


def internal_puts(first_id: int, bodies: list[bytes]) -> list[bytes]:
    """Encode each PutRequest body as an InternalRaftRequest, like ``internal_put``.

    The request IDs are consecutive from ``first_id``, which must be above 127.
    """
    payloads: list[bytes] = []
    size = -1
    start = header = id_end = b""
    low = 128  # The request ID's lowest 7 bits. 128 makes the loop encode the higher bits.
    for body in bodies:
        if low == 128:
            request_id = first_id + len(payloads)
            low, id_end = request_id & 127, uvarint(request_id >> 7)
            header = b"\xa2\x06%b\x08" % uvarint(2 + len(id_end))
        if len(body) != size:
            size = len(body)
            start = b"\x22" + uvarint(size)
        payloads.append(b"".join((start, body, header, MORE[low], id_end)))
        low += 1
    return payloads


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
