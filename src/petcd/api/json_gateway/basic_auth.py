"""Exchanges HTTP Basic credentials, as sent by `curl -u`, for an auth token.

    Authorization: Basic YW5uOnNlY3JldA==    ->    Authorization: TOKEN

The server checks the password again for every request with Basic credentials. Clients that send
many requests should get a token once and reuse it.
"""

from __future__ import annotations

from binascii import a2b_base64
from typing import Final

from petcd.api.errors import CallError
from petcd.api.json_gateway.method_calls import CallMethod
from petcd.transport.http import HttpRequest
from petcd.wire.auth import AuthenticateRequest, AuthenticateResponse

AUTHENTICATE: Final = b"/etcdserverpb.Auth/Authenticate"
_FIELD: Final = b"authorization"
_BASIC: Final = b"basic "
# etcd's error string, which also arrives from the remote members of `petcd console`.
_AUTH_DISABLED: Final = "etcdserver: authentication is not enabled"


async def log_in(call: CallMethod, request: HttpRequest) -> None:
    """Replace Basic credentials in the request with a token. Raises `CallError` on failure."""
    given = request.header(_FIELD) or b""
    if given[: len(_BASIC)].lower() != _BASIC:
        return
    headers = [field for field in request.headers if field[0] != _FIELD]
    try:
        response = await call(AUTHENTICATE, _credentials(given[len(_BASIC) :]))
    except CallError as error:
        if error.text != _AUTH_DISABLED:
            raise
    else:
        headers.append((_FIELD, AuthenticateResponse.decode(response).token.encode()))
    request.headers = headers


def _credentials(text: bytes) -> AuthenticateRequest:
    """Decode Basic credentials. Malformed credentials yield an empty user name and password."""
    try:
        name, _, password = a2b_base64(text).decode().partition(":")
    except ValueError:
        name = password = ""
    return AuthenticateRequest(name=name, password=password)
