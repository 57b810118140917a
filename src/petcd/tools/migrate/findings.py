"""The results of the migration checks."""

from dataclasses import dataclass
from enum import Enum


class Level(Enum):
    """The result of a check. The value is the label in the report."""

    OK = "ok"
    WARNING = "warning"
    UNCHECKED = "not checked"
    BLOCKER = "BLOCKER"


@dataclass(frozen=True, slots=True)
class Finding:
    """One line of the report. Unless `level` is OK, `text` says what to do."""

    level: Level
    topic: str
    text: str
