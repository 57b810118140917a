"""Reserves ports for servers that start later or are temporarily stopped.

The ports are below the ephemeral range, which starts at 32768 on Linux. A process reserves a port
by locking that port's byte in a shared file. The lock is released when the process exits.
"""

import fcntl
import os
import random
import socket
import tempfile
from functools import cache

PORTS = (10_000, 32_767)

_claimed: set[int] = set()  # a process's own locks do not refuse it


def free_port(*, row: int = 1) -> int:
    """A port that is this process's until it ends; with `row`, the first of so many."""
    while True:
        first = random.SystemRandom().randrange(*PORTS)
        if all(_claim(port) for port in range(first, first + row)):
            return first


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]


def _claim(port: int) -> bool:
    if port in _claimed:
        return False
    claims = _claims()
    try:
        fcntl.lockf(claims, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", port))
    except OSError:
        return False
    _claimed.add(port)
    return True


@cache
def _claims() -> int:
    """The file, open for good: closing it would end all claims."""
    path = os.path.join(tempfile.gettempdir(), f"petcd-ports-{os.getuid()}")
    return os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
