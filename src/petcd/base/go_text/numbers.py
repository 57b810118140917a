"""Parses integers and booleans as Go does, with Go's error messages.

    etcdctl, etcdutl   strconv's messages: strconv.ParseInt: parsing "x": invalid syntax
    etcd, v2 tools     the flag package's messages: `parse error` or `value out of range`

Source: the documented behaviour of Go's strconv and flag packages.
"""

from petcd.base.go_text.quoting import quote

INT64_MAX = (1 << 63) - 1
UINT64_MAX = (1 << 64) - 1
TRUE = ("1", "t", "T", "true", "TRUE", "True")
FALSE = ("0", "f", "F", "false", "FALSE", "False")

_BASES = {"0x": 16, "0o": 8, "0b": 2}
_DIGITS = {digit: value for value, digit in enumerate("0123456789abcdef")}
_SYNTAX = "invalid syntax"
_RANGE = "value out of range"


class NumberFault(ValueError):
    """The text is not a valid number or boolean. The message is the one strconv gives."""

    def __init__(self, function: str, text: str, reason: str) -> None:
        super().__init__(f"strconv.{function}: parsing {quote(text)}: {reason}")
        self.flag_reason = _RANGE if reason == _RANGE else "parse error"
        """The shorter error text that Go's flag package prints for the same invalid input."""


def is_digits(text: str) -> bool:
    """Return whether `text` is one or more ASCII digits. `str.isdigit` also accepts ² and ٣."""
    return text.isascii() and text.isdigit()


def parse_int(text: str, base: int = 10) -> int:
    """Parse an int64. Raises NumberFault.

    If `base` is 0, a prefix (`0x`, `0o`, `0b` or `0`) selects the base, and underscores may
    separate the digits.
    """
    digits = text[1:] if text[:1] in ("+", "-") else text
    size = _magnitude("ParseInt", text, digits, base)
    number = -size if text[:1] == "-" else size
    if not -INT64_MAX - 1 <= number <= INT64_MAX:
        raise NumberFault("ParseInt", text, _RANGE)
    return number


def parse_uint(text: str, base: int = 10) -> int:
    """Parse a uint64, which must not have a sign. Raises NumberFault.

    If `base` is 0, a prefix (`0x`, `0o`, `0b` or `0`) selects the base, and underscores may
    separate the digits.
    """
    return _magnitude("ParseUint", text, text, base)


def _magnitude(function: str, text: str, digits: str, base: int) -> int:
    """Convert `digits`, which is `text` without its sign, to a non-negative integer."""
    grouped = base == 0 and "_" in digits
    if base == 0:
        base, prefix = _base_of(digits)
        digits = digits[prefix:]
        if grouped:  # an underscore must be between digits or after the prefix
            parts = digits.split("_")
            digits = "".join(parts)
            if not all(parts[0 if prefix == 0 else 1 :]):
                raise NumberFault(function, text, _SYNTAX)
    if not digits:
        raise NumberFault(function, text, _SYNTAX)
    number = 0
    for digit in digits.lower():
        value = _DIGITS.get(digit, base)
        if value >= base:
            raise NumberFault(function, text, _SYNTAX)
        number = number * base + value
        if number > UINT64_MAX:
            raise NumberFault(function, text, _RANGE)
    return number


def _base_of(digits: str) -> tuple[int, int]:
    """Return the base that the number's prefix selects, and the length of the prefix."""
    base = _BASES.get(digits[:2].lower())
    if base is not None and len(digits) > 2:
        return base, 2
    return (8, 1) if len(digits) > 1 and digits[0] == "0" else (10, 0)


def parse_bool(text: str) -> bool:
    """Parse a boolean as `strconv.ParseBool` does. Raises NumberFault."""
    if text in TRUE:
        return True
    if text in FALSE:
        return False
    raise NumberFault("ParseBool", text, _SYNTAX)
