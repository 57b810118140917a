"""What a call brings to prove who sends it.

    metadata `token`, else `authorization`, with or without `Bearer ` before the token
    else, with --client-cert-auth, the CN of the certificate that the client has shown

A certificate speaks for the client at the other end of this very connection. What comes through a
gateway or a proxy shows theirs, so it counts for nothing there; a token counts, theirs or not.
"""

from typing import Final

from petcd.api.proxied import BY_PROXIES
from petcd.api.service_host import Host
from petcd.auth import Identity
from petcd.transport.http2.call import Call

_BEARER: Final = b"Bearer "
# How the names of fields begin that come through etcd's gateway from JSON.
_BY_GATEWAY: Final = b"grpcgateway-"


class Credentials:
    """`with_certificates`: --client-cert-auth."""

    def __init__(self, host: Host, with_certificates: bool) -> None:
        self._host = host
        self._with_certificates = with_certificates

    def identify(self, call: Call) -> Identity | None:
        """Who sends the call; None when nothing tells. Raises InvalidToken."""
        head = call.head
        token = head.first(b"token")
        if token is None:
            token = head.first(b"authorization")
        if token is not None:
            return self._host.logins.identity(
                token.removeprefix(_BEARER).decode("utf-8", "replace")
            )
        if not self._with_certificates:
            return None
        name = call.engine.common_name
        fields = [field for field, _ in head.fields]
        if not name or not BY_PROXIES.isdisjoint(fields):
            return None
        if any(field.startswith(_BY_GATEWAY) for field in fields):
            return None
        return Identity(name, self._host.member.applier.users.revision)
