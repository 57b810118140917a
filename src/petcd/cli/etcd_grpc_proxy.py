"""`etcd grpc-proxy start`: parses etcd's flags and runs the gRPC proxy.

`petcd.proxy.grpc.services` describes how the proxy handles each call.
"""

import os
import sys
from collections.abc import Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from petcd.base.go_text.units import SECOND
from petcd.base.guards import LENIENT
from petcd.cli.ctl.protection import check_plaintext
from petcd.cli.etcd_gateway import (
    StartupError,
    find_remotes,
    flags_of_start,
    listen_address,
    reject_loops,
    warn_of_mistakes,
)
from petcd.cli.framework.flags import BOOL, DURATION, INT, STRING, STRINGS, UINT, Flag, FlagSet
from petcd.cli.framework.go_usage import group_help, usage_of
from petcd.cli.serving import serve
from petcd.client.aio.connection import KEEPALIVE_S, KEEPALIVE_TIMEOUT_S
from petcd.client.settings import Tls
from petcd.client.srv import LookupFailed
from petcd.client.tls import ClientTls
from petcd.proxy.grpc.server import GrpcProxy
from petcd.proxy.grpc.services import DIAL_TIMEOUT_S, GrpcProxySettings
from petcd.proxy.member_connections import DialSettings
from petcd.proxy.remotes import Remote
from petcd.proxy.srv_endpoints import remote_of
from petcd.proxy.tls import ProxyTls
from petcd.server.config.tls_checks import YEARS_MAX
from petcd.server.observability.log import Logger
from petcd.server.process.self_signed import self_signed
from petcd.transport.options import TransportLimits
from petcd.transport.tls import contexts as tls_contexts
from petcd.transport.tls.cipher_suites import warnings_about
from petcd.transport.tls.contexts import VERSIONS, ServerTls, TlsError, TlsSettings
lazy from petcd.transport.tls.pem_files import read_certificates

_EVERYWHERE = ("", "0.0.0.0", "::")
GRPC_OVERHEAD_BYTES = 512 << 10
"""An allowance for gRPC overhead, which the proxy adds to --max-send-bytes. A member adds the same
allowance to its own request size limit."""

