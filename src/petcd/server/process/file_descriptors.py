"""The limit on client connections, derived from the process's file descriptor limit.

Clients get the descriptors that the system allows, minus a reserve for the member's own files, peer
connections and database copies. Without the reserve, clients could use up all descriptors. The
member could then neither accept peer connections nor open a new WAL segment. Failing to open a WAL
segment is fatal. etcd reserves the same number of descriptors.
"""

import ctypes
import resource
import sys

from petcd.server.config.flag_texts import ConfigError

RESERVED = 150
_UNLIMITED = 1 << 20


def connections_max() -> int:
    """Raise the descriptor limit as far as possible and return the maximum number of clients.

    Raises ConfigError if the limit leaves no descriptors for clients.
    """
    _raise_soft_limit()
    return for_clients(resource.getrlimit(resource.RLIMIT_NOFILE)[0])


def _raise_soft_limit() -> None:
    """Raise the soft limit to the hard limit, or to the highest value that the kernel accepts.

    macOS reports an unlimited hard limit, but allows only kern.maxfilesperproc descriptors. Some
    releases reject a higher soft limit, and others accept it without effect.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    ceiling = _UNLIMITED if hard == resource.RLIM_INFINITY else hard
    ceiling = min(ceiling, _kernel_ceiling() or ceiling)
    if soft == resource.RLIM_INFINITY or soft >= ceiling or _try_limit(ceiling, hard):
        return
    accepted, rejected = soft, ceiling
    while rejected - accepted > 1:
        middle = (accepted + rejected) // 2
        accepted, rejected = (middle, rejected) if _try_limit(middle, hard) else (accepted, middle)


def _try_limit(soft: int, hard: int) -> bool:
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    except OSError, ValueError:
        return False
    return True


def _kernel_ceiling() -> int:
    """Return kern.maxfilesperproc on macOS; 0 on other systems or if it cannot be read."""
    value = ctypes.c_int(0)
    if sys.platform == "darwin":
        size = ctypes.c_size_t(ctypes.sizeof(value))
        name, no_new_value = b"kern.maxfilesperproc", (None, ctypes.c_size_t(0))
        ctypes.CDLL(None).sysctlbyname(name, ctypes.byref(value), ctypes.byref(size), *no_new_value)
    return value.value


def for_clients(limit: int) -> int:
    """Return how many of `limit` descriptors clients may use. Raises ConfigError if none."""
    if limit == resource.RLIM_INFINITY:
        return _UNLIMITED
    if limit <= RESERVED:
        raise ConfigError(
            f"file descriptor limit[{limit}] of etcd process is too low, and should be set higher "
            f"than {RESERVED} to ensure internal usage"
        )
    return limit - RESERVED
