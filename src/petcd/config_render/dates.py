"""`datetime` of templates: the time as Go prints it, and its `Format` with Go's layouts."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import Final

from petcd.go_template.values import Function, Record

_MONTHS: Final = "January February March April May June July August September October November"
MONTHS: Final = (*_MONTHS.split(), "December")
DAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_LAYOUT: Final = re.compile(
    r"January|Jan(?![a-z])|Monday|Mon(?![a-z])|MST|2006|[-Z]07:?00|[-Z]07|002|__2|_2(?!006)"
    r"|0[1-6]|15|PM|pm|[1-5]|[.,](?:0+|9+)(?!\d)"
)


def go_time(moment: datetime) -> Record:
    """A time with its zone."""
    numbers: dict[str, int | str] = {
        "Year": moment.year,
        "Day": moment.day,
        "Hour": moment.hour,
        "Minute": moment.minute,
        "Second": moment.second,
        "Nanosecond": moment.microsecond * 1000,
        "YearDay": moment.timetuple().tm_yday,
        "Unix": int(moment.timestamp()),
        "Month": MONTHS[moment.month - 1],
        "Weekday": DAYS[moment.weekday()],
    }
    methods = {name: _constant(value) for name, value in numbers.items()}
    methods["Format"] = Function(lambda layout: laid_out(moment, layout), "string")
    methods["String"] = _constant(_shown(moment))
    methods["UTC"] = Function(lambda: go_time(moment.astimezone(UTC)))
    return Record("time.Time", {}, methods, _shown(moment))


def _constant(value: int | str) -> Function:
    return Function(lambda: value)


def _offset(moment: datetime) -> timedelta:
    return moment.utcoffset() or timedelta()


def _shown(moment: datetime) -> str:
    return laid_out(moment, "2006-01-02 15:04:05.999999999 -0700 MST")


def laid_out(moment: datetime, layout: str) -> str:
    """Go's `Time.Format`: the layout is the second of January 2006, 15:04:05, in zone -0700."""
    return _LAYOUT.sub(lambda match: _part(moment, match[0]), layout)


def _part(moment: datetime, part: str) -> str:
    if part[0] in ".,":
        digits = f"{moment.microsecond * 1000:09d}"[: len(part) - 1]
        digits = digits.rstrip("0") if part[1] == "9" else digits
        return part[0] + digits if digits else ""
    if part[0] in "-Z" and part[1:3] == "07":
        return _zone(moment, part)
    return _parts(moment)[part]


def _zone(moment: datetime, part: str) -> str:
    minutes = int(_offset(moment).total_seconds()) // 60
    if part[0] == "Z" and not minutes:
        return "Z"
    sign, (hours, rest) = "-" if minutes < 0 else "+", divmod(abs(minutes), 60)
    if len(part) == 3:
        return f"{sign}{hours:02d}"
    return f"{sign}{hours:02d}{':' if ':' in part else ''}{rest:02d}"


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
