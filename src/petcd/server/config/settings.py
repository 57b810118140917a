"""Builds the `ServerConfig` from flags, `ETCD_*` variables or a YAML file, with etcd's checks.

`sources` combines the sources, and `protection` handles the mistakes in protective settings.
Every problem raises a `ConfigError` with a one-line message and an exit code.
"""

import os
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from typing import Any
from urllib.parse import urlsplit

from petcd.base.frozen import Frozen
from petcd.base.go_text.strings import trim_space
from petcd.server.config.auth_token import AuthConfig, auth_config, notes_on_tokens
from petcd.server.config.backup_flags import BackupConfig, backup_config
from petcd.server.config.checks import check, reject_unsupported
from petcd.server.config.fallbacks import apply_fallbacks
from petcd.server.config.feature_gates import GATES, apply_gates
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError, Mistake, Settings
from petcd.server.config.flag_values import is_secure
from petcd.server.config.log_flags import Rotation, log_rotation
from petcd.server.config.overload_flags import read_limits
from petcd.server.config.password_sources import initial_root_password
from petcd.server.config.protection import find_mistakes, reject_without_data
from petcd.server.config.shared_settings import shared_settings
from petcd.server.config.sources import read_settings
from petcd.server.config.tls_checks import makes_certificates, notes_on_tls
from petcd.transport.tls.contexts import TlsSettings


class ProxyConfig(Frozen):
    """The v2 proxy settings.

    `mode` is "off", "on" or "readonly". `tls` holds the TLS settings for the proxy's connections to
    members.
    """

    mode: str
    failure_wait_ms: int
    refresh_interval_ms: int
    dial_timeout_ms: int
    write_timeout_ms: int
    read_timeout_ms: int
    tls: TlsSettings


class PagesConfig(Frozen):
    """Which web pages may call the HTTP (non-gRPC) endpoints under /v3/ from a browser.

    The endpoints accept requests from pages whose origin is in `origins`. They also accept requests
    from pages that the member itself serves, such as the web console. `hosts` lists the member's
    own host names, by which it recognizes the pages that it serves.
    """

    origins: tuple[str, ...]
    hosts: tuple[str, ...]


class DiscoveryConfig(Frozen):
    """The cluster discovery settings.

    Discovery uses a v2 URL, v3 endpoints with a token, or a DNS domain. The fields for all three
    methods are empty if the members are listed statically. `fallback` is the value of
    --discovery-fallback: "proxy" or "exit".
    """

    url: str
    fallback: str
    http_proxy: str
    srv_domain: str
    srv_name: str
    token: str
    endpoints: tuple[str, ...]
    dial_timeout_s: float
    request_timeout_s: float
    tls: TlsSettings
    """The TLS settings for connections to `endpoints`."""
    verify: bool
    secure: bool
    """Whether endpoints without a scheme are reached with TLS."""
    user: str
    password: str = field(repr=False)

    @property
    def is_enabled(self) -> bool:
        """Whether any discovery method is configured."""
        return bool(self.url or self.endpoints or self.srv_domain)


class JoinConfig(Frozen):
    """The client URLs of the cluster to join (empty without --join), and the credentials."""

    urls: tuple[str, ...]
    user: str
    password: str = field(repr=False)
    password_file: str
    tls: TlsSettings
    verify: bool = True
    """Whether the servers' certificates are verified."""


class TracingConfig(Frozen):
    """The tracing settings: the collector, the names that identify this member, and sampling."""

    address: str
    service_name: str
    instance_id: str
    samples_per_million: int


