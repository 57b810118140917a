"""The rule for settings that protect something, which the server and the commands share.

Every flag is declared with `guard=`, which has no default. `None` means that the flag protects
nothing. For any other flag, a blank, contradictory or nearly right name or value is a mistake, and
the guard decides what follows:

    STRICT     an error, if the program would create something without the protection
    LENIENT    a warning, because etcd accepts the input for its own flag, or because the mistake
               cannot leave anything unprotected

The value of a `STRICT_SECRET` or `LENIENT_SECRET` flag appears in no message.

etcdctl imports this module at every start, so it imports neither `enum` nor `dataclasses`.
"""


class Guard:
    """How the mistakes in a protective setting are handled."""

    __slots__ = ("is_secret", "is_strict")

    def __init__(self, *, is_strict: bool, is_secret: bool) -> None:
        self.is_strict = is_strict
        self.is_secret = is_secret


STRICT = Guard(is_strict=True, is_secret=False)
STRICT_SECRET = Guard(is_strict=True, is_secret=True)
LENIENT = Guard(is_strict=False, is_secret=False)
LENIENT_SECRET = Guard(is_strict=False, is_secret=True)


def is_blank(text: str) -> bool:
    """Return whether a value has nothing but whitespace and list separators."""
    return not text.replace(",", "").replace("\ufeff", "").strip()


def flag_name_in(value: str) -> str:
    """Return `name` if `value` looks like `--name` or `--name=text`, and otherwise "".

    If a shell expands an unset variable after a flag, that flag takes the next flag as its value.
    """
    return value.lstrip("-").partition("=")[0] if value.startswith("-") else ""


def blank_text(source: str) -> str:
    """Describe a blank value. `source` names the flag, variable or key."""
    return f"{source} is set but empty; give it a value, or remove it"


def replaced_text(source: str) -> str:
    """Describe a value that replaces another. `source` names the flag, variable or key."""
    return f"{source} replaces a different value of the same setting; set it only once"


def swallowed_text(name: str, swallowed: str) -> str:
    """Describe the flag `name`, which took the flag `swallowed` as its value."""
    return f"--{name} took --{swallowed} as its value; give --{name} a value, or remove it"
