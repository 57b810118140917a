"""Stores each flag's unparsed value, from any source, and parses it into a typed value."""

import re
from collections.abc import Callable
from typing import Any, NamedTuple

from petcd.base.data_faults import Fault
from petcd.base.durations import seconds_of
from petcd.base.go_text.numbers import NumberFault, parse_bool, parse_int, parse_uint
from petcd.base.go_text.redaction import redact_argument, redact_urls
from petcd.base.go_text.units import DurationFault, parse_duration
from petcd.base.guards import blank_text, is_blank, replaced_text
from petcd.base.placeholders import PLACEHOLDER, is_placeholder
from petcd.server.config.flag import Flag, Kind
from petcd.server.config.flag_table import EXPERIMENTAL, FLAGS
from petcd.server.config.flag_values import AUTO, read_duration_s, read_list, read_urls

CHOICES = {
    "initial-cluster-state": ("new", "existing"),
    "etcd-version": ("3.5", "3.6", "3.7"),
    "proxy": ("off", "readonly", "on"),
    "discovery-fallback": ("proxy", "exit"),
}


_WITH_UNIT = re.compile(r"(\d{1,12})\s*([A-Za-z]+)")
# A word after the first that has the form of a flag, or of a variable or YAML key with its value.
_LATER_SETTING = re.compile(r"\s(?:--?([a-z][-a-z0-9]+)|ETCD_(\w+)=|([a-z][-a-z0-9]+)[:=])")
_SIZES = {"K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40}


class ConfigError(Exception):
    """The configuration is invalid. An `exit_code` of 2 marks a command-line usage error.

    `is_permanent` marks a failed start that only other settings or other data can cure.
    """

    def __init__(
        self,
        message: str,
        exit_code: int = 1,
        *,
        is_permanent: bool = False,
        fault: Fault = Fault.OTHER,
    ) -> None:
        super().__init__(redact_urls(message))
        self.fault = fault
        self.exit_code = exit_code
        self.is_permanent = is_permanent


class UnavailableFile(ConfigError):
    """The settings cannot be loaded without a file or a volume, which may still appear."""


class HarmlessNote(str):
    """A warning about a setting without effect. It is logged, but raises no condition."""


class Mistake(NamedTuple):
    """A blank, contradictory or nearly right name or value of a protective flag.

    Attributes:
        setting: The name of the flag.
        text: What is wrong, and what to do.
        is_error: False if the mistake is only a warning.
        is_blank: Whether one source has a blank value. Another source may have a value.
        is_unset: Whether a source asks for the protection, but does not set the flag.
        is_placeholder: Whether the root password is a placeholder, which harms only a new cluster.
    """

    setting: str
    text: str
    is_error: bool
    is_blank: bool = False
    is_unset: bool = False
    is_placeholder: bool = False


class Settings:
    """Every flag's unparsed value, by name. `given` holds the names that were set explicitly."""

    def __init__(self) -> None:
        self._texts = {flag.name: flag.default for flag in FLAGS.values()}
        self.given: set[str] = set()
        self.mistakes: list[Mistake] = []
        self.misplaced_secret = ""
        """Names a value that contains a secret setting. No message may quote such a value."""

    def read(self, flag: Flag, text: str, source: str) -> None:
        """Store the value that the flag, variable or key `source` has. Raises ValueError."""
        before = self.value(flag.name) if self.has_value(flag.name) else None
        self.set(flag, text)
        if before not in (None, self.value(flag.name)):
            self.note_mistake(flag, replaced_text(source))
        if is_blank(text):
            self.note_blank(flag, source, text)
        if flag.is_secret and is_placeholder(text):
            self.mistakes.append(Mistake(flag.name, f"{source} {PLACEHOLDER}", is_error=False))
        if flag.name != "backup-hook" and not flag.is_secret:
            self._note_later_settings(source, text)

    def _note_later_settings(self, source: str, text: str) -> None:
        """Record the settings that a misplaced quote or indentation has made part of a value."""
        for found in _LATER_SETTING.findall(text):
            name = "".join(found).lower().replace("_", "-")
            is_root = name in ("root-password", "root-password-file")
            if inner := find_flag("initial-root-password-file" if is_root else name):
                problem = f"the value of {source} contains the setting {inner.name}"
                problem += "; correct the quotes or the indentation"
                self.note_mistake(inner, problem)
                if is_root or inner.is_secret:
                    self.misplaced_secret = problem

    def note_blank(self, flag: Flag, source: str, text: str) -> None:
        """Record that `source` has the blank value `text`, if the flag is protective."""
        if flag.guard is not None:
            # To etcd, whitespace is a value: a file that is missing, or a name that nobody has.
            is_error = flag.guard.is_strict or text.strip("\r\n") != ""
            self.mistakes.append(Mistake(flag.name, blank_text(source), is_error, is_blank=True))

    def note_mistake(
        self, flag: Flag, text: str, *, etcd_differs: bool = False, is_unset: bool = False
    ) -> None:
        """Record a mistake, if the flag is protective.

        `etcd_differs` means that etcd would reject the input or apply the protection. The mistake
        is then an error even in one of etcd's flags.
        """
        if flag.guard is not None:
            is_error = flag.guard.is_strict or etcd_differs
            self.mistakes.append(Mistake(flag.name, redact_urls(text), is_error, is_unset=is_unset))

    def has_value(self, name: str) -> bool:
        """Return whether the flag was given a value that is not blank."""
        return name in self.given and not is_blank(self._texts[name])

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
    Kind.PERIOD: lambda text: seconds_of(parse_duration(text, days=True)),
    Kind.URLS: read_urls,
    Kind.LIST: read_list,
}


def read_value(flag: Flag, text: str) -> Any:
    """Parse a flag's string. Raises ValueError with the message that Go's flag package gives.

    If the flag's default is `auto`, that text is its own value.
    """
    if text == flag.default == AUTO:
        return AUTO
    try:
        return _READERS[flag.kind](text)
    except (NumberFault, DurationFault) as error:
        raise ValueError(error.flag_reason + _unit_hint(flag, text)) from None
    except ValueError:
        if (masked := redact_argument(text)) == text:
            raise
    # The reason quotes a part of the text, so it must come from the text without the password.
    _READERS[flag.kind](masked)
    raise ValueError("percent-encode the special characters in the URL's password")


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
