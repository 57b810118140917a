"""Finds the client certificates that are in use and about to expire.

A certificate is in use while it has a connection, and for `IDLE_S_MAX` afterwards, unless its host
has since connected with a later certificate of the same name. A connection outlasts the expiry of
its certificate, so such an application fails only when it has to reconnect.

Invariant: the `TRACKED_MAX` most urgent certificates are kept. The table may grow to twice that
size before it is sorted, so that a new connection rarely costs a sort.
"""

from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from petcd.doctor.checks import CERTIFICATE_WARNING_S
from petcd.wire.doctor import ClientCertificate

if TYPE_CHECKING:
    from petcd.transport.tls.certificate import Certificate

IDLE_S_MAX = 3600.0
TRACKED_MAX = 256
SHORT_LIFETIME_S = 25 * 3600
_NAME_CHARACTERS_MAX = 64


class _Key(NamedTuple):
    expiry_s: int
    name: str
    host: str


@dataclass(slots=True)
class _Use:
    is_renewed_automatically: bool = False
    connections: set[Hashable] = field(default_factory=set)
    opened_s: float = 0.0
    closed_s: float = 0.0


class ClientCertificates:
    """Observes the connections of the client port. `now_s` returns the Unix time."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._uses: dict[_Key, _Use] = {}
        self._by_connection: dict[Hashable, _Use] = {}

    def opened(self, connection: Hashable, address: str, certificate: "Certificate") -> None:
        """Record a connection with a verified certificate."""
        name = certificate.identity.common_name[:_NAME_CHARACTERS_MAX]
        key = _Key(int(certificate.not_after.timestamp()), name, address.rpartition(":")[0])
        use = self._uses.setdefault(key, _Use())
        use.is_renewed_automatically = _is_renewed_automatically(certificate, self._now_s())
        use.connections.add(connection)
        use.opened_s = self._now_s()
        self._by_connection[connection] = use
        if len(self._uses) > 2 * TRACKED_MAX:
            self._trim()

    def closed(self, connection: Hashable) -> None:
        """Record the end of any connection."""
        if use := self._by_connection.pop(connection, None):
            use.connections.remove(connection)
            use.closed_s = self._now_s()

    def expiring(self) -> list[ClientCertificate]:
        """Return the certificates to report."""
        self._trim()
        return [
            ClientCertificate(name=key.name, source=key.host, unix_s=key.expiry_s)
            for key, use in self._uses.items()
            if key.expiry_s - self._now_s() < CERTIFICATE_WARNING_S
            if not use.is_renewed_automatically
        ]

    def _trim(self) -> None:
        self._forget_unused()
        uses = self._uses
        by_urgency = sorted(uses, key=lambda key: (uses[key].is_renewed_automatically, key))
        for key in by_urgency[TRACKED_MAX:]:
            del uses[key]

    def _forget_unused(self) -> None:
        now_s = self._now_s()
        latest = {(key.name, key.host): self._uses[key] for key in sorted(self._uses)}
        for key, use in list(self._uses.items()):
            is_renewed = latest[key.name, key.host].opened_s > use.opened_s
            if not use.connections and (is_renewed or abs(now_s - use.closed_s) > IDLE_S_MAX):
                del self._uses[key]


def _is_renewed_automatically(certificate: "Certificate", now_s: float) -> bool:
    """A short-lived certificate is overdue only if a client presents it in its last quarter."""
    lifetime_s = (certificate.not_after - certificate.not_before).total_seconds()
    left_s = certificate.not_after.timestamp() - now_s
    return lifetime_s <= SHORT_LIFETIME_S and left_s > lifetime_s / 4
