"""Finds the user of this machine who opened a loopback connection. Only Linux can tell.

Source: sock_diag(7), and the structures in linux/inet_diag.h.
"""

import os
import socket
import struct
import sys
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final

Address = tuple[str, int]

_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY: Final = 20
_NLM_F_REQUEST: Final = 1
_ALL: Final = 0xFFFFFFFF  # every state, and no socket cookie
_HEADER: Final = struct.Struct("=IHH8x")  # length, type, flags
_RESPONSE: Final = struct.Struct("=6x2s56xII")  # remote port, user, inode


def own_users() -> set[int]:
    """Return root, this process's user, and the user who became that user with sudo or su."""
    users = {0, os.geteuid()}
    with suppress(KeyError, ValueError):
        users.add(int(os.environ["SUDO_UID"]))
    with suppress(OSError, ValueError):
        users.add(int(Path("/proc/self/loginuid").read_bytes()))
    return users


def socket_owner(local: Address, remote: Address) -> int | None:
    """Return the user of the open TCP socket with these addresses, or None if it is unknown.

    The remote port of a listening socket is 0.
    """
    if sys.platform != "linux":
        return None
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
            kernel.send(_request(local, remote))
            response = kernel.recv(4096, socket.MSG_DONTWAIT)
    except OSError, ValueError:
        return None
    if _HEADER.unpack_from(response)[1] != _SOCK_DIAG_BY_FAMILY:
        return None
    port, user, inode = _RESPONSE.unpack_from(response, _HEADER.size)
    # A closed socket has no inode, and appears to be root's. Without a matching connection, the
    # kernel reports a socket that listens on the local port.
    return int(user) if inode and int.from_bytes(port) == remote[1] else None


def _request(local: Address, remote: Address) -> bytes:
    source, destination = ip_address(local[0]), ip_address(remote[0])
    family = socket.AF_INET if source.version == 4 else socket.AF_INET6
    body = (
        struct.pack("=BB2xI", family, socket.IPPROTO_TCP, _ALL)
        + struct.pack("!HH16s16s", local[1], remote[1], source.packed, destination.packed)
        + struct.pack("=4xII", _ALL, _ALL)
    )
    return _HEADER.pack(_HEADER.size + len(body), _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST) + body
