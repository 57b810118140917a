"""Runs a program with delayed syncs: `python slow_syncs.py FILE PROGRAM [ARGUMENT ...]`.

Each fsync and fdatasync first waits for the number of seconds in FILE, if FILE exists. Concurrent
syncs wait concurrently. The program keeps this process's ID.

A seccomp filter reports the two system calls to a child process, which lets them continue after
the delay; see seccomp_unotify(2). Unlike LD_PRELOAD, this works for Go programs, and unlike ptrace
it stops the program for nothing else. It needs Linux 5.5 on x86-64 or ARM64, and no privileges.
"""

import contextlib
import ctypes
import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

# The numbers of seccomp, fsync and fdatasync.
SYSTEM_CALLS = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}
PIDFD_OPEN = 434  # on all architectures
PR_SET_NO_NEW_PRIVS = 38
SET_MODE_FILTER, FLAG_SPEC_ALLOW, FLAG_NEW_LISTENER = 1, 4, 8
BPF_LOAD, BPF_JUMP_IF_EQUAL, BPF_RETURN = 0x20, 0x15, 0x06
RET_ALLOW, RET_USER_NOTIF = 0x7FFF0000, 0x7FC00000
NOTIF_RECV, NOTIF_SEND, NOTIF_BYTES, NOTIF_FLAG_CONTINUE = 0xC0502100, 0xC0182101, 80, 1


def install_filter() -> int:
    """Return a descriptor that reports this process's syncs. Exits if the kernel cannot."""
    seccomp, fsync, fdatasync = SYSTEM_CALLS[os.uname().machine]
    instructions = [
        (BPF_LOAD, 0, 0, 0),  # the number of the system call
        (BPF_JUMP_IF_EQUAL, 2, 0, fsync),
        (BPF_JUMP_IF_EQUAL, 1, 0, fdatasync),
        (BPF_RETURN, 0, 0, RET_ALLOW),
        (BPF_RETURN, 0, 0, RET_USER_NOTIF),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *i) for i in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    flags = FLAG_NEW_LISTENER | FLAG_SPEC_ALLOW  # older kernels slow a filtered process otherwise
    listener: int = libc.syscall(seccomp, SET_MODE_FILTER, flags, program)
    if listener < 0:
        sys.exit(f"cannot delay syncs: seccomp failed: {os.strerror(ctypes.get_errno())}")
    return listener


def open_pidfd(pid: int) -> int:
    """Return a descriptor for a process. Python builds for old kernels lack `os.pidfd_open`."""
    pidfd: int = ctypes.CDLL(None, use_errno=True).syscall(PIDFD_OPEN, pid, 0)
    if pidfd < 0:
        sys.exit(f"pidfd_open failed: {os.strerror(ctypes.get_errno())}")
    return pidfd


def read_delay_s(path: str) -> float:
    with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
        return float(file.read() or 0)
    return 0.0


def delay_syncs(path: str, *, listener: int, pidfd: int) -> None:
    """Let each reported sync continue after its delay, until the process `pidfd` exits."""
    waiting: deque[tuple[float, bytes]] = deque()  # deadline and ID; one per blocked thread
    while True:
        timeout_s = max(0.0, waiting[0][0] - time.monotonic()) if waiting else None
        readable, _, _ = select.select([listener, pidfd], [], [], timeout_s)
        if pidfd in readable:
            return
        with contextlib.suppress(FileNotFoundError):  # a signal has interrupted the sync
            if readable:
                notification = fcntl.ioctl(listener, NOTIF_RECV, bytes(NOTIF_BYTES))
                waiting.append((time.monotonic() + read_delay_s(path), notification[:8]))
            else:
                _, call_id = waiting.popleft()
                response = struct.pack("8sqiI", call_id, 0, 0, NOTIF_FLAG_CONTINUE)
                fcntl.ioctl(listener, NOTIF_SEND, response)


def main(path: str, *command: str) -> None:
    listener, pidfd = install_filter(), open_pidfd(os.getpid())
    if os.fork():
        os.execvp(command[0], command)
    delay_syncs(path, listener=listener, pidfd=pidfd)


if __name__ == "__main__":
    main(*sys.argv[1:])
