"""Reads the values of a long JSON text in short steps, without building a tree of objects.

A four-megabyte request can hold a million values. A tree of them would take a hundred megabytes,
and could be neither built nor freed in one step. A `Document` therefore represents a value by its
span in the text, and the caller converts only the values that the caller needs.
"""

import json
from codecs import getincrementaldecoder
from collections.abc import Generator, Iterator

from petcd.base.go_text.json_syntax import (
    CHUNK_BYTES,
    SHORT_BYTES,
    STRING_RUN,
    TOO_DEEP,
    JsonFault,
    end_of_short,
    scan_steps,
    scan_whole_steps,
    space_steps,
)

Span = tuple[int, int]
"""The start and the end of a value in the text."""

OBJECT, ARRAY, STRING, NULL = b'{["n'
_SPACE = b" \t\r\n"
# `Document.children` pauses after this many bytes, and counts a value as at least `_VALUE_BYTES`.
_STEP_BYTES = 2 * SHORT_BYTES
_VALUE_BYTES = 16


class Document:
    """A text that holds JSON values. Call `scan` or `scan_whole` before reading a value."""

    def __init__(self, text: bytes) -> None:
        self.text = text
        self._long_ends: dict[int, int] = {}

    def scan(self, pos: int) -> Generator[None, None, Span | None]:
        """Check the first value from `pos` on, and return its span, or None if only whitespace
        follows. Raises JsonFault."""
        start = yield from space_steps(self.text, pos)
        if start == len(self.text):
            return None
        end = end_of_short(self.text, start)
        return start, end or (yield from scan_steps(self.text, start, self._long_ends))

    def scan_whole(self) -> Generator[None, None, Span]:
        """Check that the text is exactly one value, and return its span. Raises JsonFault."""
        end = yield from scan_whole_steps(self.text, self._long_ends)
        return (yield from space_steps(self.text, 0)), end

    def kind(self, span: Span) -> int:
        """Return the first byte of a value, such as OBJECT, ARRAY, STRING or NULL."""
        return self.text[span[0]]

    def is_short(self, span: Span) -> bool:
        """Return whether a value is short enough to be parsed and converted in one step."""
        return span[1] - span[0] <= SHORT_BYTES

    def children(self, span: Span) -> Iterator[Span | None]:
        """Iterate over an array's elements, or alternately over an object's keys and values.

        An item of None tells the caller to yield. The pauses leave enough time to convert each
        short value. Raises JsonFault if a value is nested too deeply for Python's parser.
        """
        text, pos, work = self.text, span[0], 0
        while True:
            start = pos = pos + 1  # skip the bracket, comma or colon
            if text[pos] in _SPACE:
                pos = yield from space_steps(text, pos)
            if pos == span[1] - 1:
                return
            end = self._long_ends.get(pos) or end_of_short(text, pos)
            if not end:
                raise JsonFault(TOO_DEEP)
            yield pos, end
            pos = (yield from space_steps(text, end)) if text[end] in _SPACE else end
            work += max(pos - start, _VALUE_BYTES)
            if work >= _STEP_BYTES:
                work = 0
                yield None
            if pos == span[1] - 1:
                return

    def members(self, span: Span) -> Iterator[tuple[str, Span] | None]:
        """Iterate over the names and values of an object, with the pauses of `children`. Members
        whose name is not short are skipped."""
        key: Span | None = None
        for child in self.children(span):
            if child is None:
                yield None
            elif key is None:
                key = child
            else:
                if self.is_short(key):
                    yield json.loads(self.text[key[0] : key[1]].decode("utf-8", "replace")), child
                key = None

    def chunks(self, span: Span, errors: str) -> Iterator[str]:
        """Iterate over the content of a string, in chunks that each take one step. `errors` is the
        error handler for invalid UTF-8."""
        text, pos, end = self.text, span[0] + 1, span[1] - 1
        decoder = getincrementaldecoder("utf-8")(errors)
        while pos < end:
            found = STRING_RUN.match(text, pos, min(pos + CHUNK_BYTES, end))
            assert found is not None
            stop = found.end()
            chunk: str = json.loads(f'"{decoder.decode(text[pos:stop], stop == end)}"')
            is_escaped = text[stop - 6 : stop - 4] == b"\\u"
            if stop < end and is_escaped and "\ud800" <= chunk[-1:] <= "\udbff":
                chunk, stop = chunk[:-1], stop - 6  # keep a surrogate pair together
            pos = stop
            yield chunk
