"""Checks JSON of any length in short steps, and produces Go's error message if it is invalid.

    json_fault(b'{"a":1,}')     "invalid character '}' looking for beginning of object key string"
    json_fault(b'{"a"')         "unexpected EOF"

The scanner builds no values. Python's JSON parser, which is written in C, skips the short valid
values, so the scanner itself sees only the tokens of long values and the tokens near an error.
`json_documents` reads the values of a text that the scanner has checked.

Source: the documented messages of Go's encoding/json, checked against an etcd server.
"""

import json
import re
from collections.abc import Generator

from petcd.base.go_text.quoting import quote

# A value of up to this length is short: any operation on it takes well under a millisecond.
SHORT_BYTES = 1024
# One step passes this many bytes to a regular expression.
CHUNK_BYTES = 16 << 10
DEPTH_MAX = 1000
TOO_DEEP = "exceeded max depth"
TRUNCATED = "unexpected EOF"
# The scanner counts its work in bytes. A token costs as much as this many bytes.
_TOKEN_BYTES = 64

_DIGITS = b"0123456789"
_SPACE = b" \t\r\n"
_SPACE_RUN = re.compile(rb"[ \t\r\n]*")
_DIGIT_RUN = re.compile(rb"[0-9]*")
STRING_RUN = re.compile(rb'(?:[^"\\\x00-\x1f]++|\\[bfnrt\\/"]|\\u[0-9a-fA-F]{4})*')
_SIMPLE = rb'(?:-?[1-9][0-9]*+|0|true|false|null|\{\}|\[\]|"[^"\\\x00-\x1f]*+")'
_ELEMENT_RUN = re.compile(rb"(?: ?%b,)*" % _SIMPLE)
_MEMBER_RUN = re.compile(rb'(?: ?"[^"\\\x00-\x1f]*+": ?%b,)*' % _SIMPLE)
_HEX = b"0123456789abcdefABCDEF"
_Position = Generator[None, None, int]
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
_CLOSES_EMPTY = {_FIRST_VALUE: 0x5D, _FIRST_KEY: 0x7D}


class JsonFault(ValueError):
    """The text is not valid JSON. The message is the one that Go gives."""


def _invalid(char: int, where: str) -> JsonFault:
    return JsonFault(f"invalid character {_quoted(char)} {where}")


def _quoted(char: int) -> str:
    if char == 0x27:
        return "'\\''"
    return "'\"'" if char == 0x22 else f"'{quote(chr(char))[1:-1]}'"


def reject_constant(name: str) -> None:
    """Reject NaN and Infinity, which Python's JSON parser accepts by default."""
    raise ValueError(name)


_parse = json.JSONDecoder(parse_constant=reject_constant).raw_decode


def json_fault(text: bytes) -> str:
    """Return Go's error message for the first JSON value in a short `text`, or "" if that value is
    valid. Data after that value is ignored."""
    return _fault_of(scan_steps(text, 0, {}))


def whole_json_fault(text: bytes) -> str:
    """Return "" if a short `text` is exactly one valid JSON value, or else Go's error message."""
    return _fault_of(scan_whole_steps(text, {}))


def _fault_of(steps: _Position) -> str:
    try:
        for _ in steps:
            pass
    except JsonFault as fault:
        return str(fault)
    return ""


def scan_whole_steps(text: bytes, long_ends: dict[int, int]) -> _Position:
    """Like `scan_steps` from position 0, but only whitespace may follow the value."""
    # Go feeds its scanner a space at the end of the input. Appending a space here produces the same
    # error messages for truncated input.
    text += b" "
    try:
        end = yield from scan_steps(text, 0, long_ends)
    except JsonFault as fault:
        if str(fault) == TRUNCATED:
            raise JsonFault("unexpected end of JSON input") from None
        raise
    rest = yield from space_steps(text, end)
    if rest < len(text):
        raise _invalid(text[rest], "after top-level value")
    return end


def space_steps(text: bytes, pos: int) -> _Position:
    """Return the position of the next byte that is not whitespace, or the end of `text`."""
    return _run_steps(_SPACE_RUN, text, pos)


def end_of_short(text: bytes, pos: int) -> int:
    """Return the end of the value at `pos`, or 0 if that value is invalid or not short."""
    try:
        size = _parse(text[pos : pos + SHORT_BYTES + 8].decode("latin-1"))[1]
    except ValueError, RecursionError:
        return 0
    return pos + size if size <= SHORT_BYTES else 0


