"""Go's `time.Time` and `time.Duration` for templates.

The template function `datetime` returns a `time.Time`, and this module implements the methods that
templates can call on it. Times have nanosecond precision and lie in the years 1 to 9999. Methods
that return several values (`Date`, `Clock`, `Zone`, `ISOWeek`) are omitted, because Go's templates
cannot call them either.

Source: the documentation of Go's `time` package.
"""

import re
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Final

from petcd.base.go_text.units import MICROSECOND, MILLISECOND, SECOND, format_duration
from petcd.tools.go_template.values import Fault, Function, Record

_MONTHS: Final = "January February March April May June July August September October November"
MONTHS: Final = (*_MONTHS.split(), "December")
DAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
TIME: Final = "time.Time"
YEAR_1_NS: Final = -62_135_596_800 * SECOND
"""Go's zero time (January 1 of year 1) in Unix nanoseconds. `Truncate` and `Round` round to
multiples of a duration since this time, not since the Unix epoch."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_OUT_OF_RANGE: Final = "the time is outside the years 1 to 9999"
_LAYOUT: Final = re.compile(
    r"January|Jan(?![a-z])|Monday|Mon(?![a-z])|MST|2006|[-Z]07(?::00:00|0000|:00|00)?|002|__2"
    r"|_2(?!006)|0[1-6]|15|PM|pm|[1-5]|[.,](?:0+|9+)(?!\d)"
)


def go_time(unix_ns: int, zone: tzinfo | None = None) -> Record:
    """Return a `time.Time` in `zone`, or in the local time zone if None. Raises Fault."""
    try:
        moment = (_EPOCH + timedelta(seconds=unix_ns // SECOND)).astimezone(zone)
    except OverflowError, ValueError, OSError:
        raise Fault(_OUT_OF_RANGE) from None
    ns = unix_ns % SECOND
    shown = _formatted(moment, ns, "2006-01-02 15:04:05.999999999 -0700 MST")
    location = "Local" if zone is None else str(zone)
    constants = {
        "Year": moment.year,
        "Month": _named("time.Month", MONTHS[moment.month - 1], moment.month),
        "Day": moment.day,
        "Weekday": _named("time.Weekday", DAYS[moment.weekday()], moment.isoweekday() % 7),
        "YearDay": moment.timetuple().tm_yday,
        "Hour": moment.hour,
        "Minute": moment.minute,
        "Second": moment.second,
        "Nanosecond": ns,
        "Unix": unix_ns // SECOND,
        "UnixMilli": unix_ns // MILLISECOND,
        "UnixMicro": unix_ns // MICROSECOND,
        "UnixNano": unix_ns,
        "IsZero": unix_ns == YEAR_1_NS,
        "Location": _named("*time.Location", location, None),
        "String": shown,
    }
    methods = {name: _constant(value) for name, value in constants.items()} | {
        "Format": Function(lambda layout: _formatted(moment, ns, layout), "string"),
        "UTC": Function(lambda: go_time(unix_ns, UTC)),
        "Local": Function(lambda: go_time(unix_ns)),
        "Add": Function(lambda duration_ns: go_time(unix_ns + duration_ns, zone), "int"),
        "AddDate": Function(
            lambda *ymd: go_time(_add_date(moment, zone, *ymd) * SECOND + ns, zone), "int int int"
        ),
        "Truncate": Function(lambda step: go_time(_floor(unix_ns, step), zone), "int"),
        "Round": Function(
            lambda step: go_time(_floor(unix_ns + max(step, 0) // 2, step), zone), "int"
        ),
        "Sub": Function(lambda other: _duration(unix_ns - _unix_ns(other)), TIME),
        "After": Function(lambda other: unix_ns > _unix_ns(other), TIME),
        "Before": Function(lambda other: unix_ns < _unix_ns(other), TIME),
        "Equal": Function(lambda other: unix_ns == _unix_ns(other), TIME),
        "Compare": Function(lambda other: max(-1, min(1, unix_ns - _unix_ns(other))), TIME),
    }
    return Record(TIME, {}, methods, shown)


def _constant(value: object) -> Function:
    return Function(lambda: value)


def _named(kind: str, name: str, number: int | None) -> Record:
    return Record(kind, {}, {"String": _constant(name)}, name, number=number)


def _duration(ns: int) -> Record:
    shown, sign = format_duration(ns), -1 if ns < 0 else 1
    constants = {
        "Hours": ns / (3600 * SECOND),
        "Minutes": ns / (60 * SECOND),
        "Seconds": ns / SECOND,
        "Milliseconds": sign * (abs(ns) // MILLISECOND),
        "Microseconds": sign * (abs(ns) // MICROSECOND),
        "Nanoseconds": ns,
        "String": shown,
    }
    methods = {name: _constant(value) for name, value in constants.items()}
    return Record("time.Duration", {}, methods, shown, number=ns)


def _unix_ns(time: Record) -> int:
    return int(time.methods["UnixNano"].call())


def _floor(unix_ns: int, step_ns: int) -> int:
    return unix_ns - (unix_ns - YEAR_1_NS) % step_ns if step_ns > 0 else unix_ns


def _add_date(moment: datetime, zone: tzinfo | None, years: int, months: int, days: int) -> int:
    """Add to the calendar date and keep the wall-clock time. Returns Unix seconds.

    As in Go, days overflow into the next month: January 31 plus one month is March 2 or 3.
    """
    year, month = divmod((moment.year + years) * 12 + moment.month - 1 + months, 12)
    try:
        first = moment.replace(year=year, month=month + 1, day=1, tzinfo=zone)
        return int((first + timedelta(days=moment.day - 1 + days)).timestamp())
    except OverflowError, ValueError, OSError:
        raise Fault(_OUT_OF_RANGE) from None


# -- layouts ---------------------------------------------------------------------------------------


def _formatted(moment: datetime, ns: int, layout: str) -> str:
    """Implement Go's `Time.Format`.

    As in Go, `layout` describes the format by example: it shows how the reference time 2006-01-02
    15:04:05 -0700 would be written. For instance, the layout `02.01.2006` means DD.MM.YYYY.
    """
    return _LAYOUT.sub(lambda match: _part(moment, ns, match[0]), layout)


def _part(moment: datetime, ns: int, part: str) -> str:
    if part[0] in ".,":
        digits = f"{ns:09d}"[: len(part) - 1]
        digits = digits.rstrip("0") if part[1] == "9" else digits
        return part[0] + digits if digits else ""
    if part[0] in "-Z" and part[1:3] == "07":
        return _offset(moment, part)
    return _parts(moment)[part]


def _offset(moment: datetime, part: str) -> str:
    offset_s = int((moment.utcoffset() or timedelta()).total_seconds())
    if part[0] == "Z" and not offset_s:
        return "Z"
    size = abs(offset_s)
    fields = (size // 3600, size // 60 % 60, size % 60)[: 1 + part.count("00")]
    separator = ":" if ":" in part else ""
    return ("-" if offset_s < 0 else "+") + separator.join([f"{each:02d}" for each in fields])


def _parts(moment: datetime) -> dict[str, str]:
    month, day = MONTHS[moment.month - 1], DAYS[moment.weekday()]
    hour, half = moment.hour % 12 or 12, "PM" if moment.hour >= 12 else "AM"
    year_day = moment.timetuple().tm_yday
    return {
        "January": month,
        "Jan": month[:3],
        "01": f"{moment.month:02d}",
        "1": str(moment.month),
        "Monday": day,
        "Mon": day[:3],
        "002": f"{year_day:03d}",
        "__2": f"{year_day:3d}",
        "02": f"{moment.day:02d}",
        "_2": f"{moment.day:2d}",
        "2": str(moment.day),
        "15": f"{moment.hour:02d}",
        "03": f"{hour:02d}",
        "3": str(hour),
        "04": f"{moment.minute:02d}",
        "4": str(moment.minute),
        "05": f"{moment.second:02d}",
        "5": str(moment.second),
        "2006": f"{moment.year:04d}",
        "06": f"{moment.year % 100:02d}",
        "PM": half,
        "pm": half.lower(),
        "MST": moment.tzname() or "UTC",
    }
