r"""Encodes strings exactly as Go's JSON encoder does.

`<`, `>` and `&` are escaped. Control characters other than newline, carriage return and tab become
\u00XX, and each byte of invalid UTF-8 becomes \ufffd. U+2028 and U+2029 are escaped too.
"""

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Final

# The backslash must be replaced first, because the other replacements add backslashes.
_USUAL: Final = (
    (b"\\", b"\\\\"),
    (b'"', b'\\"'),
    (b"\n", b"\\n"),
    (b"\r", b"\\r"),
    (b"\t", b"\\t"),
    (b"<", b"\\u003c"),
    (b">", b"\\u003e"),
    (b"&", b"\\u0026"),
)
_USUAL_CHARS: Final = b"".join([char for char, _ in _USUAL])
_CONTROLS: Final = bytes([code for code in range(32) if code not in b"\n\r\t"])
_PLAIN: Final = bytes([code for code in range(32, 128) if code not in _USUAL_CHARS])
_ONLY_PLAIN: Final = bytes([code if code in _PLAIN else 32 for code in range(256)])


def quote_json(raw: bytes) -> bytes:
    """Encode UTF-8 bytes as a quoted JSON string.

    Values can be a megabyte long, so this function uses `translate` and `replace`, which run in C,
    instead of a Python loop over the bytes.
    """
    if raw.translate(_ONLY_PLAIN) != raw:
        odd = raw.translate(None, _PLAIN)
        rare = odd.translate(None, _USUAL_CHARS)
        if len(rare) < len(odd):
            for char, written in _USUAL:
                raw = raw.replace(char, written)
        if rare:
            raw = _escape_rare(raw, rare)
    return b'"%b"' % raw


def end_of_chunk(text: bytes, near: int, end: int) -> int:
    """Return a position at or just after `near`, and at most `end`, that is not inside a UTF-8
    character. The text on either side of that position can be encoded separately."""
    stop = min(near, end)
    for _ in range(3):
        if stop < end and text[stop] & 0xC0 == 0x80:
            stop += 1
    return stop


def _escape_rare(text: bytes, rare: bytes) -> bytes:
    """Escape control characters, U+2028, U+2029 and invalid UTF-8.

    `rare` holds the bytes of `text` that may need escaping.
    """
    if len(rare.translate(None, _CONTROLS)) < len(rare):
        for code in _CONTROLS:
            text = text.replace(b"%c" % code, b"\\u%04x" % code)
    if rare.isascii():
        return text
    text = text.replace(b"\xe2\x80\xa8", b"\\u2028").replace(b"\xe2\x80\xa9", b"\\u2029")
    try:
        text.decode()
    except UnicodeDecodeError:
        return _mark_broken(text)
    return text


def _mark_broken(text: bytes) -> bytes:
    r"""Replace each byte of invalid UTF-8 with \ufffd. `text` must have no control characters.

    Python's `replace` error handler turns each invalid byte into a question mark. To tell those
    apart from the question marks in `text`, the original question marks are temporarily replaced
    with zero bytes.
    """
    hidden = text.replace(b"?", b"\0").decode("utf-8", "surrogateescape")
    marked = hidden.encode("utf-8", "replace").replace(b"?", b"\\ufffd")
    return marked.replace(b"\0", b"?")


def json_string(text: str) -> str:
    """Encode `text` as a quoted JSON string. Each lone surrogate becomes the character U+FFFD
    itself, not an escape sequence."""
    return quote_json(replace_surrogates(text).encode()).decode()


def replace_surrogates(text: str) -> str:
    """Replace lone surrogates, which represent bytes of invalid UTF-8, with U+FFFD."""
    if text.isascii():
        return text
    return text.translate(dict.fromkeys(range(0xD800, 0xE000), 0xFFFD))