def scan_steps(text: bytes, pos: int, long_ends: dict[int, int]) -> _Position:
    """Check the first value from `pos` on, and return the position after it. Raises JsonFault.

    For each value and key that is not short, `long_ends[start]` is set to its end.
    """
    expected, starts = _VALUE, list[int]()  # the positions of the open brackets
    work = parse_from = 0
    while not (expected == _NEXT and not starts):
        if work > CHUNK_BYTES:
            work = 0
            yield
        start, work = pos, work + _TOKEN_BYTES
        char = _byte_at(text, pos)
        if char in _SPACE:
            pos = _end_of(_SPACE_RUN, text, pos, CHUNK_BYTES)
        elif expected == _COLON:
            if char != 0x3A:
                raise _invalid(char, _LOOKING[_COLON])
            expected, pos = _VALUE, pos + 1
        elif expected == _NEXT and char == 0x2C:
            expected = _KEY if text[starts[-1]] == 0x7B else _VALUE
            run = _MEMBER_RUN if expected == _KEY else _ELEMENT_RUN
            pos = _end_of(run, text, pos + 1, SHORT_BYTES)
        elif expected == _NEXT or char == _CLOSES_EMPTY.get(expected):
            opened = starts.pop()
            _check_closing(char, text[opened])
            expected, pos = _NEXT, pos + 1
            if pos - opened > SHORT_BYTES:
                long_ends[opened] = pos
        elif char in b"[{" and expected in (_VALUE, _FIRST_VALUE):
            if pos >= parse_from:
                work += SHORT_BYTES
                pos = end_of_short(text, start)
                # After a failure, the parser pauses, or nested values would be parsed many times.
                parse_from = pos or start + SHORT_BYTES // 2
            if pos > start:
                expected = _NEXT
            elif len(starts) == DEPTH_MAX:
                raise JsonFault(TOO_DEEP)
            else:
                starts.append(start)
                expected, pos = _FIRST_VALUE if char == 0x5B else _FIRST_KEY, start + 1
        else:
            pos = yield from _end_of_scalar(text, pos, expected)
            expected = _COLON if expected in (_KEY, _FIRST_KEY) else _NEXT
            if pos - start > SHORT_BYTES:
                long_ends[start] = pos
        work += pos - start
    return pos


def _byte_at(text: bytes, pos: int) -> int:
    if pos >= len(text):
        raise JsonFault(TRUNCATED)
    return text[pos]


def _check_closing(char: int, opening: int) -> None:
    in_object = opening == 0x7B
    if char != (0x7D if in_object else 0x5D):
        raise _invalid(char, "after object key:value pair" if in_object else "after array element")


def _end_of_scalar(text: bytes, pos: int, expected: int) -> _Position:
    char = text[pos]
    if char == 0x22:
        return (yield from _end_of_string(text, pos + 1))
    if expected in (_VALUE, _FIRST_VALUE):
        literal = _LITERALS.get(text[pos : pos + 1])
        if literal is not None:
            return _end_of_literal(text, pos, literal)
        if char == 0x2D or char in _DIGITS:
            return (yield from _end_of_number(text, pos))
    raise _invalid(char, _LOOKING[expected])


def _end_of_literal(text: bytes, pos: int, literal: bytes) -> int:
    for index, wanted in enumerate(literal):
        if _byte_at(text, pos + index) != wanted:
            where = f"in literal {literal.decode()} (expecting {_quoted(wanted)})"
            raise _invalid(text[pos + index], where)
    return pos + len(literal)


def _end_of_string(text: bytes, pos: int) -> _Position:
    pos = yield from _run_steps(STRING_RUN, text, pos)
    char = _byte_at(text, pos)
    if char == 0x22:
        return pos + 1
    if char != 0x5C:
        raise _invalid(char, "in string literal")
    if _byte_at(text, pos + 1) != 0x75:
        raise _invalid(text[pos + 1], "in string escape code")
    pos += 2
    while _byte_at(text, pos) in _HEX:
        pos += 1
    raise _invalid(text[pos], "in \\u hexadecimal character escape")


def _end_of_number(text: bytes, pos: int) -> _Position:
    if text[pos] == 0x2D:
        pos += 1
    if _byte_at(text, pos) == 0x30:
        pos += 1
    else:
        pos = yield from _digits(text, pos, "in numeric literal")
    if _byte_at(text, pos) == 0x2E:
        pos = yield from _digits(text, pos + 1, "after decimal point in numeric literal")
    if _byte_at(text, pos) in b"eE":
        pos += 2 if _byte_at(text, pos + 1) in b"+-" else 1
        pos = yield from _digits(text, pos, "in exponent of numeric literal")
    _byte_at(text, pos)  # a number at the end of the text may be incomplete
    return pos


def _digits(text: bytes, pos: int, where: str) -> _Position:
    if _byte_at(text, pos) not in _DIGITS:
        raise _invalid(text[pos], where)
    return _run_steps(_DIGIT_RUN, text, pos)


def _run_steps(run: re.Pattern[bytes], text: bytes, pos: int) -> _Position:
    """Return where the match of `run` at `pos` ends. Each step matches one chunk."""
    while True:
        start, pos = pos, _end_of(run, text, pos, CHUNK_BYTES)
        if pos - start <= CHUNK_BYTES - len(b"\\u0000"):  # the chunk may end inside an escape
            return pos
        yield


def _end_of(run: re.Pattern[bytes], text: bytes, pos: int, bytes_max: int) -> int:
    found = run.match(text, pos, pos + bytes_max)
    assert found is not None
    return found.end()
