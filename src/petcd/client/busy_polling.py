"""Staying awake for the answer of a member on the same machine.

A thread that waits in `recv` lets its processor halt, and on a virtual machine waking it takes
longer than a member needs for a call. So the client looks at its socket for up to `LOOK_S` first.
That spends processor time, and is done only while it pays:

* the member is on this machine, and the program has no other thread that would want the GIL;
* nearly all answers come in that time. Those that do not (a slow disk, no free processor for the
  member) use up `CREDIT`; then the client sleeps as usual, for twice as many calls each time;
* the connection has made `REST_MIN` calls: a command that makes a few never looks.

`PETCD_CLIENT_POLL=0` in the environment turns it off. The member's half is `server.busy_polling`.
"""

from __future__ import annotations

import _thread
import os
from collections.abc import Callable

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    import socket
    from typing import Final

POLL_S: Final = 0.0003
CREDIT: Final = 24
"""Each answer in time earns one, up to so many."""
MISS: Final = 8
"""What an answer costs that was looked for in vain."""
SKIP_MIN: Final = 16
SKIP_MAX: Final = 1024


class QuickAnswers:
    """Those of one connection. `look(0)` tells without waiting whether bytes are there."""

    def __init__(self, poll: Callable[[int], object], clock: Callable[[], float]) -> None:
        self._poll = poll
        self._clock = clock
        self._credit = 0
        self._skip = self._skip_left = SKIP_MIN

    def wait(self) -> None:
        """A request has left: return when its answer is there, or is to be slept for."""
        if self._skip_left:
            self._skip_left -= 1
            return
        if _thread._count():
            return
        until = self._clock() + POLL_S
        while not self._poll(0):
            if self._clock() >= until:
                self._missed()
                return
        if self._credit < CREDIT:
            self._credit += 1
        else:
            self._skip = SKIP_MIN

    def _missed(self) -> None:
        self._credit -= MISS
        if self._credit < 0:
            self._credit = 0
            self._skip = self._skip_left = min(2 * self._skip, SKIP_MAX)


def may_look(sock: socket.socket) -> bool:
    """Whether the other end is on this machine, and nobody has forbidden it."""
    if os.environ.get("PETCD_CLIENT_POLL") == "0":
        return False
    try:
        peer = sock.getpeername()
    except OSError:
        return False
    if not isinstance(peer, tuple):  # a socket file
        return True
    host: str = peer[0]
    return host.startswith("127.") or host == sock.getsockname()[0]
