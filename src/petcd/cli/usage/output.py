"""Formats the tables and the JSON of `petcd usage` and `petcd top`."""

import json
from collections.abc import Sequence
from typing import Final
from unicodedata import east_asian_width

from petcd.tools.keys.lines import json_bytes
from petcd.tools.keys.names import shown
from petcd.wire.codec import Message

NAME_CHARACTERS_MAX: Final = 60
_NAME_COLUMNS_MIN: Final = 6
_SHORT_TITLES: Final = {"REQUESTS/S": "REQ/S", "WRITES/S": "WR/S", "REVISIONS BEHIND": "BEHIND"}


def name_cell(name: str | bytes, empty: str = "-") -> str:
    """Format a key or a name without control characters. A long name loses its middle."""
    text = shown(name if isinstance(name, bytes) else name.encode("utf-8", "replace"))
    if len(text) > NAME_CHARACTERS_MAX:
        text = f"{text[: NAME_CHARACTERS_MAX - 23]}...{text[-20:]}"
    return text or empty


def per_second(count: int, window_ms: int) -> str:
    """Format the rate of `count` events in a window, or a dash if the window is empty."""
    if not window_ms:
        return "-"
    rate = 1000 * count / window_ms
    return f"{rate:,.0f}" if rate >= 10 or not rate else f"{rate:.2g}"


def _width(text: str) -> int:
    return len(text) + sum(east_asian_width(character) in "WF" for character in text)


def clipped(text: str, columns: int) -> str:
    """Return the start of `text` that fits into `columns` terminal columns."""
    text = text[:columns]
    while _width(text) > columns:
        text = text[:-1]
    return text


def _left_aligned(text: str, columns: int) -> str:
    if _width(text) > columns:
        end = clipped(text[::-1], (columns - 1) // 2)[::-1]
        text = f"{clipped(text, columns - 2 - _width(end))}..{end}"
    return text + " " * (columns - _width(text))


def table(
    header: Sequence[str], rows: Sequence[Sequence[str]], names: int = 1, *, columns: int = 0
) -> list[str]:
    """Return a table after an empty line, or nothing if there are no rows.

    The first `names` cells of a row are aligned left, and the others right. A table that is wider
    than `columns` (0: no limit) gets short titles, and then its longest names lose their middle.
    """

    def measure() -> list[int]:
        return [max(map(_width, cells)) for cells in zip(header, *rows, strict=True)]

    widths, available = measure(), columns - 2 * (len(header) - 1)
    if columns and sum(widths) > available:
        header = [_SHORT_TITLES.get(title, title) for title in header]
        widths = measure()
        while sum(widths) > available and (widest := max(widths[:names])) > _NAME_COLUMNS_MIN:
            widths[widths.index(widest)] -= 1
    lines = [""]
    for row in (header, *rows):
        cells = [
            _left_aligned(cell, width) if column < names else cell.rjust(width)
            for column, (cell, width) in enumerate(zip(row, widths, strict=True))
        ]
        lines.append("  ".join(cells).rstrip())
    return lines if rows else []


def json_line(message: Message, notes: list[str], *, is_estimate: bool) -> str:
    """Format a response and its notes as JSON, with all fields.

    Keys are strings. As in `petcd dump`, a key that is not UTF-8 is `{"base64": "..."}`.
    """
    fields = {**_fields(message), "is_estimate": is_estimate, "notes": notes}
    return json.dumps(fields, default=_plain, separators=(",", ":"))


def _fields(message: Message) -> dict[str, object]:
    return {field.name: getattr(message, field.name) for field in message.FIELDS}


def _plain(value: object) -> object:
    if isinstance(value, Message):
        return _fields(value)
    assert isinstance(value, bytes), value
    return json_bytes(value)
