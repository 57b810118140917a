"""Flag parsing with the syntax and error messages of pflag, the library that etcd's tools use.

The accepted forms are `--name value`, `--name=value`, `-n value`, `-nvalue` and `-n=value`.
Booleans are written `--name`, `-n` or `--name=false`, and `-ab` is short for `-a -b`. Flags and
arguments can be mixed, and `--` ends the flags. If a flag is repeated, the last value wins, except
that list flags accumulate.

A `Flag` is only a declaration. A `FlagSet` holds the values of one invocation.
"""

from collections.abc import Callable, Sequence
lazy import csv

from petcd.base.durations import seconds_of
from petcd.base.go_text.numbers import NumberFault, parse_bool, parse_int, parse_uint
from petcd.base.go_text.quoting import quote
from petcd.base.go_text.strings import SPACES
from petcd.base.go_text.units import DurationFault, format_duration, parse_duration
from petcd.base.guards import (
    Guard,
    blank_text,
    flag_name_in,
    is_blank,
    replaced_text,
    swallowed_text,
)
lazy from petcd.base.go_text.redaction import redact_argument, redact_credentials

STRING, BOOL, INT, UINT, DURATION, STRINGS, STRING_ARRAY = range(7)

Value = str | bool | int | list[str]
_TRUTH_WORDS = ("true", "false", "yes", "no")


class FlagError(Exception):
    """The command line cannot be parsed. The message matches pflag's."""


class Flag:
    """The declaration of a flag.

    `name` has no dashes, `short` is one letter or "", and `usage` is one line of help. The type of
    `default` depends on `kind`: str, bool, int, a duration in nanoseconds, or a list of str.
    `guard` is None if the flag protects nothing; `petcd.base.guards` explains the other choices.
    """

    __slots__ = ("default", "guard", "kind", "name", "short", "usage")

    def __init__(
        self,
        name: str,
        kind: int,
        default: Value,
        usage: str,
        short: str = "",
        *,
        guard: Guard | None,
    ) -> None:
        self.guard = guard
        self.name = name
        self.kind = kind
        self.default = default
        self.usage = usage
        self.short = short

    def spelled(self) -> str:
        """Return the flag's name for error messages: `-w, --write-out` or `--hex`."""
        return f"-{self.short}, --{self.name}" if self.short else f"--{self.name}"

    def shown(self, value: Value) -> str:
        """Format a value of this flag as text."""
        if self.kind == BOOL:
            return "true" if value else "false"
        if isinstance(value, list):
            return "[" + ",".join([_csv_field(item) for item in value]) + "]"
        if self.kind == DURATION:
            assert isinstance(value, int)
            return format_duration(value)
        return str(value)


HELP = Flag("help", BOOL, False, "show this help", "h", guard=None)


def _csv_field(item: str) -> str:
    if any(ch in item for ch in ',"\n\r') or item != item.lstrip(SPACES):
        return '"' + item.replace('"', '""') + '"'
    return item


def _read_csv(text: str) -> list[str]:
    """Parse one CSV record. Values may be quoted. Raises ValueError."""
    if not text:
        return []
    if '"' not in text:
        return text.split(",")
    try:
        return next(csv.reader([text], strict=True))
    except csv.Error:
        raise ValueError('extraneous or missing " in quoted-field') from None


_READERS: dict[int, Callable[[str], Value]] = {
    STRING: str,
    BOOL: parse_bool,
    INT: lambda text: parse_int(text, 0),
    UINT: lambda text: parse_uint(text, 0),
    DURATION: parse_duration,
    STRINGS: _read_csv,
    STRING_ARRAY: lambda text: [text],
}


