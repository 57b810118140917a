"""Linux namespaces, which give each test cluster its own network and file systems without root."""

import ctypes
import os
import signal
import subprocess
import sys
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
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
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    ip("link set lo up")


def ip(*commands: str, pass_fds: tuple[int, ...] = ()) -> None:
    subprocess.run(
        ["ip", "-batch", "-"], input="\n".join(commands).encode(), check=True, pass_fds=pass_fds
    )


def _own_network() -> int:
    return os.open("/proc/self/ns/net", os.O_RDONLY)


class Network:
    """The network of one host. The creating process's network routes between the hosts."""

    def __init__(self, number: int) -> None:
        self.address, router = f"10.0.{number}.2", f"10.0.{number}.1"
        self._outside = _own_network()
        _call("unshare", _NEW_NETWORK)
        self._inside = _own_network()
        outside = f"/proc/self/fd/{self._outside}"
        ip(
            f"link add name eth0 type veth peer name host{number} netns {outside}",
            *(f"address add {self.address}/24 dev eth0", "link set eth0 up", "link set lo up"),
            f"route add default via {router}",
            pass_fds=(self._outside,),
        )
        _call("setns", self._outside, _NEW_NETWORK)
        ip(f"address add {router}/24 dev host{number}", f"link set host{number} up")

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Start the block's processes on this host."""
        _call("setns", self._inside, _NEW_NETWORK)
        try:
            yield
        finally:
            _call("setns", self._outside, _NEW_NETWORK)


def mount_memory(path: Path, megabytes: int) -> None:
    path.mkdir(parents=True, exist_ok=True)
    _call("mount", b"tmpfs", bytes(path), b"tmpfs", 0, b"size=%dm" % megabytes)


def bind(source: Path, target: Path) -> None:
    _call("mount", bytes(source), bytes(target), None, _MS_BIND, None)


def unmount(path: Path) -> None:
    _call("umount2", bytes(path), _MNT_DETACH)


def die_with_parent() -> None:
    _call("prctl", _PR_SET_PDEATHSIG, signal.SIGKILL)


class Volume:
    """A small file system at `path`. Its contents are in `device`, even while it is unmounted."""

    def __init__(self, path: Path) -> None:
        self.path, self.device = path, path.with_suffix(".device")
        mount_memory(self.device, 200)
        path.mkdir()
        self.mount()

    def mount(self) -> None:
        if not self.path.is_mount():
            bind(self.device, self.path)

    def unmount(self) -> None:
        unmount(self.path)


def fork(main: Callable[[], int]) -> int:
    """Run `main` in a child that dies with this process. Unlike a new interpreter, a fork need not
    import petcd again, which would be most of an incident's CPU time."""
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
