"""The flags for overload protection.

The `flag_table` module includes these flags and explains the fields of each declaration.
"""

import re
import unicodedata

from petcd.base.go_text.strings import trim_space
from petcd.base.guards import STRICT
from petcd.base.memory_budget import DEFAULT_BYTES
from petcd.server.config.flag import Flag, Kind, petcd_only

LIMIT_FLAGS = ("user-rate-limits", "prefix-bytes-limits", "prefix-keys-limits")
# What a name contains if it is several pairs or names, or if a shell or a template has left its
# syntax in the name. A key prefix such as `/year=2026/` or `my app/` has none of these forms.
_MISREAD = (
    r"[=:]\s*\d+\s*[\s|&:\\\uff0c\uff1b\u3001]|=\d\w*\s|;|\s/|^[-#]\s"
    r"""|^["'\u201c\u2018\[{<]|\$[{(A-Z]|=$|.\*$|/\*/"""
)

OVERLOAD = petcd_only(
    Flag(
        "memory-budget-bytes",
        Kind.UINT,
        str(DEFAULT_BYTES),
        "Maximum memory for buffered requests, responses and watch events. The budget shrinks "
        "automatically to a quarter of the free memory.",
        guard=None,
    ),
    Flag(
        "user-rate-limits",
        Kind.LIST,
        "",
        "Comma-separated USER=N pairs: the most requests per second that each user may send to "
        "this member. The user '*' stands for each user that is not listed.",
        guard=STRICT,
    ),
    Flag(
        "prefix-bytes-limits",
        Kind.LIST,
        "",
        "Comma-separated PREFIX=N pairs: the most bytes of keys and values under each prefix.",
        guard=STRICT,
    ),
    Flag(
        "prefix-keys-limits",
        Kind.LIST,
        "",
        "Comma-separated PREFIX=N pairs: the most keys under each prefix.",
        guard=STRICT,
    ),
)


def read_limits(pairs: tuple[str, ...]) -> dict[str, int]:
    """Parse the NAME=N pairs of a tenant limit flag. Raises ValueError."""
    limits: dict[str, int] = {}
    for pair in filter(None, pairs):
        name, _, number = (trim_space(part) for part in pair.rpartition("="))
        if not name or not re.fullmatch("[1-9][0-9]{0,17}", number):
            raise ValueError(f'"{pair}" is not NAME=N with a positive integer N without a unit')
        if name in limits:
            raise ValueError(f'"{name}" is listed twice')
        limits[name] = int(number)
    return limits


def misread_name(flag: str, name: str) -> str:
    """Return why the name in a NAME=N pair of `flag` would not limit what was meant, or ""."""
    if flag == "user-rate-limits" and name == "root":
        return "the user root is exempt from limits; connect as another user, and limit that user"
    if flag != "user-rate-limits" and name == "*":
        return "'*' is no wildcard in a prefix; list each prefix"
    is_invisible = not {"Cc", "Cf"}.isdisjoint(map(unicodedata.category, name))
    if not (is_invisible or re.search(_MISREAD, name)):
        return ""
    return (
        f"{name!r} was read as one name; separate the NAME=N pairs with commas, and write each "
        "name without quotes or wildcards"
    )
