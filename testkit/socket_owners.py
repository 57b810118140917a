"""Finds the process that owns a TCP socket, through Linux's /proc."""

import contextlib
from collections.abc import Iterable
from pathlib import Path


def owner_of_port(port: int, pids: Iterable[int]) -> int | None:
    """Returns the process among `pids` that has an IPv4 TCP socket with this local port."""
    rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:])
    sockets = {f"socket:[{row[9]}]" for row in rows if row[1].endswith(f":{port:04X}")}
    for pid in pids:
        for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
            with contextlib.suppress(OSError):  # the descriptor was closed in the meantime
                if str(descriptor.readlink()) in sockets:
                    return pid
    return None
