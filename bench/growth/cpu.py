"""Reads a member's CPU time precisely, including the work that follows a response."""

import asyncio
import time
from pathlib import Path

from testkit.servers import Server

POLL_S = 0.002
IDLE_SHARE = 0.2
POLLS_MAX = 5_000  # A member with a continuous background task never becomes idle.


async def cpu_when_idle_s(server: Server) -> float:
    """Wait until the member is idle, and return the CPU time of all its threads."""
    assert server.process is not None
    pid = server.process.pid
    clock = ~pid << 3 | 2  # as clock_getcpuclockid(3) computes it; /proc counts in 10 ms
    now_s = time.clock_gettime(clock)
    for _ in range(POLLS_MAX):
        await asyncio.sleep(POLL_S)
        # On a busy machine, a member that has work may get no CPU time during a poll.
        is_runnable = ") R " in Path(f"/proc/{pid}/stat").read_text()
        before_s, now_s = now_s, time.clock_gettime(clock)
        if not is_runnable and now_s - before_s < IDLE_SHARE * POLL_S:
            break
    return now_s
