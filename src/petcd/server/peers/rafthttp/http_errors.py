"""Error responses in the format of Go's http.Error: one line of plain text.

Peers recognize some errors by comparing the response body with a known text, so the format must
match etcd's.
"""

from collections.abc import Sequence

from petcd.transport.http import Header, HttpResponder

ERROR_HEADERS: tuple[Header, ...] = (
    (b"content-type", b"text/plain; charset=utf-8"),
    (b"x-content-type-options", b"nosniff"),
)


def send_error(
    respond: HttpResponder, status: int, text: str, headers: Sequence[Header] = ()
) -> None:
    """Send an error response with a one-line text body."""
    respond.send(status, [*headers, *ERROR_HEADERS], text.encode() + b"\n")


def send_method_not_allowed(respond: HttpResponder, allowed: str) -> None:
    """Send 405 Method Not Allowed, with the `allowed` methods in the Allow header."""
    send_error(respond, 405, "Method Not Allowed", [(b"allow", allowed.encode())])