class ServerConfig(Frozen):
    """The validated configuration of a server.

    The name of each duration field ends in its unit, such as `_s` for seconds.
    """

    name: str
    data_dir: str
    wal_dir: str
    snapshot_count: int
    heartbeat_ms: int
    election_ms: int
    raft_timeouts_s: tuple[float, float]
    """The read timeout and the write timeout of peer connections."""
    scrub_interval_s: float
    corrupt_check_time_s: float
    initial_corrupt_check: bool
    compact_hash_check_time_s: float
    """The interval for comparing compaction hashes between members. 0 disables the check."""
    listen_peer_urls: tuple[str, ...]
    listen_client_urls: tuple[str, ...]
    listen_client_http_urls: tuple[str, ...]
    listen_metrics_urls: tuple[str, ...]
    initial_advertise_peer_urls: tuple[str, ...]
    advertise_client_urls: tuple[str, ...]
    initial_cluster: str
    initial_cluster_state: str
    initial_cluster_token: str
    join: JoinConfig
    bootstrap_only: bool
    bootstrap_expect: int
    remove_dead_members_after_s: float
    min_cluster_size: int
    statefulset_credentials_dir: str
    max_wals: int
    quota_backend_bytes: int
    backend_batch_interval_s: float  # 0 lets the load decide
    backend_batch_limit: int
    max_txn_ops: int
    max_request_bytes: int
    max_concurrent_streams: int
    memory_budget_bytes: int
    user_rate_limits: Mapping[str, int] = field(hash=False)
    prefix_bytes_limits: Mapping[str, int] = field(hash=False)
    prefix_keys_limits: Mapping[str, int] = field(hash=False)
    keepalive_min_time_s: float
    keepalive_interval_s: float
    keepalive_timeout_s: float
    pre_vote: bool
    leader_priority: int
    leader_hold_down_s: float
    reuse_port: bool
    strict_reconfig_check: bool
    max_learners: int
    initial_election_tick_advance: bool
    force_new_cluster: bool
    take_over: bool
    etcd_version: str
    auto_compaction_mode: str
    auto_compaction_retention: str
    snapshot_catchup_entries: int
    watch_progress_interval_s: float
    warning_apply_s: float
    warning_unary_request_s: float
    request_accounting: bool
    lease_checkpoint: bool
    auth: AuthConfig
    require_auth: bool
    client_tls: TlsSettings
    peer_tls: TlsSettings
    peer_client_tls: TlsSettings
    auto_tls: bool
    peer_auto_tls: bool
    self_signed_years: int
    cors: tuple[str, ...]
    enable_v2: bool
    v2_guest_access: bool
    enable_grpc_gateway: bool
    console: bool
    host_whitelist: tuple[str, ...]
    pages: PagesConfig
    metrics: str
    log_level: str
    log_format: str
    log_outputs: tuple[str, ...]
    log_rotation: Rotation | None
    audit_log: str
    unsafe_no_fsync: bool
    proxy: ProxyConfig
    discovery: DiscoveryConfig
    tracing: TracingConfig | None
    backup: BackupConfig | None
    initial_root_password: str = field(default="", repr=False)
    config_file: str = field(default="", compare=False)
    arguments: tuple[str, ...] = field(default=(), compare=False, repr=False)
    """The command line, with which `config_file` can be read again."""
    shared: tuple[tuple[str, str], ...] = field(default=(), compare=False, repr=False)
    """The settings that should be equal on all members (`shared_settings`)."""
    fingerprints: frozenset[tuple[str, int]] = field(default=frozenset(), compare=False, repr=False)
    """Each flag with a hash of its text, to compare two readings in one process."""
    notes: tuple[str, ...] = field(default=(), compare=False)
    """The warnings to log."""
    errors: tuple[Mistake, ...] = field(default=(), compare=False)
    """The mistakes in protective settings with which only a member that has data may start."""

    @property
    def request_timeout_s(self) -> float:
        """The request timeout: five seconds plus two election timeouts, as in etcd."""
        return 5.0 + 2 * self.election_ms / 1000

    @property
    def heartbeat_s(self) -> float:
        """The heartbeat interval."""
        return self.heartbeat_ms / 1000

    @property
    def election_timeout_s(self) -> float:
        """The election timeout."""
        return self.election_ms / 1000

    @property
    def peer_dial_timeout_s(self) -> float:
        """The timeout for connecting to a peer: 1 s plus the election timeout, as in etcd."""
        return 1.0 + self.election_timeout_s

    @property
    def message_bytes_max(self) -> int:
        """The gRPC receive limit: the request size limit plus 512 KiB, as in etcd."""
        return self.max_request_bytes + 512 * 1024

    @property
    def features(self) -> dict[tuple[str, str], bool]:
        """The state of each etcd feature gate, keyed by (name, stage).

        The states describe what the member actually does, regardless of the gates requested.
        """
        is_on = {
            "CompactHashCheck": self.compact_hash_check_time_s > 0,
            "FastLeaseKeepAlive": True,
            "InitialCorruptCheck": self.initial_corrupt_check,
            "LeaseCheckpoint": self.lease_checkpoint,
            "LeaseCheckpointPersist": self.lease_checkpoint,
            "PriorityRequest": True,
        }
        return {(name, gate.stage): is_on.get(name, False) for name, gate in GATES.items()}


