"""What this member reports about itself, from the start of its process: a message and metrics.

No login works without a quorum, so the facts need none. With authentication, a caller without a
user's certificate therefore gets no names, paths or URLs, except for URLs that it already knows.
It does get the status, whose numbers and alarms `/metrics` and `/health` also show.
"""

import os
import re
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from petcd.api.console.doctor import MEMBER_TIMEOUT_S
from petcd.api.v3.maintenance import status_message
from petcd.base.prometheus import Family, gauge
from petcd.core.auth import AuthError
from petcd.core.auth.store import ROLES, ROOT, USERS
from petcd.core.cluster import MemberInfo
from petcd.core.member import Member
from petcd.doctor.gauges import member_families
from petcd.doctor.report import own_findings
from petcd.server.config.settings import ServerConfig
from petcd.server.engine import Engine
from petcd.server.health.client_certificates import ClientCertificates
from petcd.server.health.disks import (
    DiskSizeWarning,
    Sampler,
    Volumes,
    printable,
    read_disks,
    record_repair,
)
from petcd.server.health.exit_notices import ExitNotices, Notice
from petcd.server.health.unclean_starts import record_start, record_stop, unclean_start_ages_s
from petcd.server.observability.conditions import shareable, system_error_in
from petcd.server.observability.log import Logger
from petcd.server.observability.member_state import MemberState, Phase
from petcd.server.peers.peer_sockets import authenticates_peers
from petcd.server.peers.rafthttp.network import PeerNetwork
from petcd.server.process.certificates import PeerTls
from petcd.server.process.needed_files import (
    CertificateFile,
    NeededFiles,
    certificate_files,
    is_installed,
)
from petcd.storage.datadir import DataDir
from petcd.transport.tls.contexts import ServerTls
from petcd.version import PETCD_VERSION
from petcd.wire.doctor import (
    BackupDirectoryFacts,
    CertificateExpiry,
    ConnectedPeers,
    DiskFacts,
    MemberFacts,
    PeerFacts,
    RoundTrip,
    ScrubFacts,
    Setting,
)
from petcd.wire.member_report import MemberReport, ReportRequest, Section
lazy from petcd.server.backup.service import BackupService


def _settings(config: ServerConfig, files: list[CertificateFile]) -> dict[str, str]:
    """Return the flags that advice needs."""
    paths = {
        **{file.use: file.path for file in files},
        "config-file": config.config_file,
        "data-dir": config.data_dir,
        "wal-dir": config.wal_dir,
        "peer-cert-file": config.peer_tls.cert_file,
        "peer-key-file": config.peer_tls.key_file,
        "backup-dir": config.backup.directory if config.backup else "",
        "backup-key-file": config.backup.key_file if config.backup else "",
    }
    switches = {
        "join": config.join.urls,
        "join-user": config.join.user or config.initial_root_password,
        "join-cert-file": config.join.tls.cert_file != config.client_tls.cert_file,
        "discovery": config.discovery.is_enabled,
        "statefulset": config.statefulset_credentials_dir,
        "installed": is_installed(config),
        "peer-auto-tls": config.peer_auto_tls,
    }
    values = {
        **{name: "true" for name, is_set in switches.items() if is_set},
        **{name: os.path.abspath(path) for name, path in paths.items() if path},
        "name": config.name,
        "initial-advertise-peer-urls": next(iter(config.initial_advertise_peer_urls), ""),
        "listen-client-urls": ",".join(config.listen_client_urls),
        "listen-peer-urls": ",".join(config.listen_peer_urls),
    }
    return {name: printable(value) for name, value in values.items() if value}


def _withhold_weaknesses(facts: MemberFacts) -> None:
    """Remove the condition that would tell an anonymous caller how to log in."""
    facts.conditions = [each for each in facts.conditions if each.code != "empty_passwords"]


def withhold_users(facts: MemberFacts) -> None:
    """Remove the names of the clients' certificates, because only root may list the users."""
    for certificate in facts.client_certificates:
        certificate.name = ""


def _pass_on(done: Callable[[int, bytes], None], report: MemberReport | Exception | None) -> None:
    """Pass a peer's facts to a caller that may not be root."""
    if isinstance(report, MemberReport) and report.facts is not None:
        withhold_users(report.facts)
        done(200, report.facts.encode())
    else:
        done(0, b"")


def withhold_names(facts: MemberFacts, addresses: Sequence[str] = ()) -> None:
    """Remove the names, paths and URLs, except for the client URLs at `addresses`."""
    facts.shared = []
    for certificate in facts.client_certificates:
        certificate.name = certificate.source = ""
    _withhold_weaknesses(facts)
    for each in facts.conditions:
        each.detail, each.path, each.source = system_error_in(each.detail), "", ""
        each.advice = re.sub(r"\S*/\S*", "...", each.advice)
    for setting in facts.state.settings if facts.state else ():
        setting.value = ""
    for peer in facts.state.peers if facts.state else ():
        peer.name, peer.peer_urls, peer.exit_denied_dir = "", [], ""
        peer.error, peer.exit_error = system_error_in(peer.error), system_error_in(peer.exit_error)
        peer.client_urls = _at(addresses, peer.client_urls)
    if facts.state:
        facts.state.silent_urls = _at(addresses, facts.state.silent_urls)


