"""/v2/members and /v2/machines: list members and change the membership.

A membership change proposes the same Raft entry as in the v3 API, but the response has the HTTP
status and message of the v2 API.
"""

import json
from collections.abc import Sequence

from petcd.api.peer_urls import BadPeerUrls, read_peer_urls
from petcd.api.service_host import Host
from petcd.api.v2.errors import Failure
from petcd.api.v2.form import media_type_of
from petcd.api.v2.responses import (
    DOCUMENT_TOO_LARGE,
    JSON,
    TEXT,
    cluster_header,
    is_document_too_large,
    send_message,
    send_not_allowed,
)
from petcd.base.go_text.json_strings import quote_json
from petcd.base.go_text.strings import fold_name
from petcd.core.cluster import MemberExists, MemberInfo, MemberNotFound, PeerUrlExists, format_id
from petcd.transport.http import Header, HttpRequest, HttpResponder

PREFIX = "/v2/members"
MACHINES = "/v2/machines"
# Go's error messages for JSON values of the wrong type.
_UNFIT_DOCUMENT = (
    "json: cannot unmarshal {} into Go value of type "
    'struct {{ PeerURLs []string "json:\\"peerURLs\\"" }}'
)
_UNFIT = "json: cannot unmarshal {} into Go struct field .peerURLs of type {}"


class MembersHandler:
    """Handles requests for /v2/members and /v2/machines."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._membership = host.member.membership
        self._fixed = [cluster_header(host)]

    def machines(self, respond: HttpResponder, more: Sequence[Header]) -> None:
        """Respond with the client URLs of all members, separated by ", "."""
        members = self._membership.members()
        urls = sorted(url for member in members for url in member.client_urls)
        respond.send(200, [TEXT, *more], ", ".join(urls).encode())

    def handle(
        self, rest: str, request: HttpRequest, respond: HttpResponder, more: Sequence[Header]
    ) -> None:
        """Handle a request. `rest` is the part of the path after /v2/members."""
        name = rest.strip("/")
        headers = [*self._fixed, *more]
        method = request.method
        if method == "GET":
            self._get(name, respond, headers)
        elif method == "POST":
            self._host.tasks.handle(self._add(request), _send_changed, (respond, headers))
        elif name:
            self._host.tasks.handle(self._change(name, request), _send_changed, (respond, headers))
        else:
            send_not_allowed(respond, "", headers)

    def _get(self, name: str, respond: HttpResponder, headers: list[Header]) -> None:
        if not name:
            members = [member_json(member) for member in self._membership.members()]
            body = b'{"members":[%b]}\n' % b",".join(members)
            respond.send(200, [JSON, *headers], body)
        elif name == "leader":
            leader = self._membership.get(self._host.member.leader_id)
            if leader is None:
                send_message(respond, 503, "During election", headers)
            else:
                respond.send(200, [JSON, *headers], member_json(leader) + b"\n")
        else:
            send_message(respond, 404, "Not found", headers)

    async def _add(self, request: HttpRequest) -> MemberInfo:
        host = self._host
        added, _ = await host.tasks.spawn(host.conf_changes.add(_peer_urls(request), False))
        return added

    async def _change(self, name: str, request: HttpRequest) -> None:
        host, member_id = self._host, _member_id(name)
        if member_id is None:
            raise Failure(404, f"No such member: {name}")
        if request.method == "PUT":
            change = host.conf_changes.update(member_id, _peer_urls(request))
        elif self._membership.is_removed(member_id):
            raise Failure(410, f"Member permanently removed: {format_id(member_id)}")
        else:
            change = host.conf_changes.remove(member_id)
        try:
            await host.tasks.spawn(change)
        except MemberNotFound:
            raise Failure(404, f"No such member: {format_id(member_id)}") from None


def _send_changed(
    context: tuple[HttpResponder, list[Header]], outcome: MemberInfo | Exception | None
) -> None:
    """Respond to a membership change. The outcome of an addition is the new member."""
    respond, headers = context
    if outcome is None:
        respond.send(204, headers, b"")
    elif isinstance(outcome, MemberInfo):
        respond.send(201, [JSON, *headers], member_json(outcome) + b"\n")
    elif isinstance(outcome, Failure):
        send_message(respond, outcome.status, str(outcome), headers)
    elif isinstance(outcome, (MemberExists, PeerUrlExists)):
        kind = "peerURL" if isinstance(outcome, PeerUrlExists) else "ID"
        send_message(respond, 409, f"membership: {kind} exists", headers)
    else:
        send_message(respond, 500, "Internal Server Error", headers)


def _peer_urls(request: HttpRequest) -> list[str]:
    """Return the peer URLs in the request body. Raises Failure."""
    kind = request.header(b"content-type") or b""
    if media_type_of(kind) != b"application/json":
        raise Failure(415, f"Bad Content-Type {kind.decode('latin-1')}, accept application/json")
    if is_document_too_large(request.body):
        raise Failure(413, DOCUMENT_TOO_LARGE)
    try:
        return peer_urls_of(request.body)
    except BadPeerUrls as error:
        raise Failure(400, str(error)) from None


def peer_urls_of(body: bytes) -> list[str]:
    """Return the sorted peer URLs from a member's JSON. Raises BadPeerUrls.

    As in Go, the field name is case-insensitive.
    """
    try:
        fields = json.loads(body)
    except json.JSONDecodeError as error:
        raise BadPeerUrls(_why_no_json(error)) from None
    except ValueError, RecursionError:
        raise BadPeerUrls("invalid character in JSON") from None
    if fields is None:
        fields = {}
    if not isinstance(fields, dict):
        raise BadPeerUrls(_UNFIT_DOCUMENT.format(_go_kind(fields)))
    named = [urls for name, urls in fields.items() if fold_name(name) == "peerurls"]
    urls = named[-1] if named and named[-1] is not None else []
    if not isinstance(urls, list):
        raise BadPeerUrls(_UNFIT.format(_go_kind(urls), "[]string"))
    for url in urls:
        if not isinstance(url, str | None):
            raise BadPeerUrls(_UNFIT.format(_go_kind(url), "string"))
    return read_peer_urls(["" if url is None else url for url in urls])


def _go_kind(value: object) -> str:
    """Return Go's name for the type of a JSON value."""
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, (int, float)):
        return "number"
    if isinstance(value, str):
        return "string"
    return "array" if isinstance(value, list) else "object"


def _why_no_json(error: json.JSONDecodeError) -> str:
    rest = error.doc[error.pos :].lstrip(" \t\r\n")
    if not rest or error.msg.startswith("Unterminated"):
        return "unexpected end of JSON input"
    where = {
        "Expecting value": "looking for beginning of value",
        "Extra data": "after top-level value",
    }
    return f"invalid character '{rest[0]}' {where.get(error.msg, 'in JSON')}"


def member_json(member: MemberInfo) -> bytes:
    """Encode a member in the v2 JSON format."""
    return b'{"id":%b,"name":%b,"peerURLs":%b,"clientURLs":%b}' % (
        quote_json(format_id(member.id).encode()),
        quote_json(member.name.encode()),
        _texts(member.peer_urls),
        _texts(member.client_urls),
    )


def _texts(texts: Sequence[str]) -> bytes:
    return b"[%b]" % b",".join([quote_json(text.encode()) for text in texts])


def _member_id(name: str) -> int | None:
    """Parse a hexadecimal member ID. Returns None if the ID is invalid."""
    if not name or len(name) > 16 or not set(name) <= set("0123456789abcdefABCDEF"):
        return None
    return int(name, 16)