def load_config(arguments: Sequence[str], environment: Mapping[str, str]) -> ServerConfig:
    """Read and validate the configuration from all sources. Raises ConfigError."""
    settings, notes = read_settings(arguments, environment)
    try:
        return replace(_validated(settings, notes, environment), arguments=tuple(arguments))
    except ConfigError:
        if not settings.misplaced_secret:
            raise
    raise ConfigError(settings.misplaced_secret)


def _validated(
    settings: Settings, notes: list[str], environment: Mapping[str, str]
) -> ServerConfig:
    notes += apply_gates(settings) + apply_fallbacks(settings)
    notes += notes_on_tokens(settings)
    notes += reject_unsupported(settings) + notes_on_tls(settings)
    check(settings)
    config, password = build(settings, notes), initial_root_password(settings, environment)
    if password and "require-auth" not in settings.given:
        config = replace(config, require_auth=True)
    if password and not (config.join.user or settings.text("join-cert-file")):
        config = replace(config, join=_as_root(config.join, password))
    mistakes = find_mistakes(settings, has_root_password=bool(password))
    errors = [each for each in mistakes if each.is_error]
    # A member that joins or takes over a cluster may need that cluster's password, whatever it is.
    # If the member bootstraps after all, `reject_placeholder` stops it.
    has_member = os.path.isdir(os.path.join(config.data_dir, "member"))
    may_exist = config.join.urls or config.initial_cluster_state == "existing" or has_member
    fatal = [each for each in errors if not (each.is_placeholder and may_exist)]
    reject_without_data(fatal, config.data_dir, config.wal_dir)
    notes += dict.fromkeys(each.text for each in mistakes if not each.is_error)
    config = replace(
        config, config_file=settings.text("config-file"), shared=shared_settings(settings)
    )
    config = replace(config, fingerprints=frozenset((n, hash(settings.text(n))) for n in FLAGS))
    return replace(config, initial_root_password=password, notes=tuple(notes), errors=tuple(errors))


def _as_root(join: JoinConfig, password: str) -> JoinConfig:
    """Return `join` with the root user's credentials. Raises ConfigError."""
    if not join.verify and any(map(is_secure, join.urls)):
        raise ConfigError(
            "--join cannot send the root password to members with --auto-tls, whose certificates "
            "cannot be verified; use --cert-file and --join-trusted-ca-file"
        )
    return replace(join, user="root", password=password)


