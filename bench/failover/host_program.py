"""An application that embeds a production member: `python host_program.py PROCESS FLAGS...`.

`PROCESS` is `true` or `false`, and `FLAGS` are pairs of an etcd flag and its value. On SIGUSR1, the
application holds the GIL for `HOLD_S` seconds, and then prints `RELEASED`.
"""

import ctypes
import signal
import sys
from typing import Any

import petcd

HOLD_S = 5
RELEASED = "released the interpreter"


def hold_interpreter(*_: object) -> None:
    """Sleep in C. Unlike `time.sleep`, a call through `PyDLL` does not release the GIL."""
    remaining_s = HOLD_S
    while remaining_s:
        remaining_s = ctypes.PyDLL(None).sleep(remaining_s)
    print(RELEASED, flush=True)


def main() -> None:
    process, *flags = sys.argv[1:]
    names = (flag.lstrip("-").replace("-", "_") for flag in flags[::2])
    settings: dict[str, Any] = dict(zip(names, flags[1::2], strict=True))
    signal.signal(signal.SIGUSR1, hold_interpreter)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with petcd.Server(process=process == "true", **settings) as server:
        while not server.wait(0.05):  # Signal handlers run only while this thread is awake.
            pass


if __name__ == "__main__":
    main()
