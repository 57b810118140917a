"""Decodes, encodes and frees messages of any size in short steps.

The cost of a message depends on its number of fields, not on its length: a megabyte value is one
copy, but a megabyte of two-byte fields takes a third of a second. `is_light` tells the two cases
apart in bounded time. The generators of this module yield after about a millisecond of work, and
give the same results and errors as `Message.decode` and `Message.encode`, because they pass short
runs of fields to the same code in `walking`.
"""

from collections.abc import Generator
from typing import Any, Final

from petcd.base.steps import ITEM_BYTES, StepBudget
from petcd.wire import walking
from petcd.wire.codec import Message
from petcd.wire.varint import DecodeError, read_varint, uvarint
from petcd.wire.walking import (
    ALWAYS,
    FIELD_NUMBER_MAX,
    GROUP_END,
    GROUP_START,
    IMPLICIT,
    LENGTH,
    MESSAGE,
    MESSAGE_DEPTH_MAX,
    PACKED,
    REPEATED,
    RUN,
    Tables,
    skip_field,
)

# A message with fewer fields is decoded in one step. A field has at least two bytes.
LIGHT_FIELDS: Final = 1024
LIGHT_BYTES: Final = 2 * LIGHT_FIELDS
# The decoder passes runs of fields with fewer items than this to `walking.merge`.
_RUN_ITEMS: Final = 128
# A field with more levels of sub-messages is never part of a run. Without this limit, the items of
# a deeply nested field would be counted again at every level.
_RUN_DEPTH: Final = 6
# A long packed list is read in parts of about this length.
_PACKED_BYTES: Final = 256


# -- decoding --------------------------------------------------------------------------------------


def is_light(kind: type[Message], data: bytes) -> bool:
    """Return whether decoding `data` as a `kind` message takes at most one step."""
    size = len(data)
    if size <= LIGHT_BYTES:
        return True
    try:
        return _count(kind.tables(), data, 0, size, size, LIGHT_FIELDS, LIGHT_FIELDS)[0] > 0
    except DecodeError, IndexError:
        return False


def _count(
    tables: Tables, data: bytes, pos: int, stop: int, end: int, left: int, depth: int
) -> tuple[int, int]:
    """Subtract the items of the fields that start in `data[pos:stop]` from `left`.

    Returns what is left, and the end of these fields. Nothing is left if the fields have too many
    items, contain a group, or have more than `depth` levels of sub-messages. A field is one item. A
    sub-message counts twice, because it needs an object. That also limits the recursion.

    Raises DecodeError or IndexError if a field is malformed, or extends beyond `end`.
    """
    by_tag = tables.by_tag
    while pos < stop and left > 0:
        left -= 1
        tag, pos = read_varint(data, pos)
        if tag & 7 == GROUP_START:
            return 0, pos
        entry = by_tag.get(tag) if tag & 7 == LENGTH else None
        if entry is None:
            pos = skip_field(data, pos, end, tag)
            continue
        size, start = read_varint(data, pos)
        pos = start + size
        if pos > end:
            raise DecodeError("truncated field")
        if entry[1] >= RUN:
            left -= size
        elif entry[1] == MESSAGE:
            if not depth:
                return 0, pos
            inner: Tables = entry[3]._tables or entry[3].tables()
            left = _count(inner, data, start, pos, pos, left - 1, depth - 1)[0]
    return left, pos


class _ListTooLong(Exception):
    """A list of the outermost message has exceeded the decoder's limit."""


def decode_steps[M: Message](
    kind: type[M], data: bytes, items_max: int = -1
) -> Generator[None, None, M]:
    """Decode a complete message. Raises DecodeError if `data` is malformed.

    `items_max` is for callers that reject longer lists of strings or messages. The decoder then
    discards most of the excess, but leaves each such list longer than `items_max`. If a list of the
    outermost message is too long, the decoder returns immediately and ignores the rest of `data`.

    Lists of enum values are decoded as sets: they hold each known value once, and no unknown value.
    """
    message: M = walking.blank(kind, kind.tables())
    decoder = _Decoder(data, items_max)
    try:
        yield from decoder.merge(message, 0, len(data), MESSAGE_DEPTH_MAX)
    except _ListTooLong:
        pass
    except IndexError:
        raise DecodeError(f"{kind.__name__}: truncated") from None
    except UnicodeDecodeError as error:
        raise DecodeError(f"{kind.__name__}: invalid UTF-8: {error.reason}") from None
    return message