_USED = (
    Flag("listen-addr", STRING, "127.0.0.1:23790", "listen address", guard=None),
    Flag(
        "endpoints",
        STRINGS,
        ["127.0.0.1:2379"],
        "the members' client addresses, separated by commas",
        guard=None,
    ),
    Flag(
        "advertise-client-url",
        STRING,
        "127.0.0.1:23790",
        "proxy address that clients get in the member list; if unset, --listen-addr is used",
        guard=None,
    ),
    Flag("namespace", STRING, "", "prefix that the proxy adds to every key", guard=LENIENT),
    Flag(
        "discovery-srv",
        STRING,
        "",
        "DNS domain whose SRV records list the cluster endpoints",
        guard=None,
    ),
    Flag(
        "discovery-srv-name",
        STRING,
        "",
        "suffix of the SRV service name for --discovery-srv",
        guard=None,
    ),
    Flag(
        "insecure-discovery",
        BOOL,
        False,
        "also use discovered endpoints that TLS does not verify",
        guard=LENIENT,
    ),
    Flag(
        "max-send-bytes", INT, 1536 << 10, "maximum size of a client request in bytes", guard=None
    ),
    Flag(
        "grpc-keepalive-min-time",
        DURATION,
        5 * SECOND,
        "minimum interval that clients must leave between keepalive pings",
        guard=None,
    ),
    Flag(
        "grpc-keepalive-interval",
        DURATION,
        7200 * SECOND,
        "interval between keepalive pings to clients",
        guard=None,
    ),
    Flag(
        "grpc-keepalive-timeout",
        DURATION,
        20 * SECOND,
        "time to wait for a client to acknowledge a keepalive ping",
        guard=None,
    ),
    Flag(
        "max-concurrent-streams",
        UINT,
        TransportLimits().max_concurrent_streams,
        "maximum number of concurrent gRPC streams per client connection",
        guard=None,
    ),
    Flag(
        "max-recv-bytes",
        INT,
        (1 << 31) - 1,
        "maximum size of a member's response in bytes",
        guard=None,
    ),
    Flag(
        "dial-keepalive-time",
        DURATION,
        0,
        "idle time before the proxy pings a member; 0 means 10s, which is also the minimum",
        guard=None,
    ),
    Flag(
        "dial-keepalive-timeout",
        DURATION,
        20 * SECOND,
        "time to wait for a member to acknowledge a keepalive ping",
        guard=None,
    ),
    Flag(
        "permit-without-stream",
        BOOL,
        False,
        "send keepalive pings to members even when no calls are open",
        guard=None,
    ),
    Flag(
        "endpoints-auto-sync-interval",
        DURATION,
        0,
        "interval for refreshing the endpoints from the member list; 0 disables refreshing",
        guard=None,
    ),
    Flag("metrics-addr", STRING, "", "additional URL that serves /metrics and /health", guard=None),
    Flag(
        "resolver-prefix",
        STRING,
        "",
        "key prefix under which proxies register for discovery",
        guard=None,
    ),
    Flag(
        "resolver-ttl",
        INT,
        0,
        "TTL in seconds of the proxy's registration under --resolver-prefix",
        guard=None,
    ),
    Flag(
        "experimental-leasing-prefix",
        STRING,
        "",
        "key prefix for the leasing cache, which serves linearizable reads from the proxy",
        guard=None,
    ),
    Flag(
        "experimental-serializable-ordering",
        BOOL,
        False,
        "guarantee monotonic reads: never return a revision older than one a client has seen",
        guard=None,
    ),
    Flag("cacert", STRING, "", "CA file for verifying members' certificates", guard=LENIENT),
    Flag("cert", STRING, "", "TLS client certificate for connections to members", guard=LENIENT),
    Flag("key", STRING, "", "private key file for --cert", guard=LENIENT),
    Flag(
        "insecure-skip-tls-verify",
        BOOL,
        False,
        "do not verify members' certificates (for testing only)",
        guard=LENIENT,
    ),
    Flag(
        "cert-file", STRING, "", "TLS server certificate; clients must then use TLS", guard=LENIENT
    ),
    Flag("key-file", STRING, "", "private key file for --cert-file", guard=LENIENT),
    Flag(
        "trusted-ca-file",
        STRING,
        "",
        "CA file for verifying clients, which must then present a certificate (mTLS)",
        guard=LENIENT,
    ),
    Flag(
        "client-crl-file",
        STRING,
        "",
        "revocation list (CRL) for client certificates",
        guard=LENIENT,
    ),
    Flag(
        "listen-cipher-suites",
        STRINGS,
        [],
        "TLS 1.2 cipher suites for client connections",
        guard=LENIENT,
    ),
    Flag(
        "tls-min-version",
        STRING,
        "TLS1.2",
        "minimum TLS version for client connections: TLS1.2 or TLS1.3",
        guard=LENIENT,
    ),
    Flag(
        "tls-max-version",
        STRING,
        "",
        "maximum TLS version for client connections; empty means no limit",
        guard=None,
    ),
    Flag(
        "auto-tls",
        BOOL,
        False,
        "serve clients over TLS with a self-signed certificate",
        guard=LENIENT,
    ),
    Flag(
        "self-signed-cert-validity",
        INT,
        1,
        "validity of the --auto-tls certificate in years",
        guard=None,
    ),
    Flag(
        "data-dir", STRING, "default.proxy", "directory for the --auto-tls certificate", guard=None
    ),
    Flag("debug", BOOL, False, "enable debug logging", guard=None),
)
_WITHOUT_EFFECT = (
    Flag("enable-pprof", BOOL, False, "accepted for compatibility; has no effect", guard=None),
)
FLAGS = (*_USED, *_WITHOUT_EFFECT)

GROUP_HELP = group_help("grpc-proxy", "forward v3 API calls to the members", "start the grpc proxy")
USAGE = usage_of("etcd grpc-proxy start", FLAGS)


def run(words: Sequence[str]) -> int:
    """Run `etcd grpc-proxy WORDS`; returns the exit code."""
    flags = flags_of_start(words, FLAGS, GROUP_HELP, f"start the grpc proxy\n\n{USAGE}")
    if isinstance(flags, int):
        return flags
    log = Logger(
        level="debug" if flags.boolean("debug") else "info", style="json", outputs=("default",)
    )
    try:
        host, port = listen_address(flags.string("listen-addr"))
        remotes = find_remotes(flags, log, "cacert")
        reject_loops(remotes, host, port)
        settings = settings_of(flags, host, port, urls_of(flags, remotes), log)
        check_combinations(flags)
        warn_of_mistakes(flags, log)
        serve(GrpcProxy(settings, log), log)
    except (StartupError, LookupFailed, TlsError) as error:
        sys.stderr.write(f"{error}\n")
        return 1
    except OSError as error:
        sys.stderr.write(f"{error.strerror or error}\n")
        return 1
    return 0


