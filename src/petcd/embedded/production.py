"""A `petcd.Server` that is a production member, on the running event loop.

The operations of a test server that inject faults, move the clock or delete data are rejected.
"""

import os
from collections.abc import Iterable
from types import TracebackType
from typing import NoReturn

from petcd.client.durations import Duration, to_seconds
from petcd.embedded.async_server import AsyncServer
from petcd.embedded.errors import ServerError
from petcd.embedded.options import Options
from petcd.embedded.production_options import ProductionOptions
from petcd.embedded.supervisor import Supervisor
from petcd.server.config.flag_values import is_secure


class ProductionServer(AsyncServer):
    """The `AsyncServer` of a production member. `petcd.Server` documents its methods."""

    def __init__(self, options: ProductionOptions) -> None:
        config = self._config = options.config
        super().__init__(Options(1, 0, config.data_dir, False, {}, config, options.arguments))
        self._directory = options.directory
        self.supervisor = Supervisor(options)

    async def _start(self) -> None:
        await self.supervisor.start()

    async def start(self) -> None:
        """Start the member and wait until it serves clients. A server can start only once."""
        if self.supervisor.has_begun:
            raise ServerError("a server can start only once: create a new server")
        await super().start()

    async def close(self) -> None:
        """Stop the member gracefully. A leader first transfers leadership."""
        await self.supervisor.close()

    async def wait(self, timeout: Duration | None = None) -> bool:
        """Wait until the member has stopped permanently. Return False if `timeout` passes first."""
        return await self.supervisor.wait(to_seconds(timeout))

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.close()
        if error is None:
            self.supervisor.raise_unreported()

    def check_open(self) -> None:
        """Raise `ServerError` unless the member has started, and has not stopped permanently."""
        self.supervisor.check_running()

    @property
    def endpoints(self) -> list[str]:
        """The member's advertised client URLs."""
        self.check_open()
        return list(self._config.advertise_client_urls)

    @property
    def port(self) -> int:
        """The port of the member's first advertised client URL."""
        if self.endpoint.startswith("unix"):
            raise ServerError(f"{self.endpoint} has no port: use server.endpoint")
        return super().port

    @property
    def ca(self) -> str:
        """The `auto_tls` certificate or the `trusted_ca_file`, or `""` if there is neither."""
        config = self._config
        if not any(map(is_secure, self.endpoints)):
            return ""
        generated = os.path.join(config.data_dir, "fixtures", "client", "cert.pem")
        path = generated if config.auto_tls else config.client_tls.trusted_ca_file
        return path and os.path.join(self._directory, path)

    @property
    def members(self) -> list[str]:
        """A list with the name of this member."""
        self.check_open()
        return [self._config.name]

    @property
    def pid(self) -> int | None:
        """The ID of the member's child process, or None if no child process is running."""
        return self.supervisor.pid

    async def heal(self) -> None:
        """Raise `ServerError`, because only a test server has partitions."""
        self._named(())

    def _named(self, names: Iterable[str]) -> NoReturn:
        """Reject an operation of a test server. All of them begin by looking up members."""
        raise ServerError(
            "only a test server supports this method: operate a production member through "
            "server.client(), for example with client.maintenance or client.members"
        )
