"""A discovery registry at a v2 API URL: `http://HOST/v2/keys/_etcd/registry/TOKEN`.

Any etcd or petcd can host the registry. The URL can also point to a frontend that exposes the
registry as `http://HOST/TOKEN`. For https URLs, the server's certificate is verified against the
system's CAs.
"""

import asyncio
from collections.abc import Mapping
from urllib.parse import quote, urlencode, urlsplit

from petcd.client.v2.cluster import json_object
from petcd.client.v2.errors import InvalidResponse
from petcd.client.v2.keys import Node
from petcd.server.start.discovery.registry import (
    BAD_ENDPOINT,
    INVALID_URL,
    SIZE_NOT_FOUND,
    DiscoveryFailed,
    Entry,
    ServiceUnavailable,
)
from petcd.transport.http1.client import HttpClient, Response
from petcd.transport.http1.response import ExchangeFailed
from petcd.transport.tls.contexts import ClientTls, TlsSettings

REQUEST_TIMEOUT_S = 5.0
DIAL_TIMEOUT_S = 30.0
WATCH_S = 300.0
"""A watch that is idle for this many seconds is restarted, in case its connection is dead."""
REDIRECTS_MAX = 10

KEY_NOT_FOUND = 100
NODE_EXISTS = 105
INDEX_CLEARED = 401
_FORM = (b"content-type", b"application/x-www-form-urlencoded")


class V2Registry:
    """A `registry.Registry` on the v2 API.

    Create the registry inside a running event loop, and call `close` when done.
    """

    def __init__(self, *, url: str, http_proxy: str = "") -> None:
        """Raises DiscoveryFailed if `url` is invalid."""
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.netloc:
            raise DiscoveryFailed(INVALID_URL)
        self._base = f"{parts.scheme}://{parts.netloc}"
        self._path = "/" + parts.path.strip("/")
        self._proxy = _proxy_url(http_proxy, parts.scheme)
        tls = ClientTls(TlsSettings(), lambda why: None)
        self._client = HttpClient(DIAL_TIMEOUT_S, tls)

    async def close(self) -> None:
        """Close the connections."""
        await self._client.close()

    async def size(self) -> str:
        """Return the value of `_config/size`."""
        node, _ = await self._get(f"{self._path}/_config/size")
        return node.value

    async def entries(self) -> tuple[list[Entry], int]:
        """Return the registered members and the X-Etcd-Index of the response."""
        node, index = await self._get(self._path)
        found = [
            Entry(_name(each), each.value, each.created_index)
            for each in node.nodes or ()
            if _name(each) != "_config"
        ]
        return found, index

    async def register(self, member_id: str, peers: str) -> bool:
        """Create the member's key. Return False if the key already exists."""
        body = urlencode({"value": peers}).encode()
        target = f"{self._path}/{member_id}?prevExist=false"
        response = await self._request("PUT", target, REQUEST_TIMEOUT_S, body)
        fields = _fields(response)
        if fields.get("errorCode") == NODE_EXISTS:
            return False
        _raise_for_error(fields)
        return True

    async def changed_since(self, index: int) -> None:
        """Long-poll for a change after `index`, for at most WATCH_S seconds."""
        query = f"wait=true&recursive=true&waitIndex={index + 1}"
        try:
            async with asyncio.timeout(WATCH_S):
                response = await self._request("GET", f"{self._path}?{query}", 2 * WATCH_S)
        except TimeoutError:
            return
        if not response.body:  # An empty body means that the service is shutting down.
            raise ServiceUnavailable("the discovery service closed the watch")
        fields = _fields(response)
        if fields.get("errorCode") != INDEX_CLEARED:
            _raise_for_error(fields)

    async def _get(self, path: str) -> tuple[Node, int]:
        response = await self._request("GET", path, REQUEST_TIMEOUT_S)
        fields = _fields(response)
        if fields.get("errorCode") == KEY_NOT_FOUND:
            raise DiscoveryFailed(SIZE_NOT_FOUND)
        _raise_for_error(fields)
        index = response.header(b"x-etcd-index") or b""
        try:
            return Node(fields.get("node")), int(index) if index.isdigit() else 0
        except InvalidResponse:
            raise DiscoveryFailed(BAD_ENDPOINT) from None

    async def _request(
        self, method: str, target: str, timeout_s: float, body: bytes = b""
    ) -> Response:
        base, target = self._base, quote(target, safe="/?=&%:_-.~")
        headers = [_FORM] if body else []
        for _ in range(REDIRECTS_MAX):
            shown = base + target if self._proxy else target
            try:
                response = await self._client.fetch(
                    self._proxy or base, method, shown, headers, body, timeout_s
                )
            except (ExchangeFailed, OSError) as error:
                raise ServiceUnavailable(str(error) or type(error).__name__) from None
            if response.status // 100 == 5:
                raise ServiceUnavailable(f"{base} returned HTTP {response.status}")
            location = (response.header(b"location") or b"").decode("latin-1")
            if response.status // 100 != 3 or not location:
                return response
            parts = urlsplit(location)
            base = f"{parts.scheme}://{parts.netloc}" if parts.netloc else base
            target = parts.path + (f"?{parts.query}" if parts.query else "")
        raise DiscoveryFailed(BAD_ENDPOINT)


def _name(node: Node) -> str:
    return node.key.rpartition("/")[2]


def _fields(response: Response) -> Mapping[str, object]:
    try:
        return json_object(response.body)
    except InvalidResponse:
        raise DiscoveryFailed(BAD_ENDPOINT) from None


def _raise_for_error(fields: Mapping[str, object]) -> None:
    if "errorCode" in fields:
        text = f"{fields['errorCode']}: {fields.get('message')} ({fields.get('cause', '')})"
        raise DiscoveryFailed(f"discovery: {text}")


def _proxy_url(text: str, scheme: str) -> str:
    if not text:
        return ""
    if scheme == "https":
        raise DiscoveryFailed("--discovery-proxy requires an http:// --discovery URL")
    return text if text.startswith(("http://", "https://")) else f"http://{text}"
