"""Tunnels connections through the HTTP CONNECT proxy that `grpc_options` name, as grpcio does.

The environment never selects a proxy. It can only exempt hosts from the option `http_proxy`.
"""

import os
import re
import socket
from base64 import b64encode
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Any
from urllib.parse import unquote_to_bytes

from petcd.client.dialing import Attempt, DialError, Race, Target
from petcd.client.readiness import READ
from petcd.compat.etcd3.arguments import PROXY_URL, ChannelOptions, host_of

RESPONSE_BYTES_MAX = 64 << 10


class ProxiedRace(Race):
    """Dials the proxy instead of an endpoint, and opens a tunnel before TLS or HTTP/2 starts."""

    def __init__(self, options: ChannelOptions, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._options = options
        self._url = PROXY_URL.fullmatch(options.http_proxy) if options.enable_http_proxy else None
        self._proxied: set[Target] = set()
        self._tunnels: dict[Attempt, Iterator[int]] = {}

    def run(self, until: float | None) -> Attempt:
        """Dial as `Race` does, but hide a proxy address that may be part of a password."""
        try:
            return super().run(until)
        except DialError as error:
            if self._proxied and self._url and "@" in self._url["path"]:
                error.args = ("grpc.http_proxy is unreachable; percent-encode its password",)
            raise

    def _find(self, target: Target) -> None:
        exempt = os.environ.get("no_grpc_proxy", os.environ.get("no_proxy", ""))  # noqa: SIM112
        if self._url and not _is_listed(host_of(target.address), exempt):
            proxy = self._url["address"].rstrip().removesuffix(":")
            target.address = proxy if ":" in proxy.rpartition("]")[2] else f"{proxy}:443"
            self._proxied.add(target)
        super()._find(target)

    def _begin(self, what: Target | Attempt) -> Attempt | None:
        if isinstance(what, Attempt) and what.target.endpoint.network == "tcp":
            self._route(what)
        return super()._begin(what)

    def _route(self, attempt: Attempt) -> None:
        options = self._options
        server, headers = options.http_connect_server, options.http_connect_headers
        proxy, enabled = options.address_http_proxy, options.address_http_proxy_enabled_addresses
        if self._url and attempt.target in self._proxied:
            server = attempt.target.endpoint.address
            if login := unquote_to_bytes(os.fsencode(self._url["login"] or "")):
                headers = f"Proxy-Authorization:Basic {b64encode(login).decode()}"
        elif proxy and _is_listed(attempt.address[0], enabled):
            server, attempt.shown = attempt.shown.removeprefix("tcp "), f"tcp {proxy}"
            attempt.family = socket.AF_INET6 if proxy.startswith("[") else socket.AF_INET
            attempt.address = host_of(proxy), int(proxy.rpartition(":")[2])
        if server:
            self._tunnels[attempt] = _open_tunnel(attempt, server, headers)

    def _connected(self, attempt: Attempt) -> Attempt | None:
        assert attempt.sock is not None
        try:
            if attempt in self._tunnels and (event := next(self._tunnels[attempt], 0)):
                self._watch(attempt, attempt.sock, event)
                return None
        except OSError as error:
            attempt.close()
            raise attempt.target.refused(f"proxyconnect {attempt.shown}: {error}") from None
        return super()._connected(attempt)


def _open_tunnel(attempt: Attempt, server: str, headers: str) -> Iterator[int]:
    """Ask the proxy for `server`, and yield each poll event to wait for. Raises OSError."""
    assert attempt.sock is not None
    lines = [f"CONNECT {server} HTTP/1.1", f"Host: {server}"]
    lines += (each.replace(":", ": ", 1) for each in headers.splitlines() if ":" in each)
    attempt.sock.sendall(os.fsencode("\r\n".join([*lines, "", ""])))
    response = bytearray()
    while not response.endswith((b"\n\r\n", b"\n\n")):
        yield READ
        byte = attempt.sock.recv(1)  # The bytes after the headers are the server's.
        if not byte or len(response) >= RESPONSE_BYTES_MAX:
            raise OSError("no complete HTTP response")
        response += byte
    status = re.match(rb"HTTP/1\.\d (\d{3})", response)
    if not (status and status[1].startswith(b"2")):
        raise OSError(f"HTTP status {int(status[1])}" if status else "malformed HTTP response")


def _is_listed(host: str, entries: str) -> bool:
    """Return whether a comma-separated list has the host, its domain or its subnet."""
    for entry in filter(None, map(str.strip, entries.lower().split(","))):
        if f".{host.lower()}".endswith("." + entry.removeprefix(".")):
            return True
        with suppress(ValueError):
            network, bits = entry.split("/")
            length = min(int(bits), ip_address(network).max_prefixlen)
            if ip_address(host) in ip_network(f"{network}/{length}", strict=False):
                return True
    return False