def _at(addresses: Sequence[str], urls: list[str]) -> list[str]:
    return [url for url in urls if url.partition("://")[2] in addresses]


class Running(NamedTuple):
    """The parts of a member whose data is open."""

    engine: Engine
    network: PeerNetwork
    notices: ExitNotices
    backup: "BackupService | None"  # noqa: UP037  (a dataclass would resolve the lazy import)


class OwnFacts:
    """Reports this member's facts until `close`. `running` returns None until the data is open."""

    def __init__(
        self,
        config: ServerConfig,
        state: MemberState,
        *,
        tls: tuple[ServerTls | None, PeerTls],
        running: Callable[[], Running | None],
        samples_disks: bool,
        log: Logger,
    ) -> None:
        self._config, self._state, self._running = config, state, running
        self.clients = ClientCertificates(time.time)
        self._files = certificate_files(config, *tls)
        self._settings = _settings(config, self._files)
        self._certificates()  # A large CA file is parsed now, not while the member serves.
        volumes = Volumes(data=config.data_dir, wal=config.wal_dir)
        sample = partial(read_disks, config.data_dir, volumes)
        self._disks = Sampler(sample) if samples_disks else None
        self._conditions, self._needed = log.conditions, NeededFiles(config, log)
        self._checks = Sampler(self._needed.check) if samples_disks else None
        sizes = DiskSizeWarning(config, log, lambda: running() is not None)
        self._sizes = Sampler(sizes.check) if samples_disks else None
        self._directory: Sampler[BackupDirectoryFacts] | None = None
        if config.backup is not None:
            from petcd.server.health.backup_directory import BackupDirectoryCheck  # optional part

            self._directory = Sampler(BackupDirectoryCheck(config.backup, self._written).sample)

    def close(self) -> None:
        """Stop the threads."""
        for sampler in (self._disks, self._checks, self._sizes, self._directory):
            if sampler is not None:
                sampler.close()

    def note_start(self, data_dir: DataDir | None) -> None:
        """Record whether this start follows a crash, and whether it has repaired data. Blocks."""
        if self._disks is None or data_dir is None:
            return
        disks = self._disks.latest or DiskFacts()  # The next sample may be seconds away.
        record_start(data_dir, time.time())
        disks.unclean_start_ages_s = unclean_start_ages_s(data_dir.path, time.time())
        if self._state.repaired:
            disks.repairs = record_repair(data_dir, self._state.repaired)

    def note_stop(self, data_dir: DataDir | None) -> None:
        """Record a graceful stop. Blocks."""
        if self._disks is not None and data_dir is not None:
            record_stop(data_dir)

    def _written(self) -> str | None:
        running = self._running()
        return running.backup.written_timeline() if running and running.backup else None

    def _certificates(self) -> list[CertificateExpiry]:
        return [expiry for file in self._files if (expiry := file.expiry()) is not None]

    @property
    def member_id(self) -> int:
        """The member's ID, or 0 until the data is loaded."""
        return self._state.member.id if self._state.member else 0

    def check_write(self, verdict: Callable[[str | None], None]) -> None:
        """Call `verdict` with the reason why this member could not store a write, or with None."""
        if (running := self._running()) is None:
            verdict("the data is not loaded")
        elif running.engine.member.holds_proposals:
            held = "writes wait until the members that a forced recovery removed are stopped"
            verdict(held if running.engine.member.fork else "the member has been removed")
        elif running.engine.context.memory.is_short:
            verdict("the member is almost out of memory")
        else:
            running.engine.replication.wal_writer.check(
                2 * self._config.election_timeout_s, verdict
            )

    @property
    def may_have_auth(self) -> bool:
        """Whether authentication is enabled, or may be enabled in data that is not loaded yet."""
        state, config = self._state, self._config
        if state.member is not None and state.member.timeline_id:
            return state.member.applier.users.enabled
        is_new = state.is_empty or (state.member and not state.member.applier.users.enabled)
        defaults = ("", config.client_tls.cert_file, config.peer_client_tls.cert_file)
        joins_as_user = config.join.urls and config.join.tls.cert_file not in defaults
        return not is_new or bool(config.initial_root_password or config.join.user or joins_as_user)

    def user_of(self, common_name: str, token: str) -> str:
        """Return the user of a token or a verified certificate, or "". Without the data, only the
        certificate of root is known."""
        member, running = self._state.member, self._running()
        with suppress(AuthError):
            if token and running:
                return running.engine.runtime.logins.identity(token).user
        exists = common_name == ROOT or bool(member and member.applier.users.has_user(common_name))
        return common_name if exists and self._config.client_tls.client_cert_auth else ""

    def relay(self, member_id: int, done: Callable[[int, bytes], None]) -> None:
        """Ask a peer for its encoded facts, and call `done` with the HTTP status and the body."""
        if running := self._running():
            engine, request = running.engine, ReportRequest(sections=Section.FACTS)
            asking = engine.context.peer_table.ask(member_id, request, MEMBER_TIMEOUT_S)
            engine.tasks.serve(asking, _pass_on, done)
        else:
            done(0, b"")

    def note_exit(self, notice: bytes) -> None:
        """Record a peer's exit notice."""
        if running := self._running():
            running.notices.record(notice)

    def refresh(self, done: Callable[[], None]) -> None:
        """Measure the facts that only doctor needs, and call `done` within a second."""
        if running := self._running():
            running.network.check_links(done)
        else:
            done()

    def shown_to(
        self, *, is_trusted: bool, is_root: bool, addresses: Sequence[str] = ()
    ) -> MemberFacts:
        """Return the facts for a caller that knows the client addresses `addresses`."""
        facts = self.message()
        if self.may_have_auth and not is_trusted:
            withhold_names(facts, addresses)
        elif self.may_have_auth and not is_root:
            withhold_users(facts)
        return facts

    def message(self) -> MemberFacts:
        """Return all current facts."""
        config, member, running = self._config, self._state.member, self._running()
        state = self._state.facts()
        state.settings = [Setting(name=name, value=text) for name, text in self._settings.items()]
        state.peers = [_peer(m, running) for m in member.membership.members()] if member else []
        state.has_users_or_leases = member is not None and _has_users_or_leases(member, config)
        facts = MemberFacts(
            state=state,
            petcd_version=PETCD_VERSION,
            heartbeat_ms=config.heartbeat_ms,
            election_ms=config.election_ms,
            certificates=self._certificates(),
            client_certificates=self.clients.expiring(),
            invalid_settings=sorted({error.setting for error in config.errors}),
            has_open_peer_port=not authenticates_peers(config),
            conditions=self._conditions.active(),
            has_conditions=True,
            shared=[
                Setting(name=name, value=printable(self._needed.digests.get(name, value)))
                for name, value in config.shared
            ],
            disks=self._disks.latest if self._disks else None,
            backup_directory=self._directory.latest if self._directory else None,
        )
        if running is not None:
            _add_running(facts, running, is_ready=state.phase == Phase.READY)
        return facts

    def families(self) -> list[Family]:
        """Return the state, the facts, and the findings that follow from them, as metrics."""
        facts = self.message()
        _withhold_weaknesses(facts)
        text = "1 for each incident finding of petcd doctor that this member's own facts show."
        samples = [(labels, 1) for labels in sorted(own_findings(facts))]
        findings = gauge("petcd_finding", text, samples, by=("code", "severity"))
        return [*self._state.families(), *member_families(facts), findings]


