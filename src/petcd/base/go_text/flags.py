"""The command-line syntax of Go's flag package, which `etcd` and the v2 `etcdctl` use."""

from collections.abc import Callable, Iterator

from petcd.base.go_text.quoting import quote


class FlagFault(Exception):
    """A flag is invalid. The message matches Go's."""


def take_flags(
    words: list[str], is_boolean: Callable[[str], bool | None]
) -> Iterator[tuple[str, str]]:
    """Remove flags from `words` up to an argument or `--`, and yield their names and values.

    A flag has one or two dashes, and its value follows as `-f v` or `-f=v`. A boolean flag accepts
    only `-f` and `-f=v`. `is_boolean` returns None for an unknown name. Raises FlagFault.
    """
    while words and words[0].startswith("-") and words[0] != "-":
        if (word := words.pop(0)) == "--":
            return
        name, equals, text = word[1:].removeprefix("-").partition("=")
        if not name or name[0] == "-":
            raise FlagFault(f"bad flag syntax: {word}")
        if (boolean := is_boolean(name)) is None:
            raise FlagFault(f"flag provided but not defined: -{name}")
        if not (equals or boolean or words):
            raise FlagFault(f"flag needs an argument: -{name}")
        yield name, text if equals else "true" if boolean else words.pop(0)


def invalid_value(name: str, text: str, reason: str, is_boolean: bool) -> str:
    """Return the error message for a flag value that cannot be parsed."""
    if is_boolean:
        return f"invalid boolean value {quote(text)} for -{name}: {reason}"
    return f"invalid value {quote(text)} for flag -{name}: {reason}"
