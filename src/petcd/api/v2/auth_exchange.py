"""One /v2/auth request: parses its JSON body, proposes its changes and sends its response.

One request can make several changes, such as creating a user and granting roles. Each change is
proposed as a separate v3 auth entry, because etcd members and snapshots support only v3 auth data.
A request is therefore not atomic: if one entry is rejected, the earlier entries stay applied.
"""

import json
from collections.abc import Callable, Generator, Sequence
from typing import Any

from petcd.api.errors import status_of
from petcd.api.service_host import Host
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


class Failure(Exception):
    """An error to return to the client, with its HTTP status."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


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
        except (ValueError, RecursionError):
            raise Failure(400, "Invalid JSON in request body.") from None

    # -- response - ---------------------------------------------------------------------------

    def reply(self, status: int, body: bytes = b"") -> None:
        """Send a successful response. A newline is appended to a non-empty body."""
        self._respond.send(status, [JSON, *self._headers], body and body + b"\n")

    def reply_in_steps(self, build: Callable[[], Generator[None, None, bytes]]) -> None:
        """Respond with status 200 and the body that the generator `build()` returns."""

        def done(context: None, outcome: object) -> None:
            if isinstance(outcome, bytes):
                self.reply(200, outcome)
            else:
                assert isinstance(outcome, Exception), outcome
                self.fail(outcome)

        run_for(self._respond, at_one_revision(self.users, build), done, None, name="v2 auth")

    def fail(self, error: Exception) -> None:
        """Send an error response. Some of the request's changes may already be applied."""
        if isinstance(error, Failure):
            send_message(self._respond, error.status, str(error), self._headers)
        else:
            status = 409 if isinstance(error, AuthError) else 500
            send_message(self._respond, status, status_of(error)[1], self._headers)

    # -- changes ------- ----------------------------------------------------------------------

    def carry_out(self, changes: Sequence[Change], done: Callable[[], None]) -> None:
        """Propose the changes one at a time, and call `done` after the last is applied."""
        left = list(changes)

        def proceed(context: None, outcome: object) -> None:
            if isinstance(outcome, Exception):
                self.fail(outcome)
            elif left:
                field, message = left.pop(0)
                request_id = self.host.next_request_id()
                data = internal_request(request_id, field, message.encode(), *self._who)
                self.host.propose(request_id, data, proceed, None)
            else:
                done()

        proceed(None, None)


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
