"""Stores each flag's unparsed value, from any source, and parses it into a typed value."""

import re
from collections.abc import Callable
from typing import Any

from petcd.base.go_text.numbers import NumberFault, parse_bool, parse_int, parse_uint
from petcd.base.go_text.redaction import redact_urls
from petcd.base.go_text.units import DurationFault, parse_duration
from petcd.server.config.flag import Flag, Kind
from petcd.server.config.flag_table import EXPERIMENTAL, FLAGS
from petcd.server.config.flag_values import read_duration_s, read_list, read_urls

CHOICES = {
    "initial-cluster-state": ("new", "existing"),
    "etcd-version": ("3.5", "3.6", "3.7"),
    "proxy": ("off", "readonly", "on"),
    "discovery-fallback": ("proxy", "exit"),
}


_WITH_UNIT = re.compile(r"(\d{1,12})\s*([A-Za-z]+)")
_SIZES = {"K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40}


class ConfigError(Exception):
    """The configuration is invalid. An `exit_code` of 2 marks a command-line usage error."""

    def __init__(self, message: str, exit_code: int = 1) -> None:
        super().__init__(redact_urls(message))
        self.exit_code = exit_code


class Settings:
    """Every flag's unparsed value, by name. `given` holds the names that were set explicitly."""

    def __init__(self) -> None:
        self._texts = {flag.name: flag.default for flag in FLAGS.values()}
        self.given: set[str] = set()

    def set(self, flag: Flag, text: str) -> None:
        """Validate the string against the flag's type and store it. Raises ValueError."""
        read_value(flag, text)
        choices = CHOICES.get(flag.name, (text,))
        if text not in choices:
            raise ValueError("must be " + " or ".join(f"'{choice}'" for choice in choices))
        self._texts[flag.name] = text
        self.given.add(flag.name)

    def reset(self, name: str) -> None:
        """Restore the flag's default, as if the flag had not been given."""
        self._texts[name] = FLAGS[name].default
        self.given.discard(name)

    def text(self, name: str) -> str:
        """Return the flag's unparsed value, or its default if the flag was not given."""
        return self._texts[name]

    def value(self, name: str) -> Any:
        """Return the flag's value, parsed according to the flag's type."""
        return read_value(FLAGS[name], self._texts[name])


_READERS: dict[Kind, Callable[[str], Any]] = {
    Kind.TEXT: str,
    Kind.BOOL: parse_bool,
    Kind.INT: lambda text: parse_int(text, 0),
    Kind.UINT: lambda text: parse_uint(text, 0),
    Kind.DURATION: read_duration_s,
    Kind.PERIOD: lambda text: parse_duration(text, days=True) / 1e9,
    Kind.URLS: read_urls,
    Kind.LIST: read_list,
}


def read_value(flag: Flag, text: str) -> Any:
    """Parse a flag's string. Raises ValueError with the message that Go's flag package gives."""
    try:
        return _READERS[flag.kind](text)
    except (NumberFault, DurationFault) as error:
        raise ValueError(error.flag_reason + _unit_hint(flag, text)) from None


def _unit_hint(flag: Flag, text: str) -> str:
    """Return a hint to append to the error message if `text` gives an integer flag a value with a
    unit, such as `8GB`. Return "" for any other invalid value."""
    found = _WITH_UNIT.fullmatch(text)
    if found is None or flag.kind not in (Kind.INT, Kind.UINT):
        return ""
    factor = _SIZES.get(found[2][0].upper()) if "bytes" in flag.name else None
    if factor is None:
        return "; expected an integer without a unit"
    return f"; give the size in bytes: {int(found[1]) * factor}"


def find_flag(name: str) -> Flag | None:
    """Return the flag with this name or `experimental-` alias, or None."""
    if name.startswith("experimental-") and name.removeprefix("experimental-") in EXPERIMENTAL:
        name = name.removeprefix("experimental-")
    return FLAGS.get(name)
