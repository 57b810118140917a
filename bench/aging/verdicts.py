"""What a scenario is given, and what it reports."""

from typing import NamedTuple


class Settings(NamedTuple):
    """The options of a run. `python` is the interpreter whose petcd runs."""

    python: str
    days: int
    seed: int
    is_quick: bool


class Verdict(NamedTuple):
    """One line of the report. `is_met` is None for a figure without a target."""

    name: str
    text: str
    is_met: bool | None = None


def megabytes(count: float) -> str:
    return f"{count / 1e6:.1f} MB"
