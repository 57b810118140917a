"""Allocates an embedded server's ports, certificate and directories, and configures each member.

data_dir               for one member: a normal data directory, usable by `etcd --data-dir`
data_dir/m1, m2, m3    for a cluster: one data directory per member
data_dir/ports         for a cluster: the peer ports, which must not change between runs
"""

import os
import socket
import sys
import tempfile
from dataclasses import replace

from petcd.embedded.errors import ServerError
from petcd.embedded.options import Options
from petcd.server.config.settings import ServerConfig
from petcd.server.process.self_signed import self_signed
from petcd.storage.files import make_directory, replace_file
from petcd.transport.tcp_listening import bind_tcp

_PORTS = "ports"

HOST = "127.0.0.1"


class Port:
    """A reserved TCP port. The number 0 picks a free port. Raises OSError if the port is in use.

    On Linux, this object keeps a bound socket that does not listen. That socket reserves the port
    until `close`, and Linux still lets the member bind its own socket to the port. On other systems
    the port is released immediately. It is unlikely to be reused soon, because those systems hand
    out free ports in sequence.
    """

    def __init__(self, number: int = 0) -> None:
        self._socket: socket.socket | None = bind_tcp(HOST, number)
        self.number: int = self._socket.getsockname()[1]
        if sys.platform != "linux":
            self.close()

    def url(self, scheme: str = "http") -> str:
        """Return the port's URL."""
        return f"{scheme}://{HOST}:{self.number}"

    def close(self) -> None:
        """Release the port."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None


class Site:
    """The ports, temporary files and member configurations of one embedded server.

    The ports and files stay allocated until `close`. The constructor raises OSError, TlsError or
    ServerError.
    """

    def __init__(self, options: Options, *, for_processes: bool = False) -> None:
        """Allocate the ports and files, and configure each member.

        Set `for_processes` if the members will run as external etcd processes. Even a single member
        then gets a peer port, because an etcd binary needs a peer port.
        """
        self.ca = ""
        self._options = options
        self._ports: list[Port] = []
        self._folder: tempfile.TemporaryDirectory[str] | None = None
        try:
            tls = options.config.client_tls
            if options.tls:
                self._folder = tempfile.TemporaryDirectory(prefix="petcd-")
                cert, key = self_signed(self._folder.name, [HOST, "localhost"], 1)
                self.ca, tls = cert, replace(tls, cert_file=cert, key_file=key)
            self._shared = replace(options.config, client_tls=tls)
            is_cluster = options.members > 1 or for_processes
            self.configs = self._cluster() if is_cluster else [self._single()]
        except BaseException:
            self.close()
            raise

    def _single(self) -> ServerConfig:
        """Configure a single member with etcd's default name and no peer listener."""
        return self._serving(
            replace(self._shared, data_dir=self._options.data_dir, listen_peer_urls=()),
            self._options.port,
        )

    def _cluster(self) -> list[ServerConfig]:
        count, folder = self._options.members, self._options.data_dir
        names = [f"m{number + 1}" for number in range(count)]
        urls = [self._hold(number).url() for number in self._former_ports() or [0] * count]
        if folder:
            make_directory(folder)
            lines = "".join(f"{port.number}\n" for port in self._ports)
            replace_file(os.path.join(folder, _PORTS), lines.encode())
        cluster = ",".join(f"{name}={url}" for name, url in zip(names, urls, strict=True))
        return [
            self._serving(
                replace(
                    self._shared,
                    name=name,
                    data_dir=os.path.join(folder, name) if folder else "",
                    listen_peer_urls=(url,),
                    initial_advertise_peer_urls=(url,),
                    initial_cluster=cluster,
                ),
                self._options.port if name == "m1" else 0,
            )
            for name, url in zip(names, urls, strict=True)
        ]

    def _serving(self, config: ServerConfig, number: int) -> ServerConfig:
        """Add a client URL on port `number` (0 for a free port) to `config`."""
        urls = (self._hold(number).url("https" if config.client_tls.cert_file else "http"),)
        return replace(config, listen_client_urls=urls, advertise_client_urls=urls)

    def _former_ports(self) -> list[int]:
        """Return the peer ports saved by an earlier run, or an empty list."""
        if not self._options.data_dir:
            return []
        try:
            with open(os.path.join(self._options.data_dir, _PORTS), encoding="ascii") as file:
                found = [int(line) for line in file]
        except FileNotFoundError:
            return []
        if len(found) != self._options.members:
            raise ServerError(
                f"{self._options.data_dir} has the data of {len(found)} members: "
                f"use members={len(found)}, or another data_dir"
            )
        return found

    def _hold(self, number: int) -> Port:
        try:
            self._ports.append(Port(number))
        except OSError as error:
            raise ServerError(f"port {number} cannot be used: {error.strerror}") from error
        return self._ports[-1]

    def close(self) -> None:
        """Release the ports and delete the temporary files. Further calls do nothing."""
        for port in self._ports:
            port.close()
        self._ports.clear()
        if self._folder is not None:
            self._folder.cleanup()
