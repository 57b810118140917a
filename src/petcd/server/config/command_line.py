"""Parses the command line of `etcd` by the rules of Go's flag package."""

from collections.abc import Sequence

from petcd.base.go_text.flags import FlagFault, invalid_value, take_flags
from petcd.base.go_text.redaction import MASK, redact_argument
from petcd.base.guards import flag_name_in, swallowed_text
from petcd.base.near_names import nearest
from petcd.server.config.flag import Flag, Kind
from petcd.server.config.flag_table import FLAGS, IGNORED
from petcd.server.config.flag_texts import ConfigError, HarmlessNote, Settings, find_flag
from petcd.server.config.removed_settings import replacement_of

_QUOTING_ADVICE = "; this word follows a password, so check that the password is quoted"


def parse_arguments(arguments: Sequence[str]) -> tuple[Settings, list[str]]:
    """Return the settings of a command line, and the warnings to log. Raises ConfigError."""
    settings, words = Settings(), list(arguments)
    notes: list[str] = []

    def is_boolean(name: str) -> bool | None:
        if (flag := find_flag(name)) is not None:
            return flag.kind is Kind.BOOL
        return (not words or words[0].startswith("-")) if name in IGNORED else None

    flag = None
    try:
        for name, text in take_flags(words, is_boolean):
            if (flag := find_flag(name)) is None:
                notes.append(HarmlessNote(f"--{name} is no longer used and was ignored"))
            else:
                settings.read(flag, text, f"--{name}")
                if swallowed := find_flag(flag_name_in(text)):
                    for each in (flag, swallowed):
                        settings.note_mistake(each, swallowed_text(name, swallowed.name))
                    flag = swallowed  # whose value may be the next word
    except FlagFault as error:
        raise ConfigError(_fault_text(error, flag), 2) from None
    except ValueError as error:
        raise ConfigError(
            invalid_value(name, redact_argument(text), str(error), bool(is_boolean(name))), 2
        ) from None
    if words and _is_secret(flag):
        raise ConfigError(f"'{MASK}' is not a valid flag{_QUOTING_ADVICE}")
    if words:
        raise ConfigError(f"'{redact_argument(words[0])}' is not a valid flag")
    return settings, notes


def _is_secret(flag: Flag | None) -> bool:
    return flag is not None and (flag.is_secret or flag.name == "auth-token")


def _fault_text(error: FlagFault, previous: Flag | None) -> str:
    """Return the message of `error`. The word after a password may be the rest of the password."""
    reason, _, word = str(error).partition(": ")
    if _is_secret(previous) and not (word.startswith("-") and nearest(word, FLAGS)):
        return f"{reason}: {MASK}{_QUOTING_ADVICE}"
    advice = f"; use --{flag.name}" if (flag := replacement_of(word)) else ""
    return f"{reason}: {redact_argument(word)}{advice}"
