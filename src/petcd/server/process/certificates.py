"""Builds a member's TLS contexts, with separate certificates and CAs for clients and for peers.

    --cert-file, --key-file              the client and metrics ports
    --peer-cert-file, --peer-key-file    the peer port, and connections to other members
    --auto-tls, --peer-auto-tls          self-signed certificates instead of files

A proxy uses the client TLS settings to serve its own clients and to connect to members' client
URLs. It uses the peer TLS settings to connect to members' peer URLs.
"""

import contextlib
import os
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple
from urllib.parse import urlsplit

from petcd.client.tls import ClientTls as GrpcTls
from petcd.proxy.tls import ProxyTls
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.flag_values import is_secure
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.process.self_signed import self_signed
from petcd.transport.tls.contexts import ClientTls, ServerTls, TlsError, TlsSettings


def tls_for(config: ServerConfig, log: LogLines) -> ServerTls | None:
    """Return the TLS context for the client and metrics ports, or None if none of their listen URLs
    uses TLS. Raises ConfigError."""
    urls = config.listen_client_urls + config.listen_client_http_urls + config.listen_metrics_urls
    return _served_tls(config, log, urls, "fixtures/client")


def proxy_tls_for(config: ServerConfig, log: LogLines) -> ProxyTls:
    """Return the TLS contexts of a proxy. Raises ConfigError.

    With --auto-tls and no trusted CA file, the proxy does not verify the certificates at members'
    client URLs, because they are presumably self-signed like the proxy's own.
    """
    report, files = _report_to(log), config.proxy.tls
    verify = bool(files.trusted_ca_file) or not config.auto_tls
    with _as_config_errors():
        return ProxyTls(
            calls=grpc_tls(files, verify=verify, on_fault=report),
            http=ClientTls(files, report, verify=verify),
            peers=ClientTls(config.peer_client_tls, report, verify=not config.peer_auto_tls),
            clients=_served_tls(config, log, config.listen_client_urls, "proxy/clientCerts"),
        )


def grpc_tls(
    files: TlsSettings, *, verify: bool, on_fault: Callable[[str], None] = lambda why: None
) -> GrpcTls:
    """Return the TLS context of a gRPC client. Raises TlsError."""
    ca, cert, key = files.trusted_ca_file, files.cert_file, files.key_file
    return GrpcTls("h2", ca_file=ca, cert_file=cert, key_file=key, verify=verify, on_fault=on_fault)


def _served_tls(
    config: ServerConfig, log: LogLines, urls: tuple[str, ...], folder: str
) -> ServerTls | None:
    if not any(map(is_secure, urls)):
        return None
    with _as_config_errors():
        settings = config.client_tls
        if config.auto_tls:
            settings = _with_self_signed(
                config, settings, folder, urls + config.advertise_client_urls
            )
        return ServerTls(settings, _report_to(log))


class PeerTls(NamedTuple):
    """The TLS contexts for incoming and outgoing connections between members."""

    port: ServerTls | None
    """The server context for the peer port, or None if no peer listen URL uses TLS."""
    dialing: ClientTls
    """The client context for outgoing connections to other members."""


def peer_tls_for(config: ServerConfig, log: LogLines) -> PeerTls:
    """Return the TLS contexts for incoming and outgoing peer connections. Raises ConfigError.

    As in etcd, --peer-auto-tls encrypts the traffic but does not authenticate members.
    """
    report, urls = _report_to(log), config.listen_peer_urls
    with _as_config_errors():
        if not any(map(is_secure, urls)):
            dialing = ClientTls(config.peer_client_tls, report, verify=not config.peer_auto_tls)
            return PeerTls(None, dialing)
        if not config.peer_auto_tls:
            return PeerTls(
                ServerTls(config.peer_tls, report), ClientTls(config.peer_client_tls, report)
            )
        urls += config.initial_advertise_peer_urls
        own = _with_self_signed(config, config.peer_tls, "fixtures/peer", urls)
        return PeerTls(ServerTls(own, report), ClientTls(own, report, verify=False))


def check_own_certificates(config: ServerConfig, log: LogLines, *, takes_over: bool) -> None:
    """Log a warning for each certificate that peers or clients will not be able to use.

    Raises ConfigError instead if `--take-over` is about to convert the data of an etcd member whose
    certificates petcd does not support: the converted member could not rejoin its cluster.
    """
    client_urls = config.listen_client_urls + config.listen_client_http_urls
    checks_client = config.client_tls.cert_file and any(map(is_secure, client_urls))
    checks_peer = config.peer_tls.cert_file and any(map(is_secure, config.listen_peer_urls))
    if not (checks_client or checks_peer):
        return
    from petcd.transport.tls import self_check  # slow to import

    with _as_config_errors():
        problems = self_check.check_client_port(config.client_tls) if checks_client else []
        if checks_peer:
            problems += self_check.check_peers(config.peer_tls, config.peer_client_tls)
    for problem in dict.fromkeys(problems):
        if problem.is_unsupported and takes_over:
            raise ConfigError(f"cannot take over, nothing was changed: {problem}")
        log.warn(
            "TLS connections will fail with this certificate",
            file=problem.file,
            error=problem.cause,
            advice=problem.fix,
        )


def _with_self_signed(
    config: ServerConfig, settings: TlsSettings, folder: str, urls: Iterable[str]
) -> TlsSettings:
    """Return `settings` with a self-signed certificate that is valid for the hosts of `urls`.

    The certificate is stored in `folder`, relative to the data directory.
    """
    hosts = dict.fromkeys(urlsplit(url).hostname or "localhost" for url in urls)
    where = os.path.join(config.data_dir, folder)
    cert, key = self_signed(where, list(hosts), config.self_signed_years)
    return replace(settings, cert_file=cert, key_file=key)


def _report_to(log: LogLines) -> Callable[[str], None]:
    return lambda why: log.error("certificates not renewed", error=why)


@contextlib.contextmanager
def _as_config_errors() -> Iterator[None]:
    try:
        yield
    except TlsError as error:
        raise ConfigError(str(error)) from None
