"""Parses and formats durations and sizes as Go programs do.

Durations are integers in nanoseconds, written as `1h2m3.5s`, `150ms`, `1.5µs` or `0s`. Sizes use SI
units: `25 kB`. Sources: the documented behaviour of Go's time.Duration, and etcdctl's output.
"""

from petcd.base.go_text.quoting import quote

NANOSECOND = 1
MICROSECOND = 1_000
MILLISECOND = 1_000_000
SECOND = 1_000_000_000

_UNITS = {
    "ns": NANOSECOND,
    "us": MICROSECOND,
    "µs": MICROSECOND,  # micro sign
    "μs": MICROSECOND,  # Greek mu
    "ms": MILLISECOND,
    "s": SECOND,
    "m": 60 * SECOND,
    "h": 3600 * SECOND,
}
_LONG_UNITS = {**_UNITS, "d": 86_400 * SECOND, "w": 604_800 * SECOND}
_DURATION_MAX = (1 << 63) - 1
# The most digits that matter on each side of a duration's decimal point. A longer integer part
# overflows 64 bits, and further digits of the fraction do not change the result.
_DIGITS_MAX = 19
_SIZE_NAMES = ("B", "kB", "MB", "GB", "TB", "PB", "EB")


class DurationFault(ValueError):
    """The text is not a valid duration. The message is the one time.ParseDuration gives."""

    flag_reason = "parse error"
    """The error text that Go's flag package prints for an invalid duration."""


def parse_duration(text: str, *, days: bool = False) -> int:
    """Parse a Go duration such as `1m30s` to nanoseconds. Raises DurationFault.

    With `days`, the units `d` and `w`, which Go lacks, are also accepted.
    """
    units = _LONG_UNITS if days else _UNITS
    sign = -1 if text[:1] == "-" else 1
    rest = text[1:] if text[:1] in ("+", "-") else text
    if rest == "0":
        return 0
    if not rest:
        raise DurationFault(f"time: invalid duration {quote(text)}")
    total = 0
    while rest:
        amount, unit, rest = _split_amount(rest)
        whole, _, fraction = amount.partition(".")
        if not (whole or fraction) or len(whole := whole.lstrip("0")) > _DIGITS_MAX:
            raise DurationFault(f"time: invalid duration {quote(text)}")
        if not unit:
            raise DurationFault(f"time: missing unit in duration {quote(text)}")
        if unit not in units:
            raise DurationFault(f"time: unknown unit {quote(unit)} in duration {quote(text)}")
        size = units[unit]
        fraction = fraction[:_DIGITS_MAX]
        total += int(whole or "0") * size + int(fraction or "0") * size // 10 ** len(fraction)
        if total > _DURATION_MAX:
            raise DurationFault(f"time: invalid duration {quote(text)}")
    return sign * total


def _split_amount(text: str) -> tuple[str, str, str]:
    """Split the first number and its unit off a duration.

    Returns (number, unit, remaining text), such as ("1", "h", "30m") for "1h30m".
    """
    pos = 0
    points = 0
    while pos < len(text) and (text[pos] in "0123456789" or (text[pos] == "." and not points)):
        points += text[pos] == "."
        pos += 1
    stop = pos
    while stop < len(text) and text[stop] not in "0123456789.":
        stop += 1
    return text[:pos], text[pos:stop], text[stop:]


def format_duration(nanoseconds: int) -> str:
    """Format a duration as Go does: with the largest unit that fits, without trailing zeros."""
    if nanoseconds == 0:
        return "0s"
    sign = "-" if nanoseconds < 0 else ""
    left = abs(nanoseconds)
    if left < SECOND:
        for unit, size in (("ns", NANOSECOND), ("µs", MICROSECOND), ("ms", MILLISECOND)):
            if left < size * 1000:
                return f"{sign}{_decimal(left, size)}{unit}"
    minutes, rest = divmod(left, 60 * SECOND)
    text = f"{_decimal(rest, SECOND)}s"
    if minutes:
        text = f"{minutes % 60}m{text}"
    if minutes >= 60:
        text = f"{minutes // 60}h{text}"
    return sign + text


def _decimal(amount: int, size: int) -> str:
    whole, fraction = divmod(amount, size)
    if not fraction:
        return str(whole)
    digits = str(fraction).rjust(len(str(size)) - 1, "0").rstrip("0")
    return f"{whole}.{digits}"


def format_size(size_bytes: int) -> str:
    """Format a size in SI units, with one decimal below ten: `999 B`, `1.0 kB`, `25 kB`."""
    if size_bytes < 10:
        return f"{size_bytes} B"
    power = 0
    while power < len(_SIZE_NAMES) - 1 and size_bytes >= 1000 ** (power + 1):
        power += 1
    value = int(size_bytes / 1000**power * 10 + 0.5) / 10
    return (
        f"{value:.1f} {_SIZE_NAMES[power]}" if value < 10 else f"{value:.0f} {_SIZE_NAMES[power]}"
    )
