"""`HOST:PID`, the value with which a process identifies itself in a lock's or singleton's key.

Go's locks and earlier petcd releases store an empty value there, and never read the value.
"""

import os
from _socket import gethostname  # `socket` is slow to import.

PID_DIGITS_MAX = 10


def own_identity() -> bytes:
    """Return the identity of this process. It changes in a forked child."""
    return os.fsencode(f"{gethostname()}:{os.getpid()}")


def parse_identity(value: bytes) -> tuple[str, int] | tuple[None, None]:
    """Return the host and the process ID, or None twice if `value` is not an identity."""
    host, _, pid = value.rpartition(b":")
    if host and pid.isdigit() and len(pid) <= PID_DIGITS_MAX:
        return host.decode(errors="replace"), int(pid)
    return None, None
