"""What can be wrong with a member's data, as a word that reveals neither paths nor names."""

from enum import StrEnum

from petcd.base import reasons

# A member's records of its faults, relative to its data directory.
CRASHES_FILE = "member/crashes"
REPAIRS_FILE = "member/repairs"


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


_PHRASES = {  # etcd and the operating system define the literals.
    Fault.DISPLACED: (reasons.DISPLACED,),
    Fault.DISK_FULL: ("No space left on device", "Disk quota exceeded"),
    Fault.OTHER_HISTORY: (reasons.ANOTHER_HISTORY,),
    Fault.CORRUPT: (reasons.IS_CORRUPT, reasons.CORRUPT_DATABASE, reasons.UNREADABLE_DATABASE),
    Fault.OUTDATED: (reasons.OUTDATED_COPY, reasons.ENTRIES_LOST),
    Fault.MISSING: ("has already been bootstrapped", reasons.WAL_MISSING, reasons.NO_WAL),
    Fault.DISK_FAILED: (reasons.STORAGE_FAILED,),
}


def fault_in(message: str) -> str:
    """Return the `Fault` that an error or a reason for waiting describes, or ""."""
    found = (fault for fault, phrases in _PHRASES.items() if any(p in message for p in phrases))
    return str(next(found, ""))