def build(settings: Settings, notes: list[str]) -> ServerConfig:
    """Build the typed configuration from validated settings, and fill in derived defaults.

    The function exceeds the usual length, so that mypy sees the name of every field.
    """
    value, given = settings.value, settings.given
    return ServerConfig(
        name=settings.text("name"),
        data_dir=settings.text("data-dir") or f"{settings.text('name')}.etcd",
        wal_dir=settings.text("wal-dir"),
        snapshot_count=value("snapshot-count"),
        heartbeat_ms=value("heartbeat-interval"),
        election_ms=value("election-timeout"),
        raft_timeouts_s=(value("raft-read-timeout"), value("raft-write-timeout")),
        scrub_interval_s=value("scrub-interval"),
        corrupt_check_time_s=value("corrupt-check-time"),
        initial_corrupt_check=value("initial-corrupt-check"),
        compact_hash_check_time_s=_compact_hash_check_time_s(settings),
        listen_peer_urls=_listen_urls(settings, "listen-peer-urls"),
        listen_client_urls=_listen_urls(settings, "listen-client-urls"),
        listen_client_http_urls=_listen_urls(settings, "listen-client-http-urls"),
        listen_metrics_urls=_listen_urls(settings, "listen-metrics-urls"),
        initial_advertise_peer_urls=value("initial-advertise-peer-urls"),
        advertise_client_urls=value("advertise-client-urls"),
        initial_cluster=_initial_cluster(settings),
        initial_cluster_state=settings.text("initial-cluster-state"),
        initial_cluster_token=settings.text("initial-cluster-token"),
        join=_join_config(settings),
        bootstrap_only=value("bootstrap-only"),
        bootstrap_expect=value("bootstrap-expect"),
        remove_dead_members_after_s=value("remove-dead-members-after"),
        min_cluster_size=value("min-cluster-size"),
        statefulset_credentials_dir=settings.text("statefulset-credentials-dir"),
        leader_priority=value("leader-priority"),
        leader_hold_down_s=value("leader-hold-down"),
        max_wals=value("max-wals"),
        quota_backend_bytes=value("quota-backend-bytes"),
        backend_batch_interval_s=value("backend-batch-interval"),
        backend_batch_limit=value("backend-batch-limit"),
        max_txn_ops=value("max-txn-ops"),
        max_request_bytes=value("max-request-bytes"),
        max_concurrent_streams=value("max-concurrent-streams"),
        memory_budget_bytes=value("memory-budget-bytes"),
        user_rate_limits=read_limits(value("user-rate-limits")),
        prefix_bytes_limits=read_limits(value("prefix-bytes-limits")),
        prefix_keys_limits=read_limits(value("prefix-keys-limits")),
        keepalive_min_time_s=value("grpc-keepalive-min-time"),
        keepalive_interval_s=value("grpc-keepalive-interval"),
        keepalive_timeout_s=value("grpc-keepalive-timeout"),
        pre_vote=value("pre-vote"),
        reuse_port=value("socket-reuse-port"),
        strict_reconfig_check=value("strict-reconfig-check"),
        max_learners=value("max-learners"),
        initial_election_tick_advance=value("initial-election-tick-advance"),
        force_new_cluster=value("force-new-cluster"),
        take_over=value("take-over"),
        etcd_version=settings.text("etcd-version"),
        auto_compaction_mode=settings.text("auto-compaction-mode"),
        auto_compaction_retention=settings.text("auto-compaction-retention"),
        snapshot_catchup_entries=value("snapshot-catchup-entries"),
        watch_progress_interval_s=value("watch-progress-notify-interval"),
        warning_apply_s=value("warning-apply-duration"),
        warning_unary_request_s=value("warning-unary-request-duration"),
        request_accounting=value("request-accounting"),
        lease_checkpoint=value("enable-lease-checkpoint"),
        auth=auth_config(settings),
        require_auth=value("require-auth"),
        client_tls=_listener_tls(settings, ""),
        peer_tls=_peer_tls(settings),
        peer_client_tls=_peer_client_tls(settings),
        auto_tls=makes_certificates(settings, ""),
        peer_auto_tls=makes_certificates(settings, "peer-"),
        self_signed_years=value("self-signed-cert-validity"),
        cors=value("cors"),
        # Disabling the gateway closes the keys to HTTP clients in etcd, so it does here too.
        enable_v2=value("enable-v2" if "enable-v2" in given else "enable-grpc-gateway"),
        v2_guest_access=value("v2-guest-access"),
        enable_grpc_gateway=value("enable-grpc-gateway"),
        console=value("console"),
        host_whitelist=value("host-whitelist"),
        pages=_pages_config(settings),
        metrics=settings.text("metrics"),
        log_level=settings.text("log-level"),
        log_format=settings.text("log-format"),
        log_outputs=value("log-outputs"),
        log_rotation=log_rotation(settings),
        audit_log=settings.text("audit-log"),
        unsafe_no_fsync=value("unsafe-no-fsync"),
        proxy=_proxy_config(settings),
        discovery=_discovery_config(settings),
        tracing=_tracing_config(settings),
        backup=_backup_config(settings),
        notes=tuple(notes),
    )


