"""Records the HTTP requests that `wire.routes` marks as audited, by wrapping their responders.

    {"ts":"...","user":"ann","remote":"10.0.0.7:4711","call":"PUT /v2/keys",
     "keys":[{"op":"put","key":"/app/a"}],"outcome":"201","revision_before":41,"revision_after":42}

The log shows only two request parameters, because the others may contain the values of keys:
`recursive`, and `wait`, which appears as the operation "watch". `user` is the user name that the
client sent, even if its password was wrong; `outcome` shows whether the password was valid.
"""

import json
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from petcd.api.v2 import keys
from petcd.api.v2.callers import basic_credentials
from petcd.api.v2.form import URLENCODED, BadEscape, Form, unescape_path
from petcd.server.audit.lines import Fields, line_start, name_key, rest_of_line
from petcd.server.audit.log import AuditLog
from petcd.transport.http import AuditHttp, Header, HttpRequest, HttpResponder

_READS: Final = ("GET", "HEAD")
_OPERATIONS: Final = {"GET": "get", "HEAD": "get", "DELETE": "delete", "POST": "create"}


class AnsweredHttp(NamedTuple):
    """A completed request.

    `answer` is the response body, kept only for writes and errors. `revision` is the response's
    X-Etcd-Index header.
    """

    at_s: float
    request: HttpRequest
    status: int
    answer: bytes
    revision: int

    def line(self) -> str:
        """Return the audit log line, including the newline."""
        request = self.request
        target, _, query = request.target.partition("?")
        is_for_keys = target == keys.PREFIX or target.startswith(keys.PREFIX + "/")
        call = f"{request.method} {keys.PREFIX if is_for_keys else target}"
        fields: Fields = {}
        told = self._told()
        if is_for_keys:
            path = _decoded(target.removeprefix(keys.PREFIX)) or b"/"
            fields["keys"] = [self._operation(_created(told) or path, query)]
        if request.common_name:
            fields["certificate"] = request.common_name
        fields["outcome"] = str(self.status)
        if "message" in told:  # Do not log the error's "cause": it may contain stored values.
            fields["error"] = told["message"]
        if is_for_keys and request.method not in _READS and self.status < 300:
            fields["revision_before"], fields["revision_after"] = self.revision - 1, self.revision
        start = line_start(self.at_s, named_user(request), request.peer, call)
        return start + rest_of_line(fields)

    def _operation(self, path: bytes, query: str) -> Fields:
        request = self.request
        found: Fields = {"op": _OPERATIONS.get(request.method, "put"), **name_key("key", path)}
        form = Form(query.encode())
        if form.text(b"wait") == b"true":
            found["op"] = "watch"
        in_body = (request.header(b"content-type") or b"").startswith(URLENCODED)
        if b"true" in (form.text(b"recursive"), in_body and Form(request.body).text(b"recursive")):
            found["recursive"] = True
        return found

    def _told(self) -> dict[str, Any]:
        try:
            told = json.loads(self.answer) if self.answer else {}
        except ValueError:
            return {}
        return told if isinstance(told, dict) else {}


def _created(told: dict[str, Any]) -> bytes:
    """Return the key named in the decoded response `told`, or b"" if it names none.

    For a v2 POST, which creates an in-order key, the server generates the key's name. The audit log
    must therefore take the name from the response instead of the request.
    """
    node = told.get("node")
    return str(node.get("key", "")).encode() if isinstance(node, dict) else b""


def _decoded(path: str) -> bytes:
    try:
        return unescape_path(path.encode())
    except BadEscape:
        return path.encode()


def named_user(request: HttpRequest) -> str:
    """Return the user name from the Basic authorization header, or "" if there is none."""
    found = basic_credentials(request.header(b"authorization") or b"")
    return "" if found is None else found[0]


class SentSnapshot(NamedTuple):
    """An upload of the database to the peer at `url`. `error` is empty if the upload succeeded."""

    at_s: float
    url: str
    error: str

    def line(self) -> str:
        """Return the audit log line, including the newline."""
        fields: Fields = (
            {"outcome": "failed", "error": self.error} if self.error else {"outcome": "204"}
        )
        return line_start(self.at_s, "", self.url, "POST /raft/snapshot") + rest_of_line(fields)


def audit_snapshot(log: AuditLog | None, url: str, error: str) -> None:
    """Record the upload of a Raft snapshot, if there is an audit log."""
    if log is not None:
        log.note(SentSnapshot(time.time(), url, error), len(error))


def audit_http(log: AuditLog | None) -> AuditHttp | None:
    """Return the function that records a request in `log`, or None if there is no audit log."""
    return None if log is None else partial(_AuditedResponder, log)


class _AuditedResponder:
    """Wraps a `petcd.transport.http.HttpResponder`, and records the response when it starts."""

    def __init__(self, log: AuditLog, request: HttpRequest, respond: HttpResponder) -> None:
        self._request = request
        self._respond = respond
        self._log = log

    def __getattr__(self, name: str) -> Any:
        return getattr(self._respond, name)

    def send(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        self._note(status, headers, body)
        self._respond.send(status, headers, body)

    def start(self, status: int, headers: Sequence[Header]) -> None:
        self._note(status, headers, b"")
        self._respond.start(status, headers)

    def _note(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        is_told = self._request.method not in _READS or status >= 400
        revision = next((int(value) for name, value in headers if name == b"x-etcd-index"), 0)
        answer = body if is_told else b""
        entry = AnsweredHttp(time.time(), self._request, status, answer, revision)
        self._log.note(entry, len(self._request.body) + len(entry.answer))

    @property
    def closed(self) -> bool:
        return self._respond.closed

    @closed.setter
    def closed(self, is_closed: bool) -> None:
        self._respond.closed = is_closed

    @property
    def on_close(self) -> Callable[[], Any] | None:
        return self._respond.on_close

    @on_close.setter
    def on_close(self, callback: Callable[[], Any] | None) -> None:
        self._respond.on_close = callback

    @property
    def on_drain(self) -> Callable[[], Any] | None:
        return self._respond.on_drain

    @on_drain.setter
    def on_drain(self, callback: Callable[[], Any] | None) -> None:
        self._respond.on_drain = callback
