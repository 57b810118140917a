"""Parses flags like urfave/cli, the command-line library of etcd's v2 etcdctl.

A flag is written as `-name value` or `--name=value`, with one or two dashes. A short name is only
another name for its flag, so `-r -f` cannot be combined into `-rf`. `read` stops parsing flags at
the first positional argument or at `--`. To make `set /k v --ttl 60` work, `flags_first` moves a
command's own flags before its arguments.

Source: the documented behaviour of Go's flag package and of urfave/cli 1.22.
"""

from collections.abc import Sequence

from petcd.base.go_text.flags import FlagFault, invalid_value, take_flags
from petcd.base.go_text.numbers import NumberFault
from petcd.base.go_text.redaction import redact_argument
from petcd.base.go_text.units import DurationFault
from petcd.cli.framework.flags import BOOL, FlagError, FlagSet


def read(flags: FlagSet, words: Sequence[str]) -> None:
    """Store flag values in `flags` and the remaining words in `flags.args`. Raises FlagError."""
    names = {**flags.flags, **flags.shorts}
    used: dict[str, str] = {}
    booleans = {name: flag.kind == BOOL for name, flag in names.items()}
    rest = list(words)
    try:
        for name, text in take_flags(rest, booleans.get):
            flag = names[name]
            flags.set(flag, text)
            if used.setdefault(flag.name, name) != name:
                raise FlagError(f"Cannot use two forms of the same flag: {flag.short} {flag.name}")
    except FlagFault as error:
        raise FlagError(": ".join(map(redact_argument, str(error).split(": ", 1)))) from None
    except (NumberFault, DurationFault) as error:
        raise FlagError(
            invalid_value(name, redact_argument(text), error.flag_reason, booleans[name])
        ) from None
    flags.args = rest


def flags_first(flags: FlagSet, words: Sequence[str]) -> list[str]:
    """Reorder a command's words so that the flags come before the arguments.

    The word after a flag moves with the flag, even if the flag takes no value. Words after `--`
    never move.
    """
    front: list[str] = []
    rest: list[str] = []
    value_may_follow = False
    for pos, word in enumerate(words):
        if word == "--":
            rest += words[pos:]
            break
        if value_may_follow and not word.startswith("-"):
            value_may_follow = False
            front.append(word)
        elif _is_flag(flags, word):
            front.append(word)
            value_may_follow = "=" not in word
        else:
            rest.append(word)
    return front + rest


def _is_flag(flags: FlagSet, word: str) -> bool:
    if not word.startswith("-"):
        return False
    name = word.removeprefix("-").removeprefix("-").partition("=")[0]
    return name in flags.flags or (name in flags.shorts and name != "")
