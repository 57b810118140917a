"""Endpoint selection and failover for the v2 client.

Endpoints are tried in order, starting with the endpoint that responded most recently. The order is
shuffled initially, to spread clients across members. Status 500 or 503 means that the member has no
leader, so the next endpoint is tried. Deletes, and writes that require that the key does not exist,
are not idempotent. Such a request is "one-shot": it is sent to only one endpoint, and is not
retried on another endpoint if it fails. Redirects are followed.

`members.sync_endpoints` replaces the endpoints with the client URLs that the members advertise.
"""

import json
import os
import time
from base64 import b64encode
from collections.abc import Callable, Sequence

from petcd.client.dialing import DialError, DialTimeout, connect_any
from petcd.client.v2.errors import (
    BadUrl,
    ClusterUnavailable,
    DeadlinePassed,
    EndpointFailure,
    InvalidResponse,
    NoEndpoints,
    UnexpectedStatus,
)
from petcd.client.v2.exchange import HttpConnection, Request, Response, TimeUp
from petcd.client.v2.url import Url
lazy from petcd.client.endpoint import Endpoint
lazy from petcd.client.tls import ClientTls

REDIRECTS_MAX = 10
HAS_NO_LEADER = (500, 503)
_WITH_TLS = ("https", "unixs")
_REASONS = {501: "Not Implemented", 502: "Bad Gateway", 504: "Gateway Timeout"}


class Settings:
    """Connection settings for all endpoints.

    Times are in seconds. `header_timeout_s` limits the wait for a response's headers, and 0 means
    no limit. `trace` is called with the URL and the request before each request is sent.
    `credentials` are the user name and password. `tls` is a function that loads the certificates;
    it is called when the first https endpoint is dialed.
    """

    __slots__ = ("credentials", "dial_timeout_s", "header_timeout_s", "tls", "trace")

    def __init__(
        self,
        *,
        dial_timeout_s: float = 30.0,
        header_timeout_s: float = 0.0,
        credentials: tuple[str, str] | None = None,
        tls: Callable[[], ClientTls] | None = None,
        trace: Callable[[Url, Request], None] | None = None,
    ) -> None:
        self.dial_timeout_s = dial_timeout_s
        self.header_timeout_s = header_timeout_s
        self.credentials = credentials
        self.tls = tls
        self.trace = trace