class _Decoder:
    """The state of one `decode_steps` call."""

    def __init__(self, data: bytes, items_max: int) -> None:
        self._data = data
        self._items_max = items_max
        self._budget = StepBudget()

    def merge(self, message: Any, pos: int, end: int, depth: int) -> Generator[None]:
        """Read the fields in `data[pos:end]` into `message`, like `walking.merge`."""
        tables: Tables = message.tables()
        while pos < end:
            stop, items = self._next_run(tables, pos, end)
            if stop > pos:
                walking.merge(message, tables, self._data, pos, stop, depth)
            else:
                stop = yield from self._long_field(message, pos, end, depth)
                items = 8
            pos = stop
            self._trim(message, depth)
            if self._budget.spend(items):
                yield

    def _next_run(self, tables: Tables, start: int, end: int) -> tuple[int, int]:
        """Return the end and the work of the fields from `start` on that can be decoded at once.

        A malformed field counts as such a field, because `walking.merge` stops at the error.
        """
        data, pos, left = self._data, start, _RUN_ITEMS
        try:
            while pos < end and left > 0:
                rest, after = _count(tables, data, pos, pos + 1, end, left, _RUN_DEPTH)
                if rest <= 0:
                    break
                left, pos = rest - (after - pos) // ITEM_BYTES, after
        except DecodeError, IndexError:
            pos = end
        return pos, 2 * (_RUN_ITEMS - left)  # each item is counted, and then decoded

    def _long_field(
        self, parent: Any, pos: int, end: int, depth: int
    ) -> Generator[None, None, int]:
        """Read a long sub-message, a long packed list or a group. Returns the field's end."""
        tag, start = read_varint(self._data, pos)
        if tag & 7 == GROUP_START:
            if tag >> 3 in parent.tables().numbers:  # `merge` rejects the wire type
                walking.merge(parent, parent.tables(), self._data, pos, end, depth)
            return (yield from self._skip_group(pos, end))
        size, start = read_varint(self._data, start)
        name, kind, mode, target, siblings = parent.tables().by_tag[tag]
        if kind >= RUN:
            yield from self._packed(parent, name, kind - RUN, start, start + size, depth)
            return start + size
        if depth <= 1:
            raise DecodeError(f"messages nested deeper than {MESSAGE_DEPTH_MAX}")
        message = getattr(parent, name) if mode in (IMPLICIT, ALWAYS) else None
        if message is None:
            message = walking.blank(target, target.tables())
        if self._budget.spend(8):
            yield
        yield from self.merge(message, start, start + size, depth - 1)
        if mode >= REPEATED:
            getattr(parent, name).append(message)
        else:
            setattr(parent, name, message)
            for other in siblings:
                setattr(parent, other, None)
        return start + size

    def _packed(
        self, message: Any, name: str, kind: int, pos: int, end: int, depth: int
    ) -> Generator[None]:
        data = self._data
        while pos < end:
            stop = min(pos + _PACKED_BYTES, end)
            if stop < end:
                stop = min(read_varint(data, stop - 1)[1], end)  # do not split a number
            walking.read_run(getattr(message, name), kind, data, pos, stop)
            pos = stop
            self._trim(message, depth)
            if self._budget.spend(_PACKED_BYTES):
                yield

    def _skip_group(self, pos: int, end: int) -> Generator[None, None, int]:
        groups: list[int] = []
        while True:
            tag, pos = read_varint(self._data, pos)
            is_legal = 0 < tag >> 3 <= FIELD_NUMBER_MAX
            if is_legal and tag & 7 == GROUP_START:
                groups.append(tag >> 3)
                if len(groups) > MESSAGE_DEPTH_MAX:
                    raise DecodeError(f"groups nested deeper than {MESSAGE_DEPTH_MAX}")
            elif tag & 7 == GROUP_END and groups[-1] == tag >> 3:
                groups.pop()
            else:
                pos = skip_field(self._data, pos, end, tag)
            if pos > end:
                raise DecodeError("truncated field")
            if not groups:
                return pos
            if self._budget.spend(2):
                yield

    def _trim(self, message: Any, depth: int) -> None:
        """Keep the lists of `message` short, as `decode_steps` describes."""
        tables: Tables = message.tables()
        if not tables.lists:
            return
        for field in message.FIELDS:
            if field.mode < REPEATED:
                continue
            values = getattr(message, field.name)
            if field.enum is not None:
                values[:] = [number for number in field.enum.names() if number in values]
            elif 0 <= self._items_max < len(values):
                if depth == MESSAGE_DEPTH_MAX:
                    raise _ListTooLong
                del values[self._items_max + 1 :]


# -- encoding --------------------------------------------------------------------------------------


def encode_steps(message: Message) -> Generator[None, None, bytes]:
    """Encode a message. Raises ValueError if a number is out of range for its field."""
    return b"".join((yield from encode_parts_steps(message)))


def encode_parts_steps(message: Message) -> Generator[None, None, list[bytes]]:
    """Encode a message as a list of parts, each of which is the work of about one step."""
    return (yield from _encode(message, StepBudget()))


def _encode(message: Any, budget: StepBudget) -> Generator[None, None, list[bytes]]:
    parts: list[bytes] = []
    out: list[bytes] = []
    for row in message.tables().rows:
        name, kind, mode, tag, _ = row
        value = getattr(message, name)
        if mode == PACKED or value is None or (mode != REPEATED and kind != MESSAGE):
            walking.write_rows(out, message, [row])
            continue
        for element in value if mode == REPEATED else (value,):
            if kind == MESSAGE and not element.tables().is_flat:
                inner = yield from _encode(element, budget)
                out += (tag, uvarint(sum([len(part) for part in inner])), inner[0])
                if len(inner) > 1:
                    parts += (b"".join(out), *inner[1:])
                    out.clear()
            else:
                walking.write_field(out, kind, tag, element)
            copied = len(out[-1]) if out else 0
            if budget.spend((8 if kind == MESSAGE else 2) + copied // ITEM_BYTES):
                parts.append(b"".join(out))
                out.clear()
                yield
    parts.append(b"".join(out))
    return parts


def release_steps(message: Any) -> Generator[None]:
    """Empty the lists of a decoded message, so that its objects are freed a few at a time.

    Freeing the largest transaction at once would take tens of milliseconds.
    """
    budget, pending = StepBudget(), [message]
    while pending:
        parent = pending.pop()
        tables: Tables = parent._tables or parent.tables()
        for name in tables.branches:
            value = getattr(parent, name)
            if not value:
                continue
            if name not in tables.lists:
                pending.append(value)
                continue
            pending.append(parent)
            pending += value[-16:]
            del value[-16:]
            break
        if budget.spend(2):
            yield
