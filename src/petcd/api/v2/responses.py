"""Writes the headers and bodies of /v2/keys responses.

X-Etcd-Cluster-Id    always present
X-Etcd-Index         the store's revision, or the index that an error refers to
X-Raft-Index, -Term  present only on success
"""

from collections.abc import Sequence
from typing import Any, Final

from petcd.api.large_responses import SMALL_BYTES
from petcd.api.service_host import Host
from petcd.api.v2.errors import KeysError
from petcd.base.go_text.json_strings import quote_json
from petcd.base.go_text.quoting import shorten
from petcd.core.cluster import format_id
from petcd.transport.http import Header, HttpResponder
from petcd.transport.streamed_body import StreamedBody

JSON: Header = (b"content-type", b"application/json")
TEXT: Header = (b"content-type", b"text/plain; charset=utf-8")
NOSNIFF: Header = (b"x-content-type-options", b"nosniff")
# The JSON body of a members or auth request is handled in one step, so its size is limited.
DOCUMENT_BYTES_MAX: Final = 128 << 10
DOCUMENT_ITEMS_MAX: Final = 1000
DOCUMENT_TOO_LARGE: Final = (
    f"The request body exceeds {DOCUMENT_BYTES_MAX} bytes or {DOCUMENT_ITEMS_MAX} items. "
    "Send the changes in several requests."
)


class Responses:
    """Writes /v2/keys responses.

    In every method, `more` holds extra headers for this response, such as CORS headers.
    """

    __slots__ = ("_applied", "_fixed", "_large", "_member", "_of_raft", "_term")

    def __init__(self, host: Host) -> None:
        self._member = host.member
        self._large = host.large_responses
        # Keep the same header tuples for as long as their values do not change, because the HTTP
        # engine caches headers by object identity.
        self._fixed: list[Any] = [JSON, cluster_header(host)]
        self._applied = self._term = -1
        self._of_raft: list[Any] = []

    def headers(self, index: int, more: Sequence[Header]) -> list[Header]:
        """Return the headers of a successful response."""
        applied, term = self._member.applied_index, self._member.term
        if term != self._term:
            self._applied, self._term = -1, term
            self._of_raft = [None, (b"x-raft-term", b"%d" % term)]
        if applied != self._applied:
            self._applied = applied
            self._of_raft[0] = (b"x-raft-index", b"%d" % applied)
        return [*self._fixed, (b"x-etcd-index", b"%d" % index), *self._of_raft, *more]

    def send(
        self, respond: HttpResponder, status: int, index: int, more: Sequence[Header], body: bytes
    ) -> None:
        """Send a successful response."""
        respond.send(status, self.headers(index, more), body)

    def send_parts(
        self,
        respond: HttpResponder,
        status: int,
        index: int,
        more: Sequence[Header],
        parts: Sequence[bytes],
    ) -> None:
        """Send a successful response whose body is given in parts. A large body is streamed."""
        headers = self.headers(index, more)
        if sum([len(part) for part in parts]) <= SMALL_BYTES:
            respond.send(status, headers, b"".join(parts))
            return
        body = StreamedBody(respond, parts)
        body.send(status, headers, body.portions())
        self._large.hold(respond, body)

    def fail(self, respond: HttpResponder, error: KeysError, more: Sequence[Header]) -> None:
        """Send an error response."""
        headers = [*self._fixed, (b"x-etcd-index", b"%d" % error.index), *more]
        respond.send(error.status, headers, error.body())


def cluster_header(host: Host) -> Header:
    """Return the X-Etcd-Cluster-Id header."""
    return (b"x-etcd-cluster-id", format_id(host.member.membership.cluster_id).encode())


def send_not_allowed(respond: HttpResponder, allowed: str, headers: Sequence[Header] = ()) -> None:
    """Send a 405 response, with an Allow header if `allowed` is not empty."""
    allow = [(b"allow", allowed.encode())] if allowed else []
    respond.send(405, [TEXT, NOSNIFF, *allow, *headers], b"Method Not Allowed\n")


def send_not_found(respond: HttpResponder, headers: Sequence[Header]) -> None:
    """Send Go's standard 404 response."""
    respond.send(404, [TEXT, NOSNIFF, *headers], b"404 page not found\n")


def is_document_too_large(body: bytes) -> bool:
    """Return whether the JSON body of a members or auth request must get `DOCUMENT_TOO_LARGE`."""
    if len(body) > DOCUMENT_BYTES_MAX:
        return True
    return body.count(b",") + body.count(b"[") + body.count(b"{") > DOCUMENT_ITEMS_MAX


def send_message(respond: HttpResponder, status: int, text: str, headers: Sequence[Header]) -> None:
    """Send a JSON message. All v2 endpoints except /v2/keys report errors in this format."""
    respond.send(status, [JSON, *headers], b'{"message":%b}' % quote_json(shorten(text).encode()))
