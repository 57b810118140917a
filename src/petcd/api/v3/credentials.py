"""Extracts the credentials from a call. The sources, in order of precedence, are:

    1. the metadata `token` or `authorization`, with or without the prefix `Bearer `
    2. with --client-cert-auth, the CN of the client's certificate

A client certificate identifies only the process that opened the connection. A request forwarded by
a gateway or proxy arrives with the proxy's certificate, so the certificate is ignored for such a
request. A token in a forwarded request is still used, whether it belongs to the proxy or to the
proxy's client.
"""

from typing import Final

from petcd.api.proxied import BY_PROXIES
from petcd.api.service_host import Host
from petcd.api.v3.account_names import crashes_etcd
from petcd.core.auth import Identity
from petcd.core.auth.errors import InvalidToken
from petcd.transport.http2.call import Call

_BEARER: Final = b"Bearer "
# The prefix of the metadata that etcd's JSON gateway adds to the requests that it forwards.
_BY_GATEWAY: Final = b"grpcgateway-"


def token_of(call: Call) -> bytes | None:
    """Return the token in a call's metadata, or None if there is none."""
    token = call.head.first(b"token")
    if token is None:
        token = call.head.first(b"authorization")
    return None if token is None else token.removeprefix(_BEARER)


class TokenHold:
    """Keeps a stream's simple token from expiring. Has no effect on other credentials."""

    __slots__ = ("_host", "_token")

    def __init__(self, host: Host, call: Call) -> None:
        self._host = host
        self._token = (token_of(call) or b"").decode("utf-8", "replace")
        if self._token:
            host.member.applier.users.tokens.hold(self._token, host.monotonic_s())

    def release(self) -> None:
        """Restart the token's TTL, because the stream has ended. Further calls do nothing."""
        token, self._token = self._token, ""
        if token:
            self._host.member.applier.users.tokens.release(token, self._host.monotonic_s())


class Credentials:
    """Identifies callers. `with_certificates` is the value of --client-cert-auth."""

    def __init__(self, host: Host, with_certificates: bool) -> None:
        self._host = host
        self._with_certificates = with_certificates

    def identify(self, call: Call) -> Identity | None:
        """Return the user of a call, or None if it has no credentials. Raises InvalidToken."""
        head = call.head
        token = token_of(call)
        if token is not None:
            who = self._host.logins.identity(token.decode("utf-8", "replace"))
            if crashes_etcd(self._host, who.user):
                raise InvalidToken
            return who
        if not self._with_certificates:
            return None
        name = call.engine.common_name
        fields = [field for field, _ in head.fields]
        if not name or not BY_PROXIES.isdisjoint(fields):
            return None
        if any(field.startswith(_BY_GATEWAY) for field in fields):
            return None
        return Identity(name, self._host.member.applier.users.revision)
