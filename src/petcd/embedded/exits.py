"""How one run of a production member ended, which decides whether the member is restarted."""

import errno
from enum import StrEnum
from typing import NamedTuple

from petcd.server.config.flag_texts import ConfigError
from petcd.server.observability.log import reason
from petcd.server.server import MemberRemoved
from petcd.server.start.opening import DataUnusable
from petcd.storage.errors import StorageError
from petcd.wire.codec import DecodeError

# How long a graceful shutdown may take before the member's process is killed. A leadership transfer
# to members that are stopping too takes up to the request timeout, which is 7 seconds by default.
STOP_S = 15.0
START_ERRORS = (
    *(ConfigError, StorageError, DataUnusable, DecodeError, MemberRemoved, OSError, MemoryError),
)
# Shortages that can pass without any change to the member's settings or data.
_TEMPORARY = frozenset(
    (
        *(errno.EADDRINUSE, errno.EADDRNOTAVAIL, errno.ENOSPC, errno.EDQUOT),
        *(errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EAGAIN),
    )
)


class Kind(StrEnum):
    """The ways in which a run ends."""

    TEMPORARY = "temporary"
    """The member crashed, was stopped or lacked a resource. A restart can succeed."""
    PERMANENT = "permanent"
    """The member's settings or data are unusable. A restart would fail again."""
    REMOVED = "removed"
    """The member was removed from its cluster."""


class Exit(NamedTuple):
    """The end of a run. `why` is the reason, as text for the user."""

    kind: Kind
    why: str


STOPPED = Exit(Kind.TEMPORARY, "the member was stopped")
REMOVED = Exit(Kind.REMOVED, str(MemberRemoved()))


def failed_start(error: BaseException) -> Exit:
    """Classify an error that prevented the member from starting."""
    if isinstance(error, MemberRemoved):
        return REMOVED
    cause: BaseException | None = error
    while cause is not None:
        is_shortage = isinstance(cause, OSError) and cause.errno in _TEMPORARY
        if is_shortage or isinstance(cause, MemoryError):
            return Exit(Kind.TEMPORARY, reason(error))
        cause = cause.__cause__ or cause.__context__
    return Exit(Kind.PERMANENT, reason(error))