def _has_users_or_leases(member: Member, config: ServerConfig) -> bool:
    users = member.applier.users
    names = {name for bucket in (USERS, ROLES) for name in users.names_from(bucket, b"", 2)}
    initial = {ROOT.encode()} if config.initial_root_password else set()
    return bool(names - initial or len(member.lessor))


def _peer(info: MemberInfo, running: Running | None) -> PeerFacts:
    peer = PeerFacts(
        ID=info.id,
        name=printable(info.name),
        peer_urls=list(map(printable, info.peer_urls)),
        client_urls=list(map(printable, info.client_urls)),
        is_learner=info.is_learner,
        has_started=bool(info.client_urls),
    )
    if running is not None:
        network = running.network
        peer.is_dialed = any(network.is_streaming_from(info.id, url) for url in info.peer_urls)
        peer.is_one_way = network.is_one_way(info.id)
        peer.last_stop = network.last_stop(info.id)
        error, peer.has_tls_error = network.probe_error(info.id)
        peer.error = shareable(error)
        notice = running.notices.by_id.get(info.id, Notice())
        peer.exit_fault, peer.exit_case = notice.fault, notice.case
        peer.exit_denied_dir, peer.exit_error = notice.denied_dir, notice.error
    return peer


def _add_running(facts: MemberFacts, running: Running, *, is_ready: bool) -> None:
    engine, network, _, backup = running
    status, sync_s = status_message(engine.runtime), engine.management.leadership.measure_sync_s()
    ids = [each.id for each in engine.member.membership.members() if each.id != engine.member.id]
    connected = [each for each in ids if network.active_since_s(each) is not None]
    facts.is_complete = True
    facts.status, facts.etcd_version = status if is_ready else None, status.version
    facts.sync_us = None if sync_s is None else round(sync_s * 1e6)
    facts.round_trips = [
        RoundTrip(ID=peer_id, time_us=round(time_s * 1e6))
        for peer_id, time_s in network.round_trips_s().items()
    ]
    facts.backup = None if backup is None else backup.facts()
    facts.quota_full_in_s = engine.retention.full_in_s()
    facts.has_auth = engine.member.applier.users.enabled
    facts.scrub = ScrubFacts(
        age_s=round(engine.replication.scrub.age_s),
        interval_s=round(engine.context.config.scrub_interval_s),
    )
    facts.connected = ConnectedPeers(IDs=connected, known=len(ids))
    facts.membership_waiting = engine.autopilot.reconciler.pending
