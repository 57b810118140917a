r"""Quotes (`%q`) and unquotes strings as Go does.

Bytes are decoded as UTF-8. Invalid bytes are written as `\xNN`, and non-printable characters as
`\uNNNN`. Source: the documented behaviour of Go's strconv package.
"""

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Final

_NAMED: Final = {
    0x07: "\\a",
    0x08: "\\b",
    0x09: "\\t",
    0x0A: "\\n",
    0x0B: "\\v",
    0x0C: "\\f",
    0x0D: "\\r",
    0x22: '\\"',
    0x5C: "\\\\",
}
# Most text needs only these escapes. The backslash is first, because the others add backslashes.
_USUAL: Final = [(character, _NAMED[ord(character)]) for character in '\\"\n\r\t']
_UNNAMED = {text[1]: chr(code) for code, text in _NAMED.items()}
MESSAGE_CHARACTERS_MAX = 2048
_DIGITS = {"x": 2, "u": 4, "U": 8}
_OCTAL = "01234567"
_HEXADECIMAL = "0123456789abcdefABCDEF"


class SyntaxFault(ValueError):
    """The text is not a valid string literal. The message is the one Go gives."""


def quote(value: bytes | str) -> str:
    """Return `value` as a double-quoted Go string literal."""
    text = value.decode("utf-8", "surrogateescape") if isinstance(value, bytes) else value
    usual = text
    for character, escape in _USUAL:
        usual = usual.replace(character, escape)
    if usual.isprintable():
        return f'"{usual}"'
    pieces, start = ['"'], 0
    for position in range(len(text)):
        if escape := _escape_of(ord(text[position])):
            if start < position:
                pieces.append(text[start:position])
            pieces.append(escape)
            start = position + 1
    pieces += (text[start:], '"')
    return "".join(pieces)


def shorten(text: str) -> str:
    """Truncate an error message, or a value for one, so that its length does not depend on the
    request. The end of the text is kept, because it often holds the reason for the error."""
    if len(text) <= MESSAGE_CHARACTERS_MAX:
        return text
    kept = MESSAGE_CHARACTERS_MAX // 2 - 2
    return f"{text[:kept]}...{text[-kept:]}"


def _escape(code: int) -> str:
    """Return the escape sequence of a character, or "" if the character needs none."""
    if code in _NAMED:
        return _NAMED[code]
    if 0xDC80 <= code <= 0xDCFF:  # a byte of invalid UTF-8
        return f"\\x{code - 0xDC00:02x}"
    if chr(code).isprintable():
        return ""
    if code < 0x80:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


_BYTE_ESCAPES: Final = [_escape(code) for code in (*range(0x80), *range(0xDC80, 0xDD00))]


def _escape_of(code: int) -> str:
    """Like `_escape`, but use a table for ASCII and for the bytes of invalid UTF-8."""
    if code < 0x80 or 0xDC80 <= code <= 0xDCFF:
        return _BYTE_ESCAPES[code & 0xFF]
    return _escape(code)


def unquote(literal: str) -> bytes:
    """Decode a Go string literal in double quotes or backquotes. Raises SyntaxFault."""
    if len(literal) < 2 or literal[0] != literal[-1] or literal[0] not in '"`':
        raise SyntaxFault("invalid syntax")
    inside = literal[1:-1]
    if literal[0] == "`":
        if "`" in inside:
            raise SyntaxFault("invalid syntax")
        return inside.replace("\r", "").encode("utf-8", "surrogateescape")
    out = bytearray()
    pos = 0
    while pos < len(inside):
        ch = inside[pos]
        if ch in '"\n':
            raise SyntaxFault("invalid syntax")
        if ch == "\\":
            piece, pos = _unescape(inside, pos + 1)
            out += piece
        else:
            out += ch.encode("utf-8", "surrogateescape")
            pos += 1
    return bytes(out)


def _unescape(text: str, pos: int) -> tuple[bytes, int]:
    """Decode one backslash escape sequence. `pos` is the position just after the backslash.

    Return the bytes that the sequence represents, and the position after the sequence.
    """
    letter = text[pos : pos + 1]
    if letter in _UNNAMED and letter:
        return _UNNAMED[letter].encode(), pos + 1
    if letter in _DIGITS and letter:
        size, base, start = _DIGITS[letter], 16, pos + 1
    elif letter and letter in _OCTAL:
        size, base, start = 3, 8, pos
    else:
        raise SyntaxFault("invalid syntax")
    digits = text[start : start + size]
    if len(digits) != size or digits.strip(_HEXADECIMAL if base == 16 else _OCTAL):
        raise SyntaxFault("invalid syntax")
    code = int(digits, base)
    if letter in "uU":
        if code > 0x10FFFF or 0xD800 <= code < 0xE000:
            raise SyntaxFault("invalid syntax")
        return chr(code).encode(), start + size
    if code > 255:
        raise SyntaxFault("invalid syntax")
    return bytes((code,)), start + size
