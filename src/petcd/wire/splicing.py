"""Removes a prefix from the keys inside an encoded message, without decoding the message.

The result is the input with shorter keys, and with new lengths for the messages that enclose these
keys. All other bytes are copied, including unknown fields. Only the fields on the way to a key are
checked, so the reader of the result must still expect malformed input.

The module avoids dynamic features so that mypyc can compile it.

Source: the Protocol Buffers encoding specification.
"""

from collections.abc import Mapping
from typing import Any, Final

from petcd.wire.varint import DecodeError, read_varint, uvarint
from petcd.wire.walking import LENGTH, MESSAGE, MESSAGE_DEPTH_MAX, Tables, skip_field

# Joining needs 80 bytes for each part, so the parts of a long list are joined in batches.
_PARTS_MAX: Final = 512

KeyFields = Mapping[Any, tuple[str, ...]]
"""The names of the fields that hold keys, for each message class that has such fields."""


class KeyPaths:
    """The fields of one message class that are keys or may contain keys.

    `by_number` has `_KEY` for a key, the paths inside a sub-message, and None for any other field.
    """

    def __init__(self) -> None:
        self.by_number: list[KeyPaths | None] = []


_KEY: Final = KeyPaths()


def key_paths(kind: Any, key_fields: KeyFields) -> KeyPaths:
    """Find the `key_fields` in the message class `kind` and in its sub-messages at any depth."""
    return _key_paths(kind, key_fields, {})


def _key_paths(kind: Any, key_fields: KeyFields, known: dict[Any, KeyPaths]) -> KeyPaths:
    if kind in known:
        return known[kind]
    paths = known[kind] = KeyPaths()
    tables: Tables = kind.tables()
    found: dict[int, KeyPaths] = {}
    for tag, (name, field_kind, _, target, _) in tables.by_tag.items():
        if name in key_fields.get(kind, ()):
            found[tag >> 3] = _KEY
        elif field_kind == MESSAGE and (target in key_fields or not target.tables().is_flat):
            found[tag >> 3] = _key_paths(target, key_fields, known)
    paths.by_number = [found.get(number) for number in range(max(found, default=0) + 1)]
    return paths


def cut_keys(paths: KeyPaths, prefix_bytes: int, data: bytes) -> bytes:
    """Return the message `data` without the first `prefix_bytes` bytes of each of its keys.

    Raises DecodeError if the message, or a sub-message in `paths`, is malformed.
    """
    splicer = _Splicer(data, prefix_bytes)
    try:
        splicer.cut(paths, 0, len(data), MESSAGE_DEPTH_MAX)
    except IndexError:
        raise DecodeError("truncated field") from None
    return splicer.result()


class _Splicer:
    """The state of one `cut_keys` call. `_parts` is the output for the input up to `_copied`."""

    def __init__(self, data: bytes, prefix_bytes: int) -> None:
        self._data = data
        self._prefix_bytes = prefix_bytes
        self._parts: list[bytes] = []
        self._copied = 0

    def result(self) -> bytes:
        """Return the output, with the input that follows the last key."""
        self._parts.append(self._data[self._copied :])
        return b"".join(self._parts)

    def cut(self, paths: KeyPaths, pos: int, end: int, depth: int) -> int:
        """Cut the keys of the message in `data[pos:end]`, and return how many bytes it has lost."""
        if depth < 1:
            raise DecodeError(f"messages nested deeper than {MESSAGE_DEPTH_MAX}")
        data, parts, by_number = self._data, self._parts, paths.by_number
        lost, unjoined = 0, len(parts)
        while pos < end:
            tag, pos = read_varint(data, pos)
            inner = by_number[tag >> 3] if tag & 7 == LENGTH and tag >> 3 < len(by_number) else None
            if inner is None:
                pos = skip_field(data, pos, end, tag)
                continue
            size, start = read_varint(data, pos)
            if size > end - start:
                raise DecodeError("truncated field")
            parts.append(data[self._copied : pos])
            if inner is _KEY:
                removed = min(size, self._prefix_bytes)
                length = uvarint(size - removed)
                parts.append(length)
                self._copied = start + removed
            else:
                place = len(parts)
                parts.append(b"")  # for the length, which is known only afterwards
                self._copied = start
                removed = self.cut(inner, start, start + size, depth - 1)
                length = parts[place] = uvarint(size - removed)
                if len(parts) - unjoined > _PARTS_MAX:
                    parts[unjoined:] = [b"".join(parts[unjoined:])]
                    unjoined += 1
            lost += removed + start - pos - len(length)
            pos = start + size
        return lost
