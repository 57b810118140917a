r"""Escapes the characters with which a name or an error text could control a terminal.

These are the C0 and C1 controls, the line and paragraph separators, and the characters that reorder
text. All other text is unchanged. Above C0, the escapes have the form `\u007f`, so a line of JSON
keeps its meaning.
"""

_SEPARATORS_AND_BIDI = (*range(0x2028, 0x202F), *range(0x2066, 0x206A))
_ESCAPES = {
    **{code: f"\\x{code:02x}" for code in range(0x20)},
    **{code: f"\\u{code:04x}" for code in (*range(0x7F, 0xA0), *_SEPARATORS_AND_BIDI)},
    **{0xDC00 + byte: f"\\x{byte:02x}" for byte in range(0x80, 0xA0)},  # C1 as invalid UTF-8
    ord("\t"): "\\t",
    ord("\n"): "\\n",
    ord("\r"): "\\r",
}
# Terminals ignore NUL, which etcdctl prints as the first key of a permission for all keys.
_ESCAPES_IN_LINES = {code: text for code, text in _ESCAPES.items() if code not in (0, 9, 10)}


def escaped(text: str) -> str:
    """Escape one field, such as a member name. The field cannot add a line to the output."""
    return text if text.isprintable() else text.translate(_ESCAPES)


def escaped_lines(text: str) -> str:
    """Escape formatted output, and keep its line breaks and tabs."""
    return text if text.isprintable() else text.translate(_ESCAPES_IN_LINES)