def _compact_hash_check_time_s(settings: Settings) -> float:
    is_on = settings.value("compact-hash-check-enabled")
    return float(settings.value("compact-hash-check-time")) if is_on else 0.0


def _join_config(settings: Settings) -> JoinConfig:
    """Return the --join settings. The TLS files default to the files that a v2 proxy would use."""
    tls = _proxy_tls(settings)
    if cert_file := settings.text("join-cert-file"):
        tls = replace(tls, cert_file=cert_file, key_file=settings.text("join-key-file"))
    if ca_file := settings.text("join-trusted-ca-file"):
        tls = replace(tls, trusted_ca_file=ca_file)
    # Self-signed members cannot verify each other. A password never goes to an unverified server.
    is_self_signed = makes_certificates(settings, "") and makes_certificates(settings, "peer-")
    return JoinConfig(
        urls=settings.value("join"),
        user=settings.text("join-user"),
        password=settings.text("join-password"),
        password_file=settings.text("join-password-file"),
        tls=tls,
        verify=bool(not is_self_signed or tls.trusted_ca_file or settings.text("join-user")),
    )


def _initial_cluster(settings: Settings) -> str:
    """Return --initial-cluster, which defaults to a cluster of only this member."""
    if "initial-cluster" in settings.given:
        return settings.text("initial-cluster")
    name, urls = settings.text("name"), settings.value("initial-advertise-peer-urls")
    return ",".join(f"{name}={url}" for url in urls)


def _listen_urls(settings: Settings, flag: str) -> tuple[str, ...]:
    """Return the listen URLs without duplicates, so that each address gets one socket."""
    return tuple(dict.fromkeys(settings.value(flag)))


def _pages_config(settings: Settings) -> PagesConfig:
    """Decide which web pages may call the HTTP (non-gRPC) endpoints under /v3/ from a browser.

    --host-whitelist counts only if the user set it, because its default, `*`, would allow DNS
    rebinding.
    """
    urls = (*settings.value("listen-client-urls"), *settings.value("advertise-client-urls"))
    allowed = settings.value("host-whitelist") if "host-whitelist" in settings.given else ()
    return PagesConfig(
        origins=settings.value("cors"),
        hosts=(*(urlsplit(url).hostname or "" for url in urls), *allowed),
    )


def _listener_tls(settings: Settings, prefix: str) -> TlsSettings:
    """Return listener settings. `prefix` is "" for clients and metrics, or "peer-" for peers."""
    side = prefix or "client-"
    return TlsSettings(
        cert_file=settings.text(f"{prefix}cert-file"),
        key_file=settings.text(f"{prefix}key-file"),
        trusted_ca_file=settings.text(f"{prefix}trusted-ca-file"),
        client_cert_auth=settings.value(f"{prefix}client-cert-auth"),
        crl_file=settings.text(f"{side}crl-file"),
        min_version=settings.text("tls-min-version"),
        max_version=settings.text("tls-max-version"),
        cipher_suites=settings.value("cipher-suites"),
        allowed_hostnames=_names(settings, f"{side}cert-allowed-hostname"),
    )


def _peer_tls(settings: Settings) -> TlsSettings:
    """Return the TLS settings of the peer listeners."""
    return replace(
        _listener_tls(settings, "peer-"),
        allowed_cns=_names(settings, "peer-cert-allowed-cn"),
        check_source=not settings.value("peer-skip-client-san-verification"),
    )


