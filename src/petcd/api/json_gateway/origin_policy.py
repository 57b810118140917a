"""Restricts plain mode to same-origin web pages and to origins listed explicitly in --cors.

A browser sends requests on behalf of any page it displays. Without these checks, any page opened
inside the member's network could use the member. Three headers are checked:

    Origin           must be this server's origin or be listed in --cors
    Sec-Fetch-Site   identifies cross-site requests that have no Origin, such as image loads
    Host             must be an IP address, an allowed name, or a name that cannot be publicly
                     registered; this prevents DNS rebinding

Clients other than browsers are unaffected if they use the server's address or an accepted name.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final
from urllib.parse import urlsplit

from petcd.transport.http import Header, HttpRequest

ANY: Final = "*"
# Matches the Host names that an attacker cannot use for DNS rebinding: IP addresses, single-label
# names, and names whose suffix cannot be publicly registered. Such hosts are always allowed.
_OWN_HOST: Final = re.compile(
    r"[\d.]+|\[[\da-f:.%]+\]|[^.]+\.?|.*\.(localhost|local|internal|svc|test)\.?", re.IGNORECASE
)
_PORT: Final = re.compile(r":\d*$")
_OTHER_SITES: Final = (b"cross-site", b"same-site")
# CORS response headers that petcd adds to etcd's, so that other origins can read the ETag.
_MORE: Final[list[Header]] = [(b"access-control-expose-headers", b"etag"), (b"vary", b"origin")]


class OriginError(Exception):
    """The request's origin or host is not allowed. Carries the HTTP status and a message."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


class OriginPolicy:
    """Decides which origins and Host headers are allowed in plain mode (petcd's extensions to the
    JSON gateway).

    `origins` lists the explicitly allowed origins, and `hosts` lists additional names of this
    server. In either list, `*` allows everything.
    """

    def __init__(self, *, origins: Iterable[str] = (), hosts: Iterable[str] = ()) -> None:
        self._origins = frozenset(origins)
        self._hosts = frozenset(host.lower() for host in hosts)

    def admit(self, request: HttpRequest, more: Sequence[Header]) -> list[Header]:
        """Check a request's host and origin, and return the headers to add to its response.

        `more` lists the headers that the response would get without this check. The CORS headers
        among them are returned only if all origins are allowed or the request comes from a listed
        origin. Raises `OriginError` if the request is denied.
        """
        host = (request.header(b"host") or b"").decode("latin-1")
        if host and not self._is_ours(host):
            raise OriginError(
                421,
                f"host {host!r} is not allowed (DNS rebinding protection):"
                " use an IP address or add the host to --host-whitelist",
            )
        if ANY in self._origins:
            return [*more, *_MORE]
        own = [field for field in more if not field[0].startswith(b"access-control-")]
        origin = request.header(b"origin")
        if origin is not None:
            if is_same_origin(request):
                return own
            if origin.decode("latin-1") in self._origins:
                return [*more, *_MORE]
        elif (
            request.header(b"sec-fetch-site") not in _OTHER_SITES
            or request.header(b"sec-fetch-mode") == b"navigate"  # page cannot read the response
        ):
            return own
        raise OriginError(403, "cross-origin request denied: add the origin to --cors")

    def _is_ours(self, host: str) -> bool:
        name = _PORT.sub("", host.lower())
        return bool(_OWN_HOST.fullmatch(name)) or name in self._hosts or ANY in self._hosts


def is_same_origin(request: HttpRequest) -> bool:
    """Return whether a request is same-origin or has no Origin header."""
    origin, host = request.header(b"origin"), request.header(b"host")
    try:
        return origin is None or urlsplit(origin).netloc == host
    except ValueError:  # malformed Origin
        return False
