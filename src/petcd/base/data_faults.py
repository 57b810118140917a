"""Why a member waits or has exited, as a word that reveals neither paths nor names.

An error names its fault in the attribute `fault`. Code decides by the fault, never by the message.
"""

import errno
from collections.abc import Iterator
from enum import StrEnum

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
    # Special cases, each of which has a more general `kind`.
    SEPARATE_DATA = "separate_data"  # The data was bootstrapped or restored separately.
    NEEDS_NEW_ID = "needs_new_id"  # The member was removed, or its WAL does not match its database.
    NO_DONOR = "no_donor"  # No peer responds to a member that must repair its database.
    NO_PEER = "no_peer"  # No quorum or no peer port responds to a joining member.
    AWAITS_VOLUME = "awaits_volume"  # A joining member waits before it replaces its own ID.

    @property
    def kind(self) -> Fault:
        """The general fault, which selects doctor's finding. Every release knows these values."""
        return _KINDS.get(self, self)


_KINDS = {
    Fault.SEPARATE_DATA: Fault.OTHER_HISTORY,
    Fault.NEEDS_NEW_ID: Fault.OTHER,
    Fault.NO_DONOR: Fault.CORRUPT,
    Fault.NO_PEER: Fault.OTHER,
    Fault.AWAITS_VOLUME: Fault.OTHER,
}


def fault_of(error: BaseException) -> Fault:
    """Return an error's fault. A full disk explains any failed write, whichever error wraps it."""
    fault: Fault = getattr(error, "fault", Fault.OTHER)
    is_full = any(each.errno in (errno.ENOSPC, errno.EDQUOT) for each in os_errors_of(error))
    return Fault.DISK_FULL if is_full and fault is not Fault.DISPLACED else fault


def os_errors_of(error: BaseException | None) -> Iterator[OSError]:
    """Yield the errors of the operating system among `error` and those that have led to it."""
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        if isinstance(error, OSError):
            yield error
        error = error.__cause__ or error.__context__