class FlagSet:
    """The flags that one command accepts, and their values.

    After `parse`, `args` holds the positional arguments. `dash` is the number of arguments before
    `--`, or None if there was no `--`.
    """

    def __init__(self, flags: Sequence[Flag]) -> None:
        self.flags = {flag.name: flag for flag in flags}
        self.shorts = {flag.short: flag for flag in flags if flag.short}
        self.values: dict[str, Value] = {}
        self.given: set[str] = set()
        """Names of the flags that were set, on the command line or from the environment."""
        self.mistakes: list[tuple[Flag, str]] = []
        """The protective flags whose values are blank or contradictory, and what to do."""
        self.args: list[str] = []
        self.dash: int | None = None

    # -- values ------------------------------------------------------------------------------------

    def set(self, flag: Flag, text: str, source: str = "") -> None:
        """Parse `text` and store it as the value of `flag`. Raises ValueError if it is invalid.

        `source` is the name of the variable, if the value is not from the command line.
        """
        value, source = _READERS[flag.kind](text), source or f"--{flag.name}"
        if isinstance(value, list) and flag.name in self.given:
            value = [*self.strings(flag.name), *value]
        elif self.values.get(flag.name, value) != value:
            self.note_mistake(flag, replaced_text(source))
        if is_blank(text):
            self.note_mistake(flag, blank_text(source))
        elif swallowed := self.flags.get(flag_name_in(text)):
            for each in (flag, swallowed):
                self.note_mistake(each, swallowed_text(flag.name, swallowed.name))
        self.values[flag.name] = value
        self.given.add(flag.name)

    def note_mistake(self, flag: Flag, text: str) -> None:
        """Record a mistake, if the flag is protective."""
        if flag.guard is not None and (flag, text) not in self.mistakes:
            self.mistakes.append((flag, text))

    def unset(self, name: str) -> None:
        """Reset a flag to its default, as if it had not been given."""
        self.values.pop(name, None)
        self.given.discard(name)

    def get(self, name: str) -> Value:
        """Return the flag's value, or its default if it was not set."""
        value = self.values.get(name)
        return self.flags[name].default if value is None else value

    def string(self, name: str) -> str:
        value = self.get(name)
        assert isinstance(value, str)
        return value

    def boolean(self, name: str) -> bool:
        value = self.get(name)
        assert isinstance(value, bool)
        return value

    def integer(self, name: str) -> int:
        """Return the value of an integer flag, or of a duration flag in nanoseconds."""
        value = self.get(name)
        assert isinstance(value, int)
        return value

    def seconds(self, name: str) -> float:
        """Return the value of a duration flag in seconds."""
        return seconds_of(self.integer(name))

    def strings(self, name: str) -> list[str]:
        value = self.get(name)
        assert isinstance(value, list)
        return list(value)

    # -- the command line --------------------------------------------------------------------------

    def parse(self, words: Sequence[str]) -> None:
        """Parse a command line. Raises FlagError."""
        pos = 0
        while pos < len(words):
            word = words[pos]
            pos += 1
            if word == "--":
                self.dash = len(self.args)
                self.args += words[pos:]
                return
            if len(word) < 2 or word[0] != "-":
                self.args.append(word)
            elif word[1] == "-":
                pos = self._long(word, words, pos)
            else:
                pos = self._shorts(word, words, pos)

    def _long(self, word: str, words: Sequence[str], pos: int) -> int:
        name, equals, text = word[2:].partition("=")
        if not name or name[0] == "-":
            raise FlagError(f"bad flag syntax: {_redacted(word)}")
        flag = self.flags.get(name)
        if flag is None:
            raise FlagError(f"unknown flag: --{_redacted(name)}")
        if not equals:
            if flag.kind == BOOL:
                text = "true"
                if pos < len(words) and (given := words[pos].lower()) in _TRUTH_WORDS:
                    advice = f"write {word}=true or {word}=false"
                    self.note_mistake(flag, f"{word} {given} means {word}=true; {advice}")
            elif pos < len(words):
                text = words[pos]
                pos += 1
            else:
                raise FlagError(f"flag needs an argument: {word}")
        self._assign(flag, text)
        return pos

    def _shorts(self, word: str, words: Sequence[str], pos: int) -> int:
        letters = word[1:]
        while letters:
            flag = self.shorts.get(letters[0])
            if flag is None:
                shown = letters[0] if letters[0] != "'" else "\\'"
                raise FlagError(f"unknown shorthand flag: '{shown}' in -{shown_word(letters)}")
            rest = letters[1:]
            if rest[:1] == "=" and len(rest) > 1:
                text, letters = rest[1:], ""
            elif flag.kind == BOOL:
                text, letters = "true", rest
            elif rest:
                text, letters = rest, ""
            elif pos < len(words):
                text, letters = words[pos], ""
                pos += 1
            else:
                raise FlagError(f"flag needs an argument: '{letters[0]}' in -{letters}")
            self._assign(flag, text)
        return pos

    def _assign(self, flag: Flag, text: str) -> None:
        try:
            self.set(flag, text)
        except (NumberFault, DurationFault, ValueError) as error:
            message = f"invalid argument {quote(text)} for {quote(flag.spelled())} flag: {error}"
            # The reason repeats the text.
            raise FlagError(message.replace(quote(text), quote(_redacted(text)))) from None


def shown_word(word: str) -> str:
    """Return an unknown word of the command line without the password that it may contain."""
    return redact_credentials(word)


def _redacted(word: str) -> str:
    return redact_argument(word)
