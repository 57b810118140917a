"""Restricts plain mode to same-origin web pages and to origins listed explicitly in --cors.

A browser sends requests on behalf of any page it displays. Without these checks, any page opened
inside the member's network could use the member. Three headers are checked:

    Origin           must be this server's origin or be listed in --cors
    Sec-Fetch-Site   identifies cross-site requests that have no Origin, such as image loads
    Host             must be an IP address, an allowed name, or a name that cannot be publicly
                     registered; this prevents DNS rebinding

Clients other than browsers are unaffected if they use the server's address or an accepted name.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from petcd.base.go_text.quoting import shorten
from petcd.transport.http import CROSS_ORIGIN, Header, HttpRequest

ANY: Final = "*"
# Matches the Host names that an attacker cannot use for DNS rebinding: IP addresses, single-label
# names, and names whose suffix cannot be publicly registered. Such hosts are always allowed.
_OWN_HOST: Final = re.compile(
    r"[0-9.]+|\[[0-9a-f:.%]+\]|[^.]+\.?|.*\.(localhost|local|internal|svc|test)\.?", re.IGNORECASE
)
_PORT: Final = re.compile(r":[0-9]*\Z")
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
                f"host {shorten(host)!r} is not allowed (DNS rebinding protection):"
                " use an IP address, or add the host to --host-whitelist,"
                " which must then list every host that clients use without TLS",
            )
        if ANY in self._origins:
            return [*more, *_MORE]
        origin = request.header(b"origin")
        is_navigation = origin is None and request.header(b"sec-fetch-mode") == b"navigate"
        if is_navigation or not self.is_cross_origin(request):  # no page reads a navigation
            return [field for field in more if not field[0].startswith(b"access-control-")]
        if origin is not None and origin.decode("latin-1") in self._origins:
            return [*more, *_MORE]
        raise OriginError(403, CROSS_ORIGIN)

    def is_cross_origin(self, request: HttpRequest) -> bool:
        """Return whether a browser sent the request for a page that this server did not serve.

        Browsers send Sec-Fetch-Site only to https and loopback URLs, and a page cannot set that
        header, so `same-origin` holds even if a reverse proxy has replaced the Host header.
        Otherwise the origin must name the host that the browser connected to. Another origin
        cannot add X-Forwarded-Host, because the preflight response does not allow that header.
        After DNS rebinding, a foreign origin equals the host, so the name must be this server's.
        """
        origin, site = request.header(b"origin"), request.header(b"sec-fetch-site")
        if origin is None or site == b"same-origin":
            return site in _OTHER_SITES
        address = origin.partition(b"://")[2]
        forwarded = (request.header(b"x-forwarded-host") or b"").partition(b",")[0]
        return not (
            address
            and address in (request.header(b"host"), forwarded)
            and self._is_ours(address.decode("latin-1"))
        )

    def _is_ours(self, host: str) -> bool:
        name = _PORT.sub("", host.lower())
        return bool(_OWN_HOST.fullmatch(name)) or name in self._hosts or ANY in self._hosts
