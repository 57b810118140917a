"""Binds the sockets for listen URLs.

    http://ADDRESS:PORT     TCP
    unix:///PATH            a Unix socket; unix://PATH is relative to the working directory
    https://, unixs://      TCP or a Unix socket, with TLS

If a Unix socket file exists but no process listens on it, the file is replaced. If another process
listens on it, binding fails.
"""

import contextlib
import errno
import os
import socket
import stat
from collections.abc import Iterable
from typing import NamedTuple
from urllib.parse import urlsplit

from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.flag_values import is_secure
from petcd.transport.tcp_keepalive import keep_alive
from petcd.transport.tcp_listening import bind_tcp

# The TCP keepalive period, which is the same as etcd's. Keepalive probes detect clients whose
# machine went down without closing the connection.
KEEPALIVE_S = 30


class ClientPort(NamedTuple):
    """A bound socket, and whether it serves TLS, plaintext or both."""

    socket: socket.socket
    has_tls: bool
    has_plaintext: bool


class Sockets:
    """Owns bound sockets and their socket files until `close`."""

    def __init__(self, reuse_port: bool) -> None:
        self._reuse_port = reuse_port
        self._bound: list[socket.socket] = []
        self._files: list[str] = []

    def bind(self, urls: Iterable[str]) -> list[socket.socket]:
        """Bind one socket for each URL. Raises ConfigError on failure."""
        listed = list(urls)
        return [self._bind(url, _shares_port_with_other_family(url, listed)) for url in listed]

    def bind_client_ports(self, urls: Iterable[str]) -> list[ClientPort]:
        """Like `bind`, but URLs with the same address share one socket, as in etcd."""
        groups: dict[object, list[str]] = {}
        for number, url in enumerate(urls):
            parts = urlsplit(url)
            is_file = parts.scheme in ("unix", "unixs")
            address = parts.netloc + parts.path if is_file else (parts.hostname, parts.port)
            # Each URL with port 0 gets its own socket, because each binds a different free port.
            groups.setdefault(address if is_file or parts.port else number, []).append(url)
        sockets = self.bind(group[0] for group in groups.values())
        return [
            ClientPort(bound, any(map(is_secure, group)), not all(map(is_secure, group)))
            for bound, group in zip(sockets, groups.values(), strict=True)
        ]

    def _bind(self, url: str, own_family: bool) -> socket.socket:
        parts = urlsplit(url)
        if parts.scheme in ("unix", "unixs"):
            bound = _bind_file(parts.netloc + parts.path)
            self._files.append(parts.netloc + parts.path)
        else:
            bound = _bind_port(parts.hostname or "", parts.port or 0, self._reuse_port, own_family)
        self._bound.append(bound)
        return bound

    def close(self) -> None:
        """Close all sockets and remove their socket files."""
        for bound in self._bound:
            bound.close()
        for path in self._files:
            with contextlib.suppress(OSError):
                os.unlink(path)
        self._bound.clear()
        self._files.clear()


def address_of(bound: socket.socket) -> tuple[str, int]:
    """The host and port of a socket, or the path of a Unix socket and 0."""
    name = bound.getsockname()
    return (name, 0) if isinstance(name, str) else name[:2]


def _shares_port_with_other_family(url: str, listed: Iterable[str]) -> bool:
    """Whether `listed` has a URL with the same port as `url` but a different IP version (one is
    IPv4 and the other is IPv6)."""
    parts = urlsplit(url)
    others = [other for other in map(urlsplit, listed) if not other.scheme.startswith("unix")]
    return not parts.scheme.startswith("unix") and any(
        other.port == parts.port and (":" in str(other.hostname)) != (":" in str(parts.hostname))
        for other in others
    )


def _bind_port(host: str, port: int, reuse_port: bool, own_family: bool) -> socket.socket:
    try:
        bound = bind_tcp(host, port, reuse_port=reuse_port, own_family=own_family)
    except OSError as error:
        raise _bind_error(f"tcp {host}:{port}", error) from None
    keep_alive(bound, KEEPALIVE_S)  # accepted sockets inherit the setting
    return bound


def _bind_file(path: str) -> socket.socket:
    _remove_stale_socket(path)
    bound = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        bound.bind(path)
    except OSError as error:
        bound.close()
        raise _bind_error(f"unix {path}", error) from None
    return bound


def _bind_error(where: str, error: OSError) -> ConfigError:
    text = f"listen {where}: bind: {(error.strerror or str(error)).lower()}"
    if error.errno == errno.EADDRNOTAVAIL:
        text += "; correct the URL if it is wrong, or if this host's address has changed"
    return ConfigError(text)


def _remove_stale_socket(path: str) -> None:
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as probe:
        if stat.S_ISSOCK(os.stat(path).st_mode):
            try:
                probe.connect(path)
            except ConnectionRefusedError:
                os.unlink(path)
