"""Maps gRPC errors to an HTTP status and a one-line message with advice, for /v3/keys.

Errors that are not listed here keep etcd's message and the gateway's HTTP status.
"""

import re
from typing import Final

from petcd.api.json_gateway.method_calls import HttpResponse
from petcd.api.json_gateway.responses import http_status
from petcd.base.go_text.quoting import shorten
from petcd.client.failures import Failure, failure_in
from petcd.transport.grpc_status import (
    CANCELLED,
    DEADLINE_EXCEEDED,
    INTERNAL,
    RESOURCE_EXHAUSTED,
    UNAVAILABLE,
    UNKNOWN,
)
from petcd.transport.http import Header

TEXT: Final[Header] = (b"content-type", b"text/plain; charset=utf-8")
# Responses can contain user data. These headers stop browsers from treating that data as a web page
# and running its scripts with this server's origin.
SAFE: Final[list[Header]] = [
    (b"x-content-type-options", b"nosniff"),
    (b"content-security-policy", b"default-src 'none'; sandbox"),
    (b"cache-control", b"no-cache"),
]

_LOG_IN: Final = "log in with curl -u NAME:PASSWORD, or send a token from /v3/auth/authenticate"
_TOO_LONG: Final = (
    413,
    "the request is too large: send a smaller value or raise --max-request-bytes",
)
# The keys are etcd's error strings, which are part of the protocol.
_KNOWN_ERRORS: Final[dict[str, tuple[int, str]]] = {
    "user name is empty": (401, f"authentication is required: {_LOG_IN}"),
    "invalid auth token": (401, f"the token is invalid or has expired: {_LOG_IN}"),
    "authentication failed, invalid user ID or password": (
        401,
        "authentication failed: invalid user name or password",
    ),
    "permission denied": (
        403,
        "permission denied: ask an administrator to grant this user's role access to the key",
    ),
    "mvcc: required revision has been compacted": (
        410,
        "the revision has been compacted: omit ?rev to read the current revision",
    ),
    "mvcc: required revision is a future revision": (
        404,
        "the revision does not exist yet: omit ?rev to read the current revision",
    ),
    "requested lease not found": (404, "lease not found: use ?ttl=SECONDS to create a lease"),
    "too large lease TTL": (400, "?ttl is too large: the maximum is 9000000000 seconds"),
    "request is too large": _TOO_LONG,
    "mvcc: database space exceeded": (
        507,
        "database quota exceeded: compact, defragment, then disarm the NOSPACE alarm",
    ),
    "too many requests": (429, "too many requests: retry after a short delay"),
}
INDETERMINATE: Final = frozenset((CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE))
"""The gRPC status codes after which a failed write may still have been applied. A call that is
interrupted also fails with one of these codes."""
# Matches the prefixes to strip from an error message. The "rpc error" prefix appears in the cancel
# reasons of etcd's watches.
_PREFIX: Final = re.compile(r"(rpc error: code = \w+ desc = )?(etcdserver: )?")
_MAYBE_APPLIED: Final = "; the write may have been applied: read the key before you retry"


def error_response(status: int, text: str) -> HttpResponse:
    """Return a plain-text error response of one line."""
    return HttpResponse(status, [TEXT, *SAFE], shorten(text).encode("utf-8", "replace") + b"\n")


def describe_error(code: int, text: str, is_write: bool) -> tuple[int, str]:
    """Return the HTTP status and error line for a gRPC status code and message."""
    message = _PREFIX.sub("", text, count=1)
    known = _KNOWN_ERRORS.get(message)
    if known is not None:
        return known
    # The standalone console relays gRPC's own size limit, which is slightly above etcd's.
    if code == RESOURCE_EXHAUSTED and failure_in(message) is Failure.TOO_LARGE:
        return _TOO_LONG
    may_be_applied = is_write and code in INDETERMINATE
    return http_status(code), message + _MAYBE_APPLIED if may_be_applied else message
