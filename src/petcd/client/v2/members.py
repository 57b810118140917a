"""The v2 members API: `/v2/members`."""

import json
from collections.abc import Sequence

from petcd.base.go_text.json_strings import replace_surrogates
from petcd.client.peer_urls import BadPeerUrl, checked_peer_urls
from petcd.client.v2.cluster import Cluster, checked, json_object
from petcd.client.v2.errors import BadUrl, InvalidResponse, Refused
from petcd.client.v2.exchange import Request
from petcd.client.v2.url import Url, clean_path, escape_path

JSON = "application/json"


class V2Member:
    """A cluster member. `id` is hexadecimal, and `name` is empty until the member has started."""

    __slots__ = ("client_urls", "id", "name", "peer_urls")

    def __init__(self, fields: dict[str, object]) -> None:
        self.id = str(fields.get("id", ""))
        self.name = str(fields.get("name", ""))
        self.peer_urls = texts(fields.get("peerURLs"))
        self.client_urls = texts(fields.get("clientURLs"))


def texts(value: object) -> list[str]:
    """Convert a JSON array to a list of strings. Any other value gives an empty list."""
    return [str(item) for item in value] if isinstance(value, list) else []


def _request(url: Url, method: str, member: str = "", peer_urls: Sequence[str] = ()) -> Request:
    target = escape_path(clean_path(f"{url.path}/v2/members/{member}").rstrip("/"))
    if not peer_urls:
        return Request(method, target)
    return Request(method, target, json_body({"peerURLs": list(peer_urls)}), JSON)


def json_body(fields: dict[str, object]) -> str:
    """Serialize a JSON object without whitespace."""
    return replace_surrogates(json.dumps(fields, ensure_ascii=False, separators=(",", ":")))


def member_list(cluster: Cluster, until: float | None) -> list[V2Member]:
    """List all members. Raises V2Failure."""
    response = checked(cluster.ask(lambda url: _request(url, "GET"), until), 200)
    found = json_object(response.body).get("members") or []
    if not isinstance(found, list):
        raise InvalidResponse
    return [V2Member(fields) for fields in found if isinstance(fields, dict)]


def sync_endpoints(cluster: Cluster, until: float | None) -> None:
    """Replace the cluster's endpoints with the advertised client URLs. Raises V2Failure."""
    cluster.use([url for member in member_list(cluster, until) for url in member.client_urls])


def member_leader(cluster: Cluster, until: float | None) -> V2Member:
    """Return the leader. Raises V2Failure."""
    response = checked(cluster.ask(lambda url: _request(url, "GET", "leader"), until), 200)
    return V2Member(json_object(response.body))


def member_add(cluster: Cluster, peer_url: str, until: float | None) -> V2Member:
    """Add a member and return it.

    Raises V2Failure. If the server rejects the change, the exception is the subclass `Refused`,
    with the server's reason as its message.
    """
    urls = checked_urls([peer_url])
    response = checked(cluster.ask(lambda url: _request(url, "POST", "", urls), until), 201, 409)
    if response.status != 201:
        raise Refused(message(response.body))
    return V2Member(json_object(response.body))


def member_update(
    cluster: Cluster, member: str, peer_urls: Sequence[str], until: float | None
) -> None:
    """Replace the peer URLs of the member whose hexadecimal ID is `member`.

    Raises V2Failure. If the server rejects the change, the exception is the subclass `Refused`,
    with the server's reason as its message.
    """
    urls = checked_urls(peer_urls)
    response = cluster.ask(lambda url: _request(url, "PUT", member, urls), until)
    if checked(response, 204, 404, 409).status != 204:
        raise Refused(message(response.body))


def member_remove(cluster: Cluster, member: str, until: float | None) -> None:
    """Remove a member. Raises V2Failure."""
    checked(cluster.ask(lambda url: _request(url, "DELETE", member), until), 204, 410)


def message(body: bytes) -> str:
    """Extract the server's message from an error response. Raises InvalidResponse."""
    return str(json_object(body).get("message", ""))


def checked_urls(texts: Sequence[str]) -> list[str]:
    """Return the peer URLs, sorted. Raises BadUrl unless each is scheme://host:port."""
    try:
        return checked_peer_urls(texts)
    except BadPeerUrl as error:
        raise BadUrl(str(error)) from None
