"""Linux namespaces, which give each test cluster its own network and file systems without root."""

import ctypes
import os
import signal
import subprocess
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

_NEW_MOUNTS, _NEW_USER, _NEW_NETWORK = 0x20000, 0x10000000, 0x40000000
_MS_BIND, _MNT_DETACH, _PR_SET_PDEATHSIG = 0x1000, 2, 1
_LIBC = ctypes.CDLL(None, use_errno=True)


def _call(name: str, *arguments: object) -> None:
    if getattr(_LIBC, name)(*arguments):
        raise OSError(ctypes.get_errno(), f"{name}: {os.strerror(ctypes.get_errno())}")


def isolate() -> None:
    """Move this process to a network without outside access, and make its mounts private."""
    files = {"setgroups": "deny", "uid_map": f"0 {os.getuid()} 1", "gid_map": f"0 {os.getgid()} 1"}
    _call("unshare", _NEW_USER | _NEW_MOUNTS | _NEW_NETWORK)
    for name, text in files.items():
        Path("/proc/self", name).write_text(text)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def mount_memory(path: Path, megabytes: int) -> None:
    path.mkdir(parents=True, exist_ok=True)
    _call("mount", b"tmpfs", bytes(path), b"tmpfs", 0, b"size=%dm" % megabytes)


def bind(source: Path, target: Path) -> None:
    _call("mount", bytes(source), bytes(target), None, _MS_BIND, None)


def unmount(path: Path) -> None:
    _call("umount2", bytes(path), _MNT_DETACH)


def die_with_parent() -> None:
    _call("prctl", _PR_SET_PDEATHSIG, signal.SIGKILL)


def fork(main: Callable[[], int]) -> int:
    """Run `main` in a child that dies with this process. Unlike a new interpreter, a fork need not
    import petcd again, which would be most of a trial's CPU time."""
    sys.stdout.flush()
    if pid := os.fork():
        return pid
    code = 1
    try:
        die_with_parent()
        code = main()
    except Exception:
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        os._exit(code)
