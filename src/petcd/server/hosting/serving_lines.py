"""The log lines with which etcd announces its ports. Launchers wait for them, or parse them."""

import socket
from collections.abc import Iterable

from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import Logger
from petcd.server.process.listen_sockets import ClientPort
from petcd.transport.tcp_listening import address_text

_INSECURELY = "serving client traffic insecurely; this is strongly discouraged!"


def log_peer_ports(log: Logger, config: ServerConfig, sockets: Iterable[socket.socket]) -> None:
    """Call this when the peer ports are served, which does not need a quorum."""
    log.info(
        "now serving peer/client/metrics",
        initial_advertise_peer_urls=config.initial_advertise_peer_urls,
        listen_peer_urls=config.listen_peer_urls,
        advertise_client_urls=config.advertise_client_urls,
        listen_client_urls=config.listen_client_urls,
        listen_metrics_urls=config.listen_metrics_urls,
    )
    for bound in sockets:
        log.info("serving peer traffic", address=_address(bound))
    for url in config.listen_metrics_urls:
        log.info("serving metrics", address=url)


def log_client_ports(log: Logger, ports: Iterable[ClientPort]) -> None:
    """Call this when the client ports serve requests."""
    for port in ports:
        address = _address(port.socket)
        if port.has_plaintext:
            log.info(_INSECURELY, address=address)
        if port.has_tls:
            log.info("serving client traffic securely", address=address)


def _address(bound: socket.socket) -> str:
    name = bound.getsockname()
    return name if isinstance(name, str) else address_text(name[:2])
