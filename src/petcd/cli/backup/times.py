"""Parses the value of `--to-time`: an RFC 3339 time, a local time, or a time relative to now."""

import re
from datetime import datetime, time
from typing import Final

from petcd.cli.framework.commands import UsageError
from petcd.storage.backup.names import milliseconds_of

_UNITS_MS: Final = {
    name: size_ms
    for names, size_ms in (
        ("ms", 1),
        ("s sec secs second seconds", 1000),
        ("m min mins minute minutes", 60_000),
        ("h hr hrs hour hours", 3_600_000),
        ("d day days", 86_400_000),
        ("w week weeks", 604_800_000),
    )
    for name in names.split()
}
_AMOUNT: Final = r"(\d{1,9}(?:\.\d+)?) ?([a-z]+) ?"
_FORMS: Final = '"2030-01-31T14:05:00Z", "2030-01-31 15:05" or "15:05" (local time), or "10m ago"'


def parse_time(text: str, now_ms: int, flag: str = "--to-time") -> int:
    """Return the time in milliseconds since the Unix epoch. Raises a UsageError about `flag`."""
    words = " ".join(text.split())
    if re.search(r"\d ?M(?![A-Za-z])", words):
        raise UsageError(
            f"{flag} {text!r} is ambiguous, because M can mean minutes or months; use m for "
            "minutes, or d for days"
        )
    try:
        time_ms = _relative(words.lower(), now_ms) or _absolute(words.upper(), now_ms, flag)
    except ValueError, KeyError, OverflowError, OSError:
        time_ms = -1
    if time_ms < 0:
        raise UsageError(f"{flag} {text!r} is not a valid time; use a form such as {_FORMS}")
    return time_ms


def _relative(text: str, now_ms: int) -> int | None:
    if text != "now" and not re.fullmatch(f"(?:{_AMOUNT})+ ago", text):
        return None
    amounts = re.findall(_AMOUNT, text)
    return now_ms - round(sum(float(number) * _UNITS_MS[unit] for number, unit in amounts))


def _absolute(text: str, now_ms: int, flag: str) -> int:
    text = re.sub(r" ?(?:UTC|GMT)$", "Z", re.sub(r" (?=[+-]\d\d:?\d\d$)", "", text))
    if re.match(r"\d\d?:", text):
        clock = time.fromisoformat(f"0{text}" if text[1] == ":" else text)
        moment = datetime.combine(datetime.fromtimestamp(now_ms / 1000, clock.tzinfo), clock)
    else:
        moment = datetime.fromisoformat(text)
    if moment.tzinfo is None and moment.timestamp() != moment.replace(fold=1).timestamp():
        raise UsageError(
            f"{flag} {text!r} is ambiguous, because daylight saving time changed then; add the "
            "UTC offset, such as +01:00"
        )
    return milliseconds_of(moment.astimezone())
