"""What can be wrong with a member's data, as a word that reveals neither paths nor names.

Faults are recognized by their messages, because a waiting petcd 0.3.0 reports only the message.
"""

from enum import StrEnum


class Fault(StrEnum):
    """Why a member waits, has exited, or has repaired itself."""

    MISSING = "missing"
    CORRUPT = "corrupt"
    OUTDATED = "outdated"
    OTHER_HISTORY = "other_history"
    DISPLACED = "displaced"
    DISK_FULL = "disk_full"
    DISK_FAILED = "disk_failed"
    OTHER = "other"


_PHRASES = {
    Fault.DISPLACED: ("is no longer at its path",),
    Fault.DISK_FULL: ("No space left on device", "Disk quota exceeded"),
    Fault.OTHER_HISTORY: ("another history",),
    Fault.CORRUPT: ("is corrupt", "the corrupt database", "cannot read the database"),
    Fault.OUTDATED: ("is an outdated copy", "Was the raft log corrupted, truncated, or lost?"),
    Fault.MISSING: ("has already been bootstrapped", "WAL is missing or incomplete"),
    Fault.DISK_FAILED: ("storage failed",),
}


def fault_in(message: str) -> str:
    """Return the `Fault` that an error or a reason for waiting describes, or ""."""
    found = (fault for fault, phrases in _PHRASES.items() if any(p in message for p in phrases))
    return str(next(found, ""))
