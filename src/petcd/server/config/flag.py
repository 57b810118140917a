"""The description of one flag of the `etcd` command. `flag_table` declares all the flags."""

from dataclasses import field, replace
from enum import Enum

from petcd.base.frozen import Frozen
from petcd.base.guards import Guard


class Kind(Enum):
    """The type of a flag's value."""

    TEXT = "string"
    BOOL = "bool"
    INT = "int"
    UINT = "uint"
    DURATION = "duration"
    PERIOD = "period"  # a duration that may also be in days and weeks
    URLS = "urls"
    LIST = "list"


class Support(Enum):
    """Whether petcd honors the flag, accepts and ignores it, or rejects a non-default value."""

    USED = "used"
    NO_EFFECT = "no effect"
    REFUSED = "refused"


class Flag(Frozen):
    """One flag. `default` is the default value as a user would type it."""

    name: str
    kind: Kind
    default: str
    help: str
    support: Support = Support.USED
    note: str = ""
    yaml: tuple[str, ...] = ()
    guard: Guard | None = field(kw_only=True)
    is_petcd_only: bool = False

    @property
    def help_note(self) -> str:
        """The note that follows the flag's help, or ""."""
        return "petcd only" if self.is_petcd_only else self.note

    @property
    def is_secret(self) -> bool:
        """Whether the flag's value must appear in no message."""
        return self.guard is not None and self.guard.is_secret

    @property
    def variable(self) -> str:
        """The name of the flag's environment variable."""
        return "ETCD_" + self.name.upper().replace("-", "_")

    @property
    def yaml_path(self) -> tuple[str, ...]:
        """The path of keys that leads to the flag's value in a configuration file."""
        return self.yaml or (self.name,)


def petcd_only(*flags: Flag) -> tuple[Flag, ...]:
    """Mark a section of flags that etcd does not have."""
    return tuple(replace(flag, is_petcd_only=True) for flag in flags)
