"""The facts about this member that `petcd doctor` checks, as a message and as metrics.

Other members request the message on the peer port, and `petcd doctor` reads the metrics.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from petcd.api.v3.maintenance import status_message
from petcd.base.prometheus import Family, gauge
from petcd.core.cluster import format_id
from petcd.server.engine import Engine
from petcd.server.peers.peer_sockets import authenticates_peers
from petcd.server.peers.rafthttp.network import PeerNetwork
from petcd.server.process.certificates import PeerTls
from petcd.transport.tls.contexts import ServerTls, TlsError, TlsSettings
from petcd.version import PETCD_VERSION
from petcd.wire.doctor import CertificateExpiry, ConnectedPeers, MemberFacts, RoundTrip, ScrubFacts

if TYPE_CHECKING:
    from petcd.server.backup.service import BackupService

FACTS_PATH = "/petcd/facts"


@dataclass(slots=True)
class _CertificateFile:
    """A certificate file in use. Like a TLS context, it is read again only after it changes, and
    the previous contents count while the file is unusable."""

    use: str
    path: str
    _stamp: tuple[int, int, int] | None = None
    _expiry: CertificateExpiry | None = None

    def expiry(self) -> CertificateExpiry | None:
        """Return the earliest expiry in a certificate chain, or the latest in a CA file, where an
        old CA remains next to its successor during a rotation."""
        from petcd.transport.tls.pem_files import read_certificates  # slow to import

        with suppress(OSError, TlsError):
            found = os.stat(self.path)
            if (stamp := (found.st_mtime_ns, found.st_size, found.st_ino)) != self._stamp:
                self._stamp = stamp
                dates = [each.not_after for each in read_certificates(self.path)]
                date = max(dates) if "trusted" in self.use else min(dates)
                self._expiry = CertificateExpiry(use=self.use, unix_s=int(date.timestamp()))
        return self._expiry


def _certificate_files(client: ServerTls | None, peer: PeerTls) -> list[_CertificateFile]:
    served = TlsSettings() if client is None else client.settings
    listening = TlsSettings() if peer.port is None else peer.port.settings
    paths = {
        "cert-file": served.cert_file,
        "trusted-ca-file": served.trusted_ca_file,
        "peer-cert-file": listening.cert_file,
        "peer-trusted-ca-file": listening.trusted_ca_file,
    }
    if peer.port is not None and peer.dialing.settings.cert_file != listening.cert_file:
        paths["peer-client-cert-file"] = peer.dialing.settings.cert_file
    return [_CertificateFile(use, path) for use, path in paths.items() if path]


class OwnFacts:
    """Reports this member's facts. `backup` returns the member's backup service, if it has one."""

    def __init__(
        self,
        engine: Engine,
        network: PeerNetwork,
        *,
        tls: tuple[ServerTls | None, PeerTls],
        backup: Callable[[], "BackupService | None"],
    ) -> None:
        self._engine = engine
        self._network = network
        self._config = config = engine.context.config
        self._files = _certificate_files(*tls)
        self._backup = backup
        self._invalid_settings = sorted({error.setting for error in config.errors})
        self._certificates()  # A large CA file is parsed now, not while the member serves.

    def _certificates(self) -> list[CertificateExpiry]:
        return [expiry for file in self._files if (expiry := file.expiry()) is not None]

    def message(self) -> MemberFacts:
        """Return the current facts."""
        engine, backup = self._engine, self._backup()
        status = status_message(engine.runtime)
        sync_s = engine.management.leadership.measure_sync_s()
        ids = [each.id for each in engine.member.membership.members()]
        connected = [each for each in ids if self._network.active_since_s(each) is not None]
        return MemberFacts(
            status=status,
            petcd_version=PETCD_VERSION,
            etcd_version=status.version,
            heartbeat_ms=self._config.heartbeat_ms,
            election_ms=self._config.election_ms,
            sync_us=None if sync_s is None else round(sync_s * 1e6),
            round_trips=[
                RoundTrip(ID=peer_id, time_us=round(time_s * 1e6))
                for peer_id, time_s in self._network.round_trips_s().items()
            ],
            certificates=self._certificates(),
            backup=None if backup is None else backup.facts(),
            has_auth=engine.member.applier.users.enabled,
            is_complete=True,
            scrub=ScrubFacts(
                age_s=round(engine.replication.scrub.age_s),
                interval_s=round(self._config.scrub_interval_s),
            ),
            connected=ConnectedPeers(IDs=connected, known=len(set(ids) - {engine.member.id})),
            membership_waiting=engine.autopilot.reconciler.waiting,
            invalid_settings=self._invalid_settings,
            has_open_peer_port=not authenticates_peers(self._config),
        )

    def families(self) -> list[Family]:
        """Return the facts that no other metric reports."""
        engine, config = self._engine, self._config
        waiting = engine.autopilot.reconciler.waiting
        return [
            gauge(
                "petcd_auth_enabled",
                "1 if authentication is enabled, 0 otherwise.",
                int(engine.member.applier.users.enabled),
            ),
            gauge(
                "petcd_peer_port_open",
                "1 if the peer port accepts callers without a peer certificate, 0 otherwise.",
                int(not authenticates_peers(config)),
            ),
            gauge(
                "petcd_heartbeat_interval_seconds",
                "The value of --heartbeat-interval.",
                config.heartbeat_s,
            ),
            gauge(
                "petcd_election_timeout_seconds",
                "The value of --election-timeout.",
                config.election_timeout_s,
            ),
            gauge(
                "petcd_wal_sync_recent_seconds",
                "The median duration of the latest WAL syncs, or the age of a sync that hangs.",
                engine.management.leadership.measure_sync_s(),
            ),
            gauge(
                "petcd_scrub_age_seconds",
                "The time since the member last finished verifying all database checksums.",
                engine.replication.scrub.age_s,
            ),
            gauge(
                "petcd_scrub_interval_seconds",
                "The value of --scrub-interval.",
                config.scrub_interval_s,
            ),
            gauge(
                "petcd_membership_waiting",
                "1 while the leader postpones an automatic membership change, with the reason.",
                [((waiting,), 1)] if waiting else [],
                by=("reason",),
            ),
            gauge(
                "petcd_security_setting_invalid",
                "1 for each security setting that is not in effect as written.",
                [((name,), 1) for name in self._invalid_settings],
                by=("setting",),
            ),
            gauge(
                "petcd_peer_round_trip_recent_seconds",
                "The smoothed round-trip time to each peer.",
                [((format_id(to),), s) for to, s in self._network.round_trips_s().items()],
                by=("To",),
            ),
            gauge(
                "petcd_certificate_expiry_timestamp_seconds",
                "The Unix time at which a certificate expires, by the flag that names its file.",
                [((each.use,), each.unix_s) for each in self._certificates()],
                by=("use",),
            ),
        ]
