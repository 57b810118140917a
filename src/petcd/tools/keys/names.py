"""Formats keys and values for display, quoting them if they are not printable."""

from petcd.base.go_text.quoting import quote
from petcd.client.codecs import to_text

VALUE_CHARS = 200
"""Values longer than this many bytes are truncated for display."""


def shown(key: bytes) -> str:
    """Return the key as text, or as an escaped string literal if it is not printable UTF-8."""
    text = to_text(key)
    return text if text.isprintable() else quote(text)


def shown_value(value: bytes) -> str:
    """Format a value like a key. A long value is truncated, and its size is appended."""
    if len(value) <= VALUE_CHARS:
        return shown(value)
    return f"{shown(value[:VALUE_CHARS])}... {len(value)} bytes"