def _peer_client_tls(settings: Settings) -> TlsSettings:
    """Return the TLS settings for dialing peers.

    The member presents --peer-client-cert-file if it is set, and otherwise --peer-cert-file.
    """
    own = "peer-client-" if settings.text("peer-client-cert-file") else "peer-"
    return replace(
        _peer_tls(settings),
        cert_file=settings.text(f"{own}cert-file"),
        key_file=settings.text(f"{own}key-file"),
    )


def _proxy_tls(settings: Settings) -> TlsSettings:
    """Return the TLS settings with which a v2 proxy dials members.

    The proxy presents --client-cert-file if set, otherwise --cert-file. If neither is set, it
    presents --peer-client-cert-file or --peer-cert-file, because old proxy configurations have only
    the peer flags.
    """
    roles = ("client-", "", "peer-client-", "peer-")
    role = next((role for role in roles if settings.text(f"{role}cert-file")), "")
    return TlsSettings(
        cert_file=settings.text(f"{role}cert-file"),
        key_file=settings.text(f"{role}key-file"),
        trusted_ca_file=settings.text("trusted-ca-file") or settings.text("peer-trusted-ca-file"),
        min_version=settings.text("tls-min-version"),
        max_version=settings.text("tls-max-version"),
        cipher_suites=settings.value("cipher-suites"),
    )


def _names(settings: Settings, flag: str) -> tuple[str, ...]:
    return tuple(trim_space(name) for name in settings.text(flag).split(",") if trim_space(name))


def _proxy_config(settings: Settings) -> ProxyConfig:
    return ProxyConfig(
        mode=settings.text("proxy"),
        failure_wait_ms=settings.value("proxy-failure-wait"),
        refresh_interval_ms=settings.value("proxy-refresh-interval"),
        dial_timeout_ms=settings.value("proxy-dial-timeout"),
        write_timeout_ms=settings.value("proxy-write-timeout"),
        read_timeout_ms=settings.value("proxy-read-timeout"),
        tls=_proxy_tls(settings),
    )


def _discovery_config(settings: Settings) -> DiscoveryConfig:
    cert, key, ca = (settings.text(f"discovery-{name}") for name in ("cert", "key", "cacert"))
    user, _, password = settings.text("discovery-user").partition(":")
    trusts_all = settings.value("discovery-insecure-skip-tls-verify")
    is_plain = settings.value("discovery-insecure-transport")
    return DiscoveryConfig(
        url=settings.text("discovery"),
        fallback=settings.text("discovery-fallback"),
        http_proxy=settings.text("discovery-proxy"),
        srv_domain=settings.text("discovery-srv"),
        srv_name=settings.text("discovery-srv-name"),
        token=settings.text("discovery-token"),
        endpoints=settings.value("discovery-endpoints"),
        dial_timeout_s=settings.value("discovery-dial-timeout"),
        request_timeout_s=settings.value("discovery-request-timeout"),
        tls=TlsSettings(cert_file=cert, key_file=key, trusted_ca_file=ca),
        verify=not trusts_all,
        user=user,
        password=settings.text("discovery-password") or password,
        secure=bool(cert or key or ca or trusts_all or not is_plain),
    )


def _backup_config(settings: Settings) -> BackupConfig | None:
    try:
        return backup_config(settings.value, settings.given)
    except ValueError as error:
        raise ConfigError(str(error)) from None


def _tracing_config(settings: Settings) -> TracingConfig | None:
    if not settings.value("enable-distributed-tracing"):
        return None
    return TracingConfig(
        address=settings.text("distributed-tracing-address"),
        service_name=settings.text("distributed-tracing-service-name"),
        instance_id=settings.text("distributed-tracing-instance-id"),
        samples_per_million=settings.value("distributed-tracing-sampling-rate"),
    )


def default_config(data_dir: str, **changes: Any) -> ServerConfig:
    """Return the default configuration with `changes` applied, for embedding and tests."""
    return replace(build(Settings(), []), data_dir=data_dir, **changes)