class Dialer:
    """Sends requests to individual endpoints, and reuses their connections."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._connections: dict[str, HttpConnection] = {}
        self._tls: ClientTls | None = None

    def ask(
        self, url: Url, request: Request, until: float | None, long_poll: bool = False
    ) -> Response:
        """Send a request to one endpoint and follow redirects.

        `until` is the monotonic deadline for the request and all its redirects, or None for no
        deadline. `long_poll` disables the header timeout, for a request that waits for a change.
        Raises EndpointFailure or DeadlinePassed.
        """
        for _ in range(REDIRECTS_MAX + 1):
            response = self._ask_once(url, request, until, long_poll)
            if response.status // 100 != 3:
                return response
            location = response.headers.get("location", "")
            if not location:
                raise EndpointFailure("location header not set")
            url, request = _redirected(url, request, location)
        raise EndpointFailure("client: too many redirects")

    def _ask_once(
        self, url: Url, request: Request, until: float | None, long_poll: bool
    ) -> Response:
        settings = self._settings
        if settings.trace is not None:
            settings.trace(url, request)
        head_until = until
        if settings.header_timeout_s > 0 and not long_poll:
            own = time.monotonic() + settings.header_timeout_s
            head_until = own if until is None else min(own, until)
        if settings.credentials is not None:
            pair = ":".join(settings.credentials).encode("utf-8", "surrogateescape")
            request.headers["Authorization"] = "Basic " + b64encode(pair).decode()
        try:
            return self._exchange(url, request, head_until, until)
        except TimeUp:
            if until is not None and time.monotonic() >= until:
                raise DeadlinePassed from None
            raise EndpointFailure(f"client: endpoint {url.shown} exceeded header timeout") from None

    def _exchange(
        self, url: Url, request: Request, head_until: float | None, until: float | None
    ) -> Response:
        connection = self._connections.pop(url.shown, None)
        if connection is not None:
            try:
                return self._keep(
                    url, connection, connection.ask(request, url.host, head_until, until)
                )
            except EndpointFailure:
                # The server may have closed the reused connection while it was idle. If the request
                # is a GET and got no response, retry it on a new connection.
                if request.method != "GET" or not connection.untouched:
                    raise
        connection = self._dial(url, head_until)
        return self._keep(url, connection, connection.ask(request, url.host, head_until, until))

    def _keep(self, url: Url, connection: HttpConnection, response: Response) -> Response:
        if connection.usable:
            self._connections[url.shown] = connection
        return response

    def _dial(self, url: Url, head_until: float | None) -> HttpConnection:
        now = time.monotonic()
        until = now + self._settings.dial_timeout_s
        ours = head_until is not None and head_until <= until
        try:
            endpoint = url.endpoint()
            _, sock = connect_any(
                [endpoint],
                head_until if ours else until,
                time.monotonic,
                self._tls_for(endpoint),
            )
        except DialTimeout as error:
            if ours:
                raise TimeUp from None
            text = str(error) or f"dial tcp {url.host}: i/o timeout"
            raise EndpointFailure(text, connecting=True) from None
        except DialError as error:
            raise EndpointFailure(str(error), connecting=not error.in_handshake) from None
        except BadUrl as error:
            raise EndpointFailure(str(error)) from None
        return HttpConnection(sock)

    def _tls_for(self, endpoint: Endpoint) -> ClientTls | None:
        if endpoint.tls and self._tls is None:
            assert self._settings.tls is not None
            self._tls = self._settings.tls()
        return self._tls

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()


def _redirected(url: Url, request: Request, location: str) -> tuple[Url, Request]:
    if location.startswith("/"):
        where, target = url, location
    else:
        where = Url(location)
        where, target = Url(f"{where.scheme}://{where.host}"), where.path or "/"
    if url.scheme in _WITH_TLS and where.scheme not in _WITH_TLS:
        raise EndpointFailure(f"client: {url.shown} redirects to the plaintext URL {where.shown}")
    again = Request(request.method, target, request.body)
    again.headers = request.headers
    return where, again


class Cluster:
    """Sends requests to a cluster, and fails over between its endpoints."""

    def __init__(self, endpoints: Sequence[str], settings: Settings) -> None:
        self.dialer = Dialer(settings)
        self._pinned = 0
        self._urls = _shuffled([Url(text) for text in endpoints])

    @property
    def endpoints(self) -> list[str]:
        """The endpoint URLs, in the order in which they are tried."""
        return [url.shown for url in self._urls]

    def ask(
        self,
        request: Callable[[Url], Request],
        until: float | None,
        one_shot: bool = False,
        long_poll: bool = False,
    ) -> Response:
        """Try the endpoints in order, and return the first response whose status is not 5xx.

        `request` is a function that builds the request for an endpoint's URL. With `one_shot`, only
        one endpoint is tried; if it fails, the next call starts at the following endpoint.
        `long_poll` disables the header timeout. Raises V2Failure.
        """
        if not self._urls:
            raise NoEndpoints
        failures = []
        for step in range(len(self._urls)):
            position = (self._pinned + step) % len(self._urls)
            url = self._urls[position]
            try:
                response = self.dialer.ask(url, request(url), until, long_poll)
                _check(url, response)
            except DeadlinePassed:
                self._pinned = (position + 1) % len(self._urls)  # The member may be frozen.
                raise
            except EndpointFailure as failure:
                if one_shot:
                    self._pinned = (position + 1) % len(self._urls)
                    raise
                failures.append(failure)
                continue
            self._pinned = position
            return response
        raise ClusterUnavailable(failures)

    def use(self, endpoints: Sequence[str]) -> None:
        """Replace the endpoints. Raises NoEndpoints if the list is empty."""
        urls = [Url(text) for text in endpoints]
        if not urls:
            raise NoEndpoints
        if sorted(url.shown for url in urls) != sorted(self.endpoints):
            self._urls = _shuffled(urls)
            self._pinned = 0

    def close(self) -> None:
        self.dialer.close()


def _check(url: Url, response: Response) -> None:
    if response.status in HAS_NO_LEADER:
        raise EndpointFailure(f"client: etcd member {url.shown} has no leader")
    if response.status // 100 == 5:
        reason = _REASONS.get(response.status, "")
        raise EndpointFailure(f"client: etcd member {url.shown} returns server error [{reason}]")


def _shuffled(urls: list[Url]) -> list[Url]:
    left, shuffled = list(urls), []
    while left:
        shuffled.append(left.pop(int.from_bytes(os.urandom(4)) % len(left)))
    return shuffled


def checked(response: Response, *wanted: int) -> Response:
    """Return the response if its status is one of `wanted`. Otherwise raise UnexpectedStatus."""
    if response.status not in wanted:
        raise UnexpectedStatus(response.status)
    return response


def json_object(body: bytes) -> dict[str, object]:
    """Parse a response body as a JSON object. Raises InvalidResponse."""
    try:
        found = json.loads(body.decode("utf-8", "replace"))
    except ValueError, RecursionError:
        raise InvalidResponse from None
    if not isinstance(found, dict):
        raise InvalidResponse
    return found
