"""Parses the command line of `etcd` by the rules of Go's flag package."""

from collections.abc import Sequence

from petcd.base.go_text.quoting import quote
from petcd.server.config.flag import Flag, Kind
from petcd.server.config.flag_table import IGNORED
from petcd.server.config.flag_texts import ConfigError, Settings, find_flag


def parse_arguments(arguments: Sequence[str]) -> tuple[Settings, list[str]]:
    """Parse a command line, and return the settings and the warnings to log.

    A flag has one or two dashes, and its value follows as `-f v` or `-f=v`. A boolean flag accepts
    only `-f` and `-f=v`. Raises ConfigError.
    """
    settings, notes = Settings(), []
    words = list(arguments)
    while words:
        word = words.pop(0)
        if word == "--" or not word.startswith("-") or word == "-":
            extra = words[0] if word == "--" and words else word
            if extra == "--":
                break
            raise ConfigError(f"'{extra}' is not a valid flag")
        name, equals, text = word.lstrip("-").partition("=")
        flag = find_flag(name)
        if flag is None:
            if name not in IGNORED:
                raise ConfigError(f"flag provided but not defined: -{name}", 2)
            notes.append(f"--{name} is no longer used and was ignored")
            if not equals and words and not words[0].startswith("-"):
                words.pop(0)
            continue
        if not equals:
            text = _following_text(flag, name, words)
        _set(settings, flag, name, text)
    return settings, notes


def _following_text(flag: Flag, name: str, words: list[str]) -> str:
    if flag.kind is Kind.BOOL:
        return "true"
    if not words:
        raise ConfigError(f"flag needs an argument: -{name}", 2)
    return words.pop(0)


def _set(settings: Settings, flag: Flag, name: str, text: str) -> None:
    try:
        settings.set(flag, text)
    except ValueError as error:
        kind = "boolean value" if flag.kind is Kind.BOOL else "value"
        where = f"for -{name}" if flag.kind is Kind.BOOL else f"for flag -{name}"
        raise ConfigError(f"invalid {kind} {quote(text)} {where}: {error}", 2) from None