def check_combinations(flags: FlagSet) -> None:
    """Record the TLS flags that other flags leave without effect."""
    check_plaintext(flags, flags.strings("endpoints"), ("cacert", "cert", "key"))
    has_tls = flags.string("cert-file") or flags.boolean("auto-tls")
    for name, needed, is_met in (
        ("client-crl-file", "trusted-ca-file", flags.string("trusted-ca-file")),
        ("listen-cipher-suites", "cert-file", has_tls),
        ("tls-min-version", "cert-file", has_tls),
    ):
        if flags.get(name) != flags.flags[name].default and not is_met:
            flags.note_mistake(flags.flags[name], f"--{name} protects nothing without --{needed}")


def settings_of(
    flags: FlagSet, host: str, port: int, urls: Sequence[str], log: Logger
) -> GrpcProxySettings:
    """Validate the flags and build the proxy's settings. Raises StartupError or TlsError."""
    prefix, ttl_s = flags.string("resolver-prefix"), flags.integer("resolver-ttl")
    if prefix and ttl_s < 1:
        raise StartupError(f"invalid resolver-ttl {ttl_s}")
    if ttl_s > 0 and not prefix:
        raise StartupError('invalid resolver-prefix ""')
    if prefix and not advertised(flags):
        raise StartupError('invalid advertise-client-url ""')
    if host in _EVERYWHERE and "advertise-client-url" not in flags.given:
        if prefix:
            raise StartupError(
                f"--resolver-prefix with --listen-addr {flags.string('listen-addr')} needs "
                "--advertise-client-url HOST:PORT, the address at which clients reach this proxy"
            )
        log.warn(
            "the member list advertises a wildcard address that clients cannot connect to",
            address=flags.string("listen-addr"),
            advice="set --advertise-client-url HOST:PORT",
        )
    verify = not flags.boolean("insecure-skip-tls-verify")
    ca, cert, key = map(flags.string, ("cacert", "cert", "key"))
    ca = ca if verify else ""  # As in etcd, --insecure-skip-tls-verify overrides --cacert.
    return GrpcProxySettings(
        urls=urls,
        host=host,
        port=port,
        limits=limits_of(flags),
        dialing=dialling_of(flags),
        tls=tls_of(flags, urls, log),
        files=Tls(ca=ca, cert=cert, key=key, verify=verify) if _is_secured(urls) else None,
        metrics_url=metrics_url(flags),
        namespace=os.fsencode(flags.string("namespace")),
        advertise_client_url=advertised(flags),
        resolver_prefix=prefix,
        resolver_ttl_s=ttl_s,
        auto_sync_interval_s=flags.seconds("endpoints-auto-sync-interval"),
        leasing_prefix=flags.string("experimental-leasing-prefix"),
        serializable_ordering=flags.boolean("experimental-serializable-ordering"),
    )


def _is_secured(urls: Sequence[str]) -> bool:
    return any(url.startswith("https://") for url in urls)


def metrics_url(flags: FlagSet) -> str:
    """Return the validated --metrics-addr URL, which may be empty. Raises StartupError."""
    url = flags.string("metrics-addr")
    try:
        parts = urlsplit(url)
        is_usable = parts.scheme in ("http", "https") and parts.hostname and parts.port
    except ValueError:
        is_usable = False
    if url and not is_usable:
        raise StartupError(
            f"--metrics-addr must be a URL such as http://127.0.0.1:2381, not {url!r}"
        )
    if url.startswith("https://") and not (flags.string("cert-file") or flags.boolean("auto-tls")):
        raise StartupError("--metrics-addr with https:// needs --cert-file and --key-file")
    return url


def dialling_of(flags: FlagSet) -> DialSettings:
    """Build the settings for connections to members."""
    return DialSettings(
        DIAL_TIMEOUT_S,
        keepalive_s=max(flags.seconds("dial-keepalive-time"), KEEPALIVE_S),
        keepalive_timeout_s=flags.seconds("dial-keepalive-timeout") or KEEPALIVE_TIMEOUT_S,
        pings_idle=flags.boolean("permit-without-stream"),
        response_bytes_max=flags.integer("max-recv-bytes") or DialSettings().response_bytes_max,
    )


def advertised(flags: FlagSet) -> str:
    """Return the address that the proxy advertises to clients."""
    given = "advertise-client-url" in flags.given
    return flags.string("advertise-client-url" if given else "listen-addr")


def urls_of(flags: FlagSet, remotes: Sequence[Remote]) -> list[str]:
    """Return the endpoints as URLs.

    An endpoint without a scheme uses https if a client TLS flag is set, if the first endpoint uses
    https, or if --discovery-srv is set without --insecure-discovery.
    """
    texts = flags.strings("endpoints")
    schemes = {remote_of(text).address: text.partition("://")[0] for text in texts if "://" in text}
    secured = (
        any(flags.get(name) for name in ("cacert", "cert", "key", "insecure-skip-tls-verify"))
        or texts[0].startswith("https://")
        or bool(flags.string("discovery-srv") and not flags.boolean("insecure-discovery"))
    )
    default = "https" if secured else "http"
    return [f"{schemes.get(each.address, default)}://{each.address}" for each in remotes]


