"""One /v2/auth request: parses its JSON body, proposes its changes and sends its response.

One request can make several changes, such as creating a user and granting roles. Each change is
proposed as a separate v3 auth entry, because etcd members and snapshots support only v3 auth data.
A request is therefore not atomic: if one entry is rejected, the earlier entries stay applied.
"""

import json
from collections.abc import Callable, Generator, Sequence
from typing import Any, NamedTuple

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.tasks import Promise
from petcd.api.v2.errors import Failure
from petcd.api.v2.patterns import READ, WRITE, Change, Patterns, RoleAccess
from petcd.api.v2.responses import (
    DOCUMENT_TOO_LARGE,
    JSON,
    cluster_header,
    is_document_too_large,
    send_message,
)
from petcd.base.go_text.json_strings import quote_json, replace_surrogates
from petcd.base.go_text.strings import fold_name
from petcd.base.task_start import run_for
from petcd.core.auth import AuthError, Identity
from petcd.core.auth.identity import NOBODY
from petcd.core.auth.listings import at_one_revision
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.wire.fast.hot import internal_request
from petcd.wire.walking import text_bytes

_BLANKS = " \t\r\n"


class Reply(NamedTuple):
    """A successful response."""

    status: int
    body: bytes = b""


class Exchange:
    """A /v2/auth request and the means to respond to it. `who` is the authorized user."""

    def __init__(
        self,
        host: Host,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
        *,
        who: Identity = NOBODY,
    ) -> None:
        self.host = host
        self.users = host.member.applier.users
        self.method = request.method
        self._who = who
        self._body = request.body
        self._respond = respond
        self._headers = [cluster_header(host), *more]

    # -- request ------ -----------------------------------------------------------------------

    def document(self) -> dict[str, Any]:
        """Return the fields of the JSON body. Raises Failure.

        Field names are lowercased, because Go matches them case-insensitively.
        """
        if is_document_too_large(self._body):
            raise Failure(413, DOCUMENT_TOO_LARGE)
        try:
            text = self._body.decode("utf-8", "replace").lstrip(_BLANKS)
            found, _ = json.JSONDecoder().raw_decode(text)
            return members_of(found)
        except ValueError, RecursionError:
            raise Failure(400, "Invalid JSON in request body.") from None

    # -- response - ---------------------------------------------------------------------------

    async def reply_in_steps(self, build: Callable[[], Generator[None, None, bytes]]) -> Reply:
        """Return status 200 and the body that the generator `build()` returns."""
        body, steps = Promise[bytes](), at_one_revision(self.users, build)
        run_for(self._respond, steps, Promise.resolve, body, name="v2 auth")
        return Reply(200, await body)

    def send(self, reply: Reply | Exception) -> None:
        """Send the response. After an error, some of the request's changes may be applied."""
        if isinstance(reply, Reply):
            body = reply.body and reply.body + b"\n"
            self._respond.send(reply.status, [JSON, *self._headers], body)
        elif isinstance(reply, Failure):
            send_message(self._respond, reply.status, str(reply), self._headers)
        else:
            status = 409 if isinstance(reply, AuthError) else 500
            send_message(self._respond, status, status_of(reply)[1], self._headers)

    # -- changes ------- ----------------------------------------------------------------------

    async def carry_out(self, changes: Sequence[Change]) -> None:
        """Propose the changes one at a time, and return once the last is applied."""
        for field, message in changes:
            request_id, applied = self.host.next_request_id(), Promise[Any]()
            data = internal_request(request_id, field, message.encode(), *self._who)
            self.host.propose(request_id, data, Promise.resolve, applied, self._respond)
            await applied


def members_of(value: object) -> dict[str, Any]:
    """Return a JSON object's fields with lowercase names, or {} for null. Raises ValueError."""
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise ValueError
    return {fold_name(name): member for name, member in value.items()}


def text_of(value: object) -> str:
    """Return a JSON string, or "" for null. Raises ValueError."""
    if not isinstance(value, str | None):
        raise ValueError
    return replace_surrogates(value or "")


def texts_of(value: object) -> list[str] | None:
    """Return a JSON array of strings, or None for null. Raises ValueError."""
    if value is None:
        return None
    if not isinstance(value, list):
        raise ValueError
    return [text_of(one) for one in value]


def patterns_of(value: object) -> Patterns:
    """Parse `{"kv":{"read":[...],"write":[...]}}`. Raises ValueError."""
    kv = members_of(members_of(value).get("kv"))
    return {kind: texts_of(kv.get(kind)) for kind in (READ, WRITE)}


def texts_json(texts: Sequence[str] | None) -> bytes:
    """Encode a list of strings as a JSON array, or None as null."""
    if texts is None:
        return b"null"
    return b"[%b]" % b",".join([quote_json(text_bytes(text)) for text in texts])


def role_json(name: str, read: Sequence[str] | None, write: Sequence[str] | None) -> bytes:
    """Encode a role and its read and write patterns as JSON."""
    return role_lists_json(name, texts_json(read), texts_json(write))


def role_lists_json(name: str, read: bytes, write: bytes) -> bytes:
    """Encode a role whose lists of patterns are already encoded."""
    template = b'{"role":%b,"permissions":{"kv":{"read":%b,"write":%b}}}'
    return template % (quote_json(text_bytes(name)), read, write)


def role_access_json(name: str, access: RoleAccess) -> bytes:
    """Encode a role and its permissions as JSON."""
    return role_json(name, access.patterns(READ), access.patterns(WRITE))
