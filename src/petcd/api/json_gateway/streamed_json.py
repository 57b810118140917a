"""Converts a large response to JSON while the client reads it.

The response is given in parts. A part ends between two fields, or after the tag and length of a
nested message. Lists and nested messages are written as they are read. Other fields are written
before the first list that has a higher field number, so the output equals that of `write_message`.
"""

from collections.abc import Generator, Iterator
from typing import Final

from petcd.api.json_gateway.shapes import Row, Shape
from petcd.api.json_gateway.writing import write_steps
from petcd.base import steps
from petcd.transport.streamed_body import PORTION_BYTES, StreamedBody
from petcd.wire.codec import Message
from petcd.wire.varint import read_varint
from petcd.wire.walking import skip_field

# A larger response is streamed.
WHOLE_BYTES_MAX: Final = 64 << 10
_AFTER_ALL_FIELDS: Final = 1 << 30


def json_portions(shape: Shape, body: StreamedBody) -> Iterator[bytes]:
    """Yield the JSON of the message in `body`, one step of work at a time."""
    return _Converter(body).message(shape, 0)


class _Converter:
    """The read position in the parts of a message."""

    def __init__(self, body: StreamedBody) -> None:
        self._body = body
        self._data = b""
        self._pos = 0

    def _left_bytes(self) -> int:
        return self._body.untaken_bytes + len(self._data) - self._pos

    def message(self, shape: Shape, end_left_bytes: int) -> Iterator[bytes]:
        """Convert the fields up to the position after which `end_left_bytes` remain."""
        held = dict(shape.zeros)  # the JSON of the fields that are not written yet, by number
        separator, open_list = b"{", 0
        while self._left_bytes() > end_left_bytes:
            while self._pos == len(self._data):
                self._data, self._pos = self._body.take(), 0
            tag, after_tag = read_varint(self._data, self._pos)
            row = shape.by_tag.get(tag)
            size, start = read_varint(self._data, after_tag)
            is_split = row is not None and row.shape is not None and start + size > len(self._data)
            if row is None:
                self._pos = skip_field(self._data, after_tag, len(self._data), tag)
                continue
            if not is_split and not _is_array(row):
                held[row.number] = yield from self._run(shape, row, tag, end_left_bytes)
                continue
            if open_list == row.number:
                prefix = b","
            else:
                held.pop(row.number, None)
                fields = [*_take_before(held, row.number), row.label]
                prefix = (b"]," if open_list else separator) + b",".join(fields)
                separator, open_list = b",", row.number if _is_array(row) else 0
                prefix += b"[" if open_list else b""
            if is_split:
                assert row.shape is not None
                self._pos = start
                yield prefix
                yield from self.message(row.shape, self._left_bytes() - size)
            else:
                array = yield from self._run(shape, row, tag, end_left_bytes)
                yield prefix + array[len(row.label) + 1 : -1]
        rest = b",".join(_take_before(held, _AFTER_ALL_FIELDS))
        opening = separator if rest or separator == b"{" else b""
        yield (b"]" if open_list else b"") + opening + rest + b"}"

    def _run(
        self, shape: Shape, row: Row, tag: int, end_left_bytes: int
    ) -> Generator[bytes, None, bytes]:
        """Convert the next field and the repetitions that follow it, and return `"name":value`."""
        data, start = self._data, self._pos
        end = min(len(data), start + self._left_bytes() - end_left_bytes)
        pos = start
        for _ in range(steps.STEP_ROWS - 1):
            next_tag, after_tag = read_varint(data, pos)
            if next_tag != tag:
                break
            if row.shape is not None and sum(read_varint(data, after_tag)) > end:
                break
            pos = skip_field(data, after_tag, end, tag)
            if pos == end or pos - start >= PORTION_BYTES:
                break
        self._pos = pos
        only_row = Shape(Message, shape.is_plain)
        only_row.by_tag = {tag: row}
        writing = write_steps(only_row, data, start, pos)
        while True:
            try:
                next(writing)
            except StopIteration as done:
                return b"".join(done.value)[1:-1]
            yield b""


def _is_array(row: Row) -> bool:
    return row.is_list and not row.is_packed


def _take_before(held: dict[int, bytes], number: int) -> list[bytes]:
    return [held.pop(key) for key in sorted(held) if key < number]
