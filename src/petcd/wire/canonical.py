"""The canonical encoding of a message: the bytes that `Message.encode` writes for it.

Protobuf allows many encodings of one message, and decoders disagree about the unusual ones. For
example, etcd 3.7 rejects a number with bits beyond the 64th, and etcd before 3.5.37 applies an
empty `range_end` as "all keys from here on". etcd never meets these cases in its Raft log, because
a member proposes its own encoding of what it has decoded and checked.

petcd keeps that guarantee with one rule: **a request enters the Raft log only in its canonical
encoding.** The rule holds in every cluster, because an etcd member can join later and read the log.
Standard clients already send that encoding, so `canonical` proves this and saves the work.

The module avoids dynamic features so that mypyc can compile it.
"""

from collections.abc import Generator
from typing import Any, Final

from petcd.base import steps
from petcd.wire.varint import DecodeError, read_varint
from petcd.wire.walking import (
    BOOL,
    BYTES,
    IMPLICIT,
    MESSAGE,
    MESSAGE_DEPTH_MAX,
    REPEATED,
    UINT64,
    Tables,
)

_UNPROVED: Final = -1
# Consecutive fields of one message: (tables, start, end, nesting levels that are still allowed).
_Fields = tuple[Tables, int, int, int]


def canonical(kind: Any, data: bytes) -> bytes:
    """Return `kind.decode(data).encode()`, which is `data` itself if `is_canonical` proves that.

    The cost grows with the number of fields (see `stepwise.is_light`). Raises DecodeError.
    """
    if is_canonical(kind._tables or kind.tables(), data):
        return data
    encoded: bytes = kind.decode(data).encode()
    return encoded


def is_canonical(tables: Tables, data: bytes) -> bool:
    """Return True only if decoding and encoding `data` would give the same bytes.

    The proof covers the kinds of fields that KV requests have. For any other field, such as a
    string or a negative enum value, the result is False.
    """
    try:
        return _prove(tables, data, 0, len(data), MESSAGE_DEPTH_MAX, 0, None) != _UNPROVED
    except DecodeError, IndexError:
        return False


def is_canonical_steps(tables: Tables, data: bytes) -> Generator[None, None, bool]:
    """Compute `is_canonical` in short steps."""
    later: list[_Fields] = [(tables, 0, len(data), MESSAGE_DEPTH_MAX)]
    left = steps.STEP_ITEMS
    while later:
        if not left:
            yield
            left = steps.STEP_ITEMS
        tables, pos, end, depth = later.pop()
        try:
            left = _prove(tables, data, pos, end, depth, left, later)
        except DecodeError, IndexError:
            return False
        if left == _UNPROVED:
            return False
    return True


def _prove(
    tables: Tables,
    data: bytes,
    pos: int,
    end: int,
    depth: int,
    left: int,
    later: list[_Fields] | None,
) -> int:
    """Check the fields in `data[pos:end]`. Returns `_UNPROVED`, or `left` minus their number.

    When `left` has reached 0, the rest of a message from its next list element on goes to `later`,
    if given. Only the order of that element is checked now, because it depends on earlier fields.
    """
    if depth < 1 or tables.has_required_fields:
        return _UNPROVED
    last_tag, has_oneof = 0, False
    while pos < end:
        start = pos
        tag, pos = _read_shortest_varint(data, pos)
        entry = tables.by_tag.get(tag)
        if entry is None:
            return _UNPROVED
        _, kind, mode, target, siblings = entry
        is_list_of_messages = mode == REPEATED and kind == MESSAGE
        if not _may_follow(last_tag, tag, mode, is_list_of_messages) or (has_oneof and siblings):
            return _UNPROVED
        if left:
            left -= 1
        elif is_list_of_messages and later is not None and not has_oneof:
            later.append((tables, start, end, depth))
            return 0
        last_tag = tag
        has_oneof |= bool(siblings)
        number, pos = _read_shortest_varint(data, pos)
        if not _is_written_unchanged(kind, mode, number):
            return _UNPROVED
        if kind < BYTES:
            continue
        if number > end - pos:
            return _UNPROVED
        if kind == MESSAGE:
            inner: Tables = target._tables or target.tables()
            left = _prove(inner, data, pos, pos + number, depth - 1, left, later)
            if left == _UNPROVED:
                return _UNPROVED
        pos += number
    return left if pos == end else _UNPROVED


def _may_follow(last_tag: int, tag: int, mode: int, is_list_of_messages: bool) -> bool:
    """Whether a field is in the encoder's order. The proof covers no other kind of list."""
    if is_list_of_messages:
        return tag >= last_tag
    return tag > last_tag and mode < REPEATED


def _is_written_unchanged(kind: int, mode: int, number: int) -> bool:
    """Whether the encoder would write a field's value, or its length, as `number`."""
    if kind == MESSAGE:
        return True
    if number == 0 and mode == IMPLICIT:
        return False
    if kind <= UINT64 or kind == BYTES:
        return True
    return kind < BYTES and number < (2 if kind == BOOL else 1 << 31)


def _read_shortest_varint(data: bytes, start: int) -> tuple[int, int]:
    """Read a varint like `read_varint`. Raises DecodeError if it is padded or overflows."""
    number = data[start]
    if number < 128:
        return number, start + 1
    number, end = read_varint(data, start)
    if data[end - 1] == 0 or (end - start == 10 and data[end - 1] > 1):
        raise DecodeError("not the shortest encoding of a number")
    return number, end
