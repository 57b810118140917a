"""Produces Go's error message for invalid JSON.

Use it only on input that another parser has rejected: it is slow and does not return the value.

    json_fault(b'{"a":1,}')     "invalid character '}' looking for beginning of object key string"
    json_fault(b'{"a"')         "unexpected EOF"

Source: the documented messages of Go's encoding/json, checked against an etcd server.
"""

from __future__ import annotations

import re

from petcd.go_text.quoting import quote

_DIGITS = b"0123456789"
# A run of whitespace, digits or ordinary string characters can be megabytes long, so the parser
# skips it with a regular expression instead of a Python loop.
_SPACE_RUN = re.compile(rb"[ \t\r\n]*")
_DIGIT_RUN = re.compile(rb"[0-9]*")
_ORDINARY_RUN = re.compile(rb'[^"\\\x00-\x1f]*')
_HEX = b"0123456789abcdefABCDEF"
_LITERALS = {b"t": b"true", b"f": b"false", b"n": b"null"}

# Parser states: the token that is expected next.
_VALUE, _FIRST_VALUE, _KEY, _FIRST_KEY, _COLON, _NEXT = range(6)
_LOOKING = {
    _VALUE: "looking for beginning of value",
    _FIRST_VALUE: "looking for beginning of value",
    _KEY: "looking for beginning of object key string",
    _FIRST_KEY: "looking for beginning of object key string",
    _COLON: "after object key",
}


class _Invalid(Exception):
    """Raised when the parser finds a character that JSON syntax does not allow at that position."""

    def __init__(self, char: int, where: str) -> None:
        super().__init__(f"invalid character {_quoted(char)} {where}")


def _quoted(char: int) -> str:
    if char == 0x27:
        return "'\\''"
    return "'\"'" if char == 0x22 else f"'{quote(chr(char))[1:-1]}'"


def json_fault(text: bytes) -> str:
    """Return Go's error message for the first JSON value in `text`, or "" if that value is valid.
    Data after that value is ignored."""
    try:
        return "unexpected EOF" if _end_of_value(text, 0) is None else ""
    except _Invalid as fault:
        return str(fault)


def whole_json_fault(text: bytes) -> str:
    """Return "" if `text` is exactly one valid JSON value, and Go's error message otherwise."""
    # Go feeds its scanner a space at the end of the input. Appending a space here produces the same
    # error messages for truncated input.
    text += b" "
    try:
        end = _end_of_value(text, 0)
        if end is None:
            return "unexpected end of JSON input"
        end = _skip_space(text, end)
        if end < len(text):
            raise _Invalid(text[end], "after top-level value")
    except _Invalid as fault:
        return str(fault)
    return ""


def _skip_space(text: bytes, pos: int) -> int:
    return _end_of(_SPACE_RUN, text, pos)


def _end_of_value(text: bytes, pos: int) -> int | None:
    """Return the position after the value that starts at `pos`, or None if it is truncated."""
    expected, open_brackets = _VALUE, bytearray()
    while True:
        pos = _skip_space(text, pos)
        if pos >= len(text):
            return None
        char = text[pos]
        if expected == _NEXT:
            expected = _after_value(char, open_brackets)
            pos += 1
        elif expected == _COLON:
            if char != 0x3A:
                raise _Invalid(char, _LOOKING[_COLON])
            expected = _VALUE
            pos += 1
        elif char in b"]}" and expected == (_FIRST_VALUE if char == 0x5D else _FIRST_KEY):
            open_brackets.pop()
            expected = _NEXT
            pos += 1
        elif char in b"[{" and expected in (_VALUE, _FIRST_VALUE):
            open_brackets.append(char)
            expected = _FIRST_VALUE if char == 0x5B else _FIRST_KEY
            pos += 1
        else:
            is_key = expected in (_KEY, _FIRST_KEY)
            end = _end_of_scalar(text, pos, is_key, _LOOKING[expected])
            if end is None:
                return None
            pos = end
            expected = _COLON if is_key else _NEXT
        if expected == _NEXT and not open_brackets:
            return pos


def _after_value(char: int, open_brackets: bytearray) -> int:
    """Consume the comma or closing bracket after a value, and return the next state."""
    in_object = open_brackets[-1] == 0x7B
    if char == 0x2C:
        return _KEY if in_object else _VALUE
    if char != (0x7D if in_object else 0x5D):
        raise _Invalid(char, "after object key:value pair" if in_object else "after array element")
    open_brackets.pop()
    return _NEXT


def _end_of_scalar(text: bytes, pos: int, is_key: bool, where: str) -> int | None:
    char = text[pos]
    if char == 0x22:
        return _end_of_string(text, pos + 1)
    if is_key:
        raise _Invalid(char, where)
    literal = _LITERALS.get(text[pos : pos + 1])
    if literal is not None:
        return _end_of_literal(text, pos, literal)
    if char != 0x2D and char not in _DIGITS:
        raise _Invalid(char, where)
    return _end_of_number(text, pos)


def _end_of_literal(text: bytes, pos: int, literal: bytes) -> int | None:
    for index, wanted in enumerate(literal):
        if pos + index >= len(text):
            return None
        if text[pos + index] != wanted:
            where = f"in literal {literal.decode()} (expecting {_quoted(wanted)})"
            raise _Invalid(text[pos + index], where)
    return pos + len(literal)


def _end_of_string(text: bytes, pos: int) -> int | None:
    while (pos := _end_of(_ORDINARY_RUN, text, pos)) < len(text):
        char = text[pos]
        pos += 1
        if char == 0x22:
            return pos
        if char < 0x20:
            raise _Invalid(char, "in string literal")
        if char != 0x5C:
            continue
        if pos >= len(text):
            return None
        letter = text[pos]
        pos += 1
        if letter not in b'bfnrt\\/"u':
            raise _Invalid(letter, "in string escape code")
        for digit in text[pos : pos + 4] if letter == 0x75 else b"":
            if digit not in _HEX:
                raise _Invalid(digit, "in \\u hexadecimal character escape")
    return None


def _end_of_number(text: bytes, pos: int) -> int | None:
    if text[pos] == 0x2D:
        pos += 1
        if pos < len(text) and text[pos] not in _DIGITS:
            raise _Invalid(text[pos], "in numeric literal")
    pos = pos + 1 if text[pos : pos + 1] == b"0" else _skip_digits(text, pos)
    if text[pos : pos + 1] == b".":
        pos = _digits_after(text, pos + 1, "after decimal point in numeric literal")
    if text[pos : pos + 1] in (b"e", b"E"):
        pos += 1
        if text[pos : pos + 1] in (b"+", b"-"):
            pos += 1
        pos = _digits_after(text, pos, "in exponent of numeric literal")
    return pos if pos < len(text) else None


def _digits_after(text: bytes, pos: int, where: str) -> int:
    if pos < len(text) and text[pos] not in _DIGITS:
        raise _Invalid(text[pos], where)
    return _skip_digits(text, pos)


def _skip_digits(text: bytes, pos: int) -> int:
    return _end_of(_DIGIT_RUN, text, pos)


def _end_of(run: re.Pattern[bytes], text: bytes, pos: int) -> int:
    found = run.match(text, pos)
    assert found is not None
    return found.end()
