"""Formats the tables and the JSON of `petcd usage` and `petcd top`."""

import json
from collections.abc import Sequence
from typing import Final

from petcd.cli.framework.columns import aligned
from petcd.tools.keys.lines import json_bytes
from petcd.tools.keys.names import shown
from petcd.wire.codec import Message

NAME_CHARACTERS_MAX: Final = 60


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


def table(
    header: Sequence[str], rows: Sequence[Sequence[str]], names: int = 1, *, columns: int = 0
) -> list[str]:
    """Return a table after an empty line, or nothing if there are no rows.

    The first `names` cells of a row are aligned left, and the others right. The names are shortened
    if the table is wider than `columns` (0: no limit).
    """
    if not rows:
        return []
    return ["", *aligned([header, *rows], numbers=len(header) - names, width=columns)]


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
