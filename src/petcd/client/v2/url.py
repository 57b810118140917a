"""Parses endpoint URLs, and percent-encodes paths and forms like etcd's Go client.

An endpoint is `http://host:port`, optionally with a path that is prepended to `/v2/...`. The
default scheme is http. Text is converted to UTF-8 before it is percent-encoded. Bytes that were not
valid UTF-8, which Python represents as surrogate escapes, are sent with their original values.
"""

import posixpath
from collections.abc import Mapping

from petcd.client.endpoint import Endpoint, parse_endpoint
from petcd.client.v2.errors import BadUrl

PORTS = {"http": 80, "https": 443}
_UNRESERVED = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.~")
_OF_A_PATH = _UNRESERVED | frozenset(b"$&+,/:;=@")


class Url:
    """An endpoint URL.

    `shown` is the URL without credentials, for messages. `host` is the host and port for the Host
    header.
    """

    __slots__ = ("host", "path", "scheme", "shown")

    def __init__(self, text: str) -> None:
        scheme, found, rest = text.partition("://")
        if not found:
            scheme, rest = "http", text
        if not scheme.startswith("unix"):  # As in etcd's client, credentials in a URL are ignored.
            authority, slash, path = rest.partition("/")
            rest = authority.rpartition("@")[2] + slash + path
        self.scheme = scheme
        self.host, slash, path = rest.partition("/")
        self.path = slash + path
        self.shown = f"{scheme}://{rest}"

    def endpoint(self) -> Endpoint:
        """Return the address to dial. Raises BadUrl."""
        if self.scheme in ("unix", "unixs"):
            return parse_endpoint(f"{self.scheme}://{self.host}{self.path}")
        if self.scheme not in PORTS:
            raise BadUrl(f'unsupported protocol scheme "{self.scheme}"')
        host = self.host
        if not host:
            raise BadUrl("http: no Host in request URL")
        if ":" not in host.rpartition("]")[2]:
            host = f"{host}:{PORTS[self.scheme]}"
        return Endpoint(self.shown, "tcp", host, self.scheme == "https")


def clean_path(path: str) -> str:
    """Normalize a path, resolving `.`, `..` and repeated slashes. A trailing slash is kept."""
    cleaned = posixpath.normpath("/" + path.lstrip("/"))
    return cleaned + "/" if path.endswith("/") and cleaned != "/" else cleaned


def escape_path(path: str) -> str:
    """Percent-encode a path for the request line."""
    return _escaped(path, _OF_A_PATH)


def escape_form(fields: Mapping[str, str]) -> str:
    """Encode fields, sorted by name, as a query string or form body."""
    return "&".join([f"{_field(name)}={_field(fields[name])}" for name in sorted(fields)])


def _field(text: str) -> str:
    return _escaped(text, _UNRESERVED | {0x20}).replace(" ", "+")


def _escaped(text: str, plain: frozenset[int]) -> str:
    data = text.encode("utf-8", "surrogateescape")
    return "".join([chr(byte) if byte in plain else f"%{byte:02X}" for byte in data])
