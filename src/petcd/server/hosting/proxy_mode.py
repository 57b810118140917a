"""Builds a v2 proxy from the server configuration.

The proxy reads the members' peer URLs from the cluster file, which an earlier run saved in the data
directory. If that file does not exist, the URLs come from the configured discovery method or from
--initial-cluster.

Source: etcd's proxy mode.
"""

import asyncio

from petcd.api.http import Origins
from petcd.proxy.membership import ClusterFile
from petcd.proxy.proxy import Proxy, ProxySettings
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.flag_values import is_secure
from petcd.server.config.settings import ServerConfig
from petcd.server.hosting.client_limits import transport_limits
from petcd.server.observability.log import Logger
from petcd.server.process.certificates import proxy_tls_for
from petcd.server.process.listen_sockets import Sockets, address_of
from petcd.server.start.discovery.methods import discovered_by_proxy
from petcd.server.start.initial_cluster import parse_initial_cluster


class ProxyServer:
    """Runs a v2 proxy in this process. Call `start` and `stop` once each."""

    def __init__(self, config: ServerConfig, log: Logger) -> None:
        self.config = config
        self.client_addresses: list[tuple[str, int]] = []
        self._log = log
        self._sockets = Sockets(config.reuse_port)
        self._proxy: Proxy | None = None

    async def start(self) -> None:
        """Find the cluster and start serving. Raises ConfigError or OSError."""
        config, log = self.config, self._log
        log.info("v2 API proxy starting")
        sockets = self._sockets.bind(config.listen_client_urls)
        listening = list(zip(sockets, config.listen_client_urls, strict=True))
        cluster_file = ClusterFile(config.data_dir)
        tls = proxy_tls_for(config, log)
        cluster_file.make_directory()
        peer_urls = await self._peer_urls(cluster_file)
        origins = Origins(config.cors, config.pages.hosts)
        self._proxy = Proxy(
            settings=settings_of(config),
            peer_urls=peer_urls,
            cluster_file=cluster_file,
            cors=origins.admit,
            log=log,
            tls=tls,
        )
        await self._proxy.start(
            [bound for bound, url in listening if not is_secure(url)],
            [bound for bound, url in listening if is_secure(url)],
        )
        for bound, url in listening:
            self.client_addresses.append(address_of(bound))
            log.info("v2 proxy started listening on client requests", host=url)

    async def _peer_urls(self, cluster_file: ClusterFile) -> tuple[str, ...]:
        try:
            known = cluster_file.load()
        except ValueError as error:
            raise ConfigError(str(error)) from None
        if known is not None:
            self._log.info("proxy using peer URLS from cluster file", peer_urls=known)
            return known
        config = await discovered_by_proxy(self.config, self._log)
        members = parse_initial_cluster(config.initial_cluster)
        found = tuple(sorted(url for urls in members.values() for url in urls))
        self._log.info("proxy using peer URLS", peer_urls=found)
        return found

    async def stop(self) -> None:
        """Stop serving."""
        if self._proxy is not None:
            await self._proxy.stop()
        self._sockets.close()
        await asyncio.sleep(0)
        self._log.info("closed etcd proxy")


def settings_of(config: ServerConfig) -> ProxySettings:
    """Convert the server configuration to the `proxy` package's settings."""
    proxy = config.proxy
    return ProxySettings(
        readonly=proxy.mode == "readonly",
        failure_wait_s=proxy.failure_wait_ms / 1000,
        refresh_interval_s=proxy.refresh_interval_ms / 1000,
        dial_timeout_s=proxy.dial_timeout_ms / 1000,
        write_timeout_s=proxy.write_timeout_ms / 1000,
        read_timeout_s=proxy.read_timeout_ms / 1000,
        # A member fails a request after `request_timeout_s`. The proxy waits twice as long, so that
        # the client gets the member's own error.
        response_timeout_s=2 * config.request_timeout_s,
        limits=transport_limits(config),
    )
