"""Converts the advice for hosts that `petcd install` has set up. No I/O.

The settings of such hosts are changed on the admin machine, and `petcd apply` restarts the members
in a safe order. The wrong value may be an edit on a host, which a plain `petcd apply` would keep. A
correction on the host becomes the fallback.
"""

from collections.abc import Sequence

from petcd.doctor.steps import (
    DISCARD_EDITS,
    Command,
    Fallback,
    Kind,
    Step,
)

_CORRECTED_ON_HOST = "you have corrected the settings on the host itself"
_APPLY_SETTINGS = Command(
    f"{DISCARD_EDITS.text}; first correct a wrong value, or keep a host's own value, with "
    "petcd init --set",
    Kind.APPLY,
)


def for_installed_hosts(commands: list[Step], fallback: Fallback) -> tuple[list[Step], Fallback]:
    """Return the advice without the steps that edit a setting on a host and restart its member."""
    if _edits(fallback.steps) and (restarts := _restarts(fallback.steps)):
        fallback = Fallback(f"{fallback.condition}, and {_CORRECTED_ON_HOST}", restarts)
    edits, restarts = _edits(commands), _restarts(commands)
    if not edits:
        return commands, fallback
    others = [step for step in commands if step not in edits + restarts]
    if restarts:
        fallback = Fallback(f"If {_CORRECTED_ON_HOST}", restarts)
        others = [step for step in others if step.command.kind is not Kind.KEEP_RUNNING]
    elif any(step.command.kind is Kind.KEEP_RUNNING for step in others):
        return others, fallback
    return [*others, Step(_APPLY_SETTINGS)], fallback


def _edits(steps: Sequence[Step]) -> list[Step]:
    return [step for step in steps if step.command.kind is Kind.EDIT]


def _restarts(steps: Sequence[Step]) -> list[Step]:
    return [step for step in steps if step.command.kind is Kind.RESTART]