def tls_of(flags: FlagSet, urls: Sequence[str], log: Logger) -> ProxyTls:
    """Build the TLS settings for the proxy's connections to members and for its client port.

    In the result, the settings are None for connections that do not use TLS. Raises TlsError.
    """
    served = _served_tls(flags, log)
    if not _is_secured(urls):
        return ProxyTls(clients=served)
    ca, cert, key = map(flags.string, ("cacert", "cert", "key"))
    verify = not flags.boolean("insecure-skip-tls-verify")
    calls = ClientTls(
        "h2", ca_file=ca, cert_file=cert, key_file=key, verify=verify, on_fault=log.warn
    )
    if cert:
        _warn_of_name(cert, log)
    settings = TlsSettings(cert_file=cert, key_file=key, trusted_ca_file=ca)
    http = tls_contexts.ClientTls(settings, log.warn, verify=verify)
    return ProxyTls(calls=calls, http=http, clients=served)


def _warn_of_name(path: str, log: Logger) -> None:
    """Warn if the proxy's client certificate has a common name.

    With authentication and --client-cert-auth enabled, etcd members treat the proxy's clients as
    the user with that name. petcd members recognize proxied requests and do not use the proxy's
    common name for them.
    """
    if name := read_certificates(path)[0].identity.common_name:
        log.warn(
            "the client certificate in --cert has a common name",
            common_name=name,
            advice="with authentication and --client-cert-auth enabled, etcd members treat every "
            "client of this proxy as that user; use a certificate without a common name",
        )


def _served_tls(flags: FlagSet, log: Logger) -> ServerTls | None:
    settings = TlsSettings(
        cert_file=flags.string("cert-file"),
        key_file=flags.string("key-file"),
        trusted_ca_file=flags.string("trusted-ca-file"),
        crl_file=flags.string("client-crl-file"),
        cipher_suites=tuple(flags.strings("listen-cipher-suites")),
        min_version=flags.string("tls-min-version"),
        max_version=flags.string("tls-max-version"),
    )
    check_versions(settings)
    if flags.boolean("auto-tls") and not settings.cert_file:
        cert, key = _self_signed(flags)
        settings = replace(settings, cert_file=cert, key_file=key)
    if not settings.files():
        return None
    if not (settings.cert_file and settings.key_file):
        raise TlsError("TLS for clients requires both --cert-file and --key-file")
    for warning in warnings_about(settings.cipher_suites):
        log.warn(warning)
    return ServerTls(settings, log.warn)


def check_versions(settings: TlsSettings) -> None:
    """Raise TlsError if the TLS versions are invalid or conflict with each other or with the cipher
    suites."""
    lowest, highest = settings.min_version, settings.max_version
    for flag, version in (("tls-min-version", lowest), ("tls-max-version", highest)):
        if version and version not in VERSIONS:
            names = ", ".join(VERSIONS)
            raise TlsError(f'{flag} is invalid: unexpected TLS version "{version}" ({names})')
    if highest and lowest > highest:
        raise TlsError(f"min version ({lowest}) is greater than max version ({highest})")
    if lowest == "TLS1.3" and settings.cipher_suites:
        raise TlsError("cipher suites cannot be configured when only TLS1.3 is enabled")


def _self_signed(flags: FlagSet) -> tuple[str, str]:
    years = flags.integer("self-signed-cert-validity")
    if not 0 < years <= YEARS_MAX:
        raise TlsError(f"--self-signed-cert-validity must be from 1 to {YEARS_MAX} years")
    host, _ = listen_address(flags.string("listen-addr"))
    folder = os.path.join(flags.string("data-dir"), "fixtures", "proxy")
    return self_signed(folder, [host or "localhost"], years)


def limits_of(flags: FlagSet) -> TransportLimits:
    """Build the transport limits for client connections."""
    return TransportLimits(
        max_concurrent_streams=flags.integer("max-concurrent-streams"),
        max_message_bytes=flags.integer("max-send-bytes") + GRPC_OVERHEAD_BYTES,
        keepalive_min_time_s=flags.seconds("grpc-keepalive-min-time"),
        keepalive_interval_s=flags.seconds("grpc-keepalive-interval"),
        keepalive_timeout_s=flags.seconds("grpc-keepalive-timeout"),
    )
