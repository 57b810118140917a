"""Finds the client certificates that are in use and about to expire.

A certificate is in use while it has a connection, and for `IDLE_S_MAX` afterwards, unless its host
has since connected with a later certificate of the same name. A connection outlasts the expiry of
its certificate, so such an application fails only when it has to reconnect.

Automatic renewal usually replaces a certificate when a third of its lifetime is left, so a
certificate is due in its last quarter. One from `petcd init` is due earlier, because an operator
may have to renew it.

Invariant: the `TRACKED_MAX` most urgent certificates are kept. The table may grow to twice that
size before it is sorted, so that a new connection rarely costs a sort.
"""

import math
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from typing import NamedTuple

from petcd.doctor.checks import CERTIFICATE_WARNING_S
from petcd.wire.doctor import ClientCertificate
lazy from petcd.transport.tls.certificate import Certificate

IDLE_S_MAX = 3600.0
TRACKED_MAX = 256
SHORT_LIFETIME_S = 25 * 3600
_INIT_ISSUER = b"petcd client CA "
_NAME_CHARACTERS_MAX = 64


class _Key(NamedTuple):
    expiry_s: int
    name: str
    host: str


@dataclass(slots=True)
class _Use:
    expiry_s: int
    lifetime_s: float
    is_from_init: bool
    is_regular_renewal: bool = False
    connections: set[Hashable] = field(default_factory=set)
    opened_s: float = 0.0
    closed_s: float = 0.0

    def is_due(self, now_s: float) -> bool:
        """Return whether the certificate should have been renewed by now."""
        left_s, quarter_s = self.expiry_s - now_s, self.lifetime_s / 4
        if left_s >= CERTIFICATE_WARNING_S:
            return False
        if self.is_from_init and not self.is_regular_renewal:
            return True
        if self.lifetime_s <= SHORT_LIFETIME_S:
            # Connections routinely outlast such a certificate, so only the last handshake counts.
            return self.expiry_s - self.opened_s < quarter_s
        return left_s < quarter_s

    def follows(self, earlier: _Use) -> bool:
        """Return whether this certificate looks like the scheduled renewal of `earlier`."""
        has_same_lifetime = math.isclose(self.lifetime_s, earlier.lifetime_s, rel_tol=0.1)
        return has_same_lifetime and self.expiry_s - earlier.expiry_s > self.lifetime_s / 10


class ClientCertificates:
    """Observes the connections of the client port. `now_s` returns the Unix time."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._uses: dict[_Key, _Use] = {}
        self._by_connection: dict[Hashable, _Use] = {}

    def opened(self, connection: Hashable, address: str, certificate: Certificate) -> None:
        """Record a connection with a verified certificate."""
        name = certificate.identity.common_name[:_NAME_CHARACTERS_MAX]
        key = _Key(int(certificate.not_after.timestamp()), name, address.rpartition(":")[0])
        lifetime_s = (certificate.not_after - certificate.not_before).total_seconds()
        is_from_init = _INIT_ISSUER in certificate.issuer
        use = self._uses.setdefault(key, _Use(key.expiry_s, lifetime_s, is_from_init))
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
            if use.is_due(self._now_s())
        ]

    def _trim(self) -> None:
        self._forget_unused()
        uses, now_s = self._uses, self._now_s()
        by_urgency = sorted(uses, key=lambda key: (not uses[key].is_due(now_s), key))
        for key in by_urgency[TRACKED_MAX:]:
            del uses[key]

    def _forget_unused(self) -> None:
        now_s = self._now_s()
        latest = {(key.name, key.host): self._uses[key] for key in sorted(self._uses)}
        for key, use in list(self._uses.items()):
            successor = latest[key.name, key.host]
            successor.is_regular_renewal |= successor.follows(use)
            is_renewed = successor.opened_s > use.opened_s
            if not use.connections and (is_renewed or abs(now_s - use.closed_s) > IDLE_S_MAX):
                del self._uses[key]
