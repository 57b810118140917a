"""Parses the command line of `etcd` by the rules of Go's flag package."""

from collections.abc import Sequence

from petcd.base.go_text.flags import FlagFault, invalid_value, take_flags
from petcd.server.config.flag import Kind
from petcd.server.config.flag_table import IGNORED
from petcd.server.config.flag_texts import ConfigError, Settings, find_flag


def parse_arguments(arguments: Sequence[str]) -> tuple[Settings, list[str]]:
    """Return the settings of a command line, and the warnings to log. Raises ConfigError."""
    settings, notes, words = Settings(), [], list(arguments)

    def is_boolean(name: str) -> bool | None:
        if (flag := find_flag(name)) is not None:
            return flag.kind is Kind.BOOL
        return (not words or words[0].startswith("-")) if name in IGNORED else None

    try:
        for name, text in take_flags(words, is_boolean):
            if (flag := find_flag(name)) is None:
                notes.append(f"--{name} is no longer used and was ignored")
            else:
                settings.set(flag, text)
    except FlagFault as error:
        raise ConfigError(str(error), 2) from None
    except ValueError as error:
        raise ConfigError(
            invalid_value(name, text, str(error), bool(is_boolean(name))), 2
        ) from None
    if words:
        raise ConfigError(f"'{words[0]}' is not a valid flag")
    return settings, notes
