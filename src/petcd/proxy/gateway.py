"""The TCP gateway: connects each client connection to an endpoint and copies bytes both ways.

```
  client --- _Side <--partner--> _Side --- endpoint
```

When one socket's write buffer is full, the gateway stops reading from the other socket, so a slow
reader ties up at most two socket buffers of memory. A half-close is forwarded, and the other
direction stays open until it also ends. An error closes both sockets.

Both sockets use TCP keepalive. Without it, a connection that carries only an idle watch would stay
open after the remote host has disappeared.

An endpoint that cannot be reached is deactivated until a connection attempt, made every
`retry_delay_s`, succeeds. If no endpoint is active, the client's connection is closed. The gateway
does not terminate TLS.
"""

import asyncio
import random
from collections.abc import Sequence
from typing import cast

from petcd.proxy.log import Log
from petcd.proxy.remotes import Remote, Remotes
from petcd.transport.dialing import Dialer
from petcd.transport.event_loop import finish_accepts, stop_accepting
from petcd.transport.tcp_keepalive import keep_alive
from petcd.transport.tcp_listening import WILDCARDS, bind_tcp

DIAL_TIMEOUT_S = 5.0
"""The gateway treats an endpoint as failed if it does not accept a connection within this many
seconds. etcd waits for the operating system's timeout instead, which takes minutes."""
KEEPALIVE_S = 15
"""The TCP keepalive interval. etcd's gateway uses this value, which is Go's default."""
SOCKET_BUFFER_BYTES = 256 << 10
BACKLOG = 1024


class _Side(asyncio.Protocol):
    """One of the two sockets between which the gateway copies bytes: the socket to the client, or
    the socket to the endpoint.

    `partner` is the other socket's `_Side`, or None until that socket is connected.
    """

    def __init__(self, gateway: Gateway, partner: _Side | None = None) -> None:
        self.gateway = gateway
        self.transport: asyncio.Transport | None = None
        self.partner = partner
        self.ended = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.transport.set_write_buffer_limits(high=SOCKET_BUFFER_BYTES)
        keep_alive(transport.get_extra_info("socket"), KEEPALIVE_S)
        self.gateway.sides.add(self)
        if self.partner is not None:
            self.partner.join(self)

    def join(self, partner: _Side) -> None:
        """Pair this side with its newly connected partner."""
        self.partner = partner

    def data_received(self, data: bytes) -> None:
        partner = self.partner
        if partner is not None and partner.transport is not None:
            partner.transport.write(data)

    def eof_received(self) -> bool:
        self.ended = True
        partner = self.partner
        if partner is None or partner.transport is None or partner.ended:
            return False  # Both directions have ended, so asyncio closes this side.
        partner.transport.write_eof()
        return True

    def pause_writing(self) -> None:
        if self.partner is not None and self.partner.transport is not None:
            self.partner.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.partner is not None and self.partner.transport is not None:
            self.partner.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self.gateway.sides.discard(self)
        partner, self.partner = self.partner, None
        if partner is not None and partner.transport is not None:
            partner.partner = None
            partner.transport.close()

    def cut(self) -> None:
        """Abort this side immediately, which also closes its partner."""
        if self.transport is not None:
            self.transport.abort()


class _Client(_Side):
    """The gateway's socket to a client.

    If the client sends data before the gateway has connected to an endpoint, this object buffers
    the data and pauses reading.
    """

    def __init__(self, gateway: Gateway) -> None:
        super().__init__(gateway)
        self._early: list[bytes] = []

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self.gateway.connect_for(self)

    def data_received(self, data: bytes) -> None:
        if self.partner is None:
            assert self.transport is not None
            self._early.append(data)
            self.transport.pause_reading()
        else:
            super().data_received(data)

    def eof_received(self) -> bool:
        if self.partner is None:
            self.ended = True
            return True
        return super().eof_received()

    def join(self, partner: _Side) -> None:
        super().join(partner)
        assert partner.transport is not None
        partner.transport.writelines(self._early)
        self._early.clear()
        if self.ended:
            partner.transport.write_eof()


class Gateway:
    """A TCP gateway that listens on one address. Create it inside a running event loop, and call
    `start` and `stop` once each."""

    def __init__(
        self, *, remotes: Sequence[Remote], host: str, port: int, retry_delay_s: float, log: Log
    ) -> None:
        self.remotes = Remotes(remotes, random.randrange)
        self.sides: set[_Side] = set()
        self.address = (host, port)
        self._retry_delay_s = retry_delay_s
        self._log = log
        self._dialer = Dialer()
        self._server: asyncio.Server | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._monitor: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Start listening. Raises OSError."""
        loop = asyncio.get_running_loop()
        host, port = self.address
        if host in WILDCARDS:
            self._server = await loop.create_server(
                lambda: _Client(self), sock=bind_tcp(host, port), backlog=BACKLOG
            )
        else:
            self._server = await loop.create_server(
                lambda: _Client(self), host, port, backlog=BACKLOG
            )
        name = self._server.sockets[0].getsockname()
        self.address = (name[0], name[1])
        self._monitor = loop.create_task(self._watch_remotes())
        self._log.info(
            "ready to proxy client requests",
            endpoints=[remote.address for remote in self.remotes.all],
        )

    async def stop(self) -> None:
        """Stop listening and abort every connection."""
        if self._server is not None:
            stop_accepting([self._server])
            await finish_accepts()
        tasks = [*self._tasks, *([] if self._monitor is None else [self._monitor])]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
        for side in list(self.sides):
            side.cut()
        await asyncio.sleep(0)  # Lets the transports call `connection_lost`.

    # -- a client's connection -------------------------------------------------------------------

    def connect_for(self, client: _Client) -> None:
        """Connect an accepted connection to an endpoint, in the background."""
        task = asyncio.get_running_loop().create_task(self._connect_for(client))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _connect_for(self, client: _Client) -> None:
        assert client.transport is not None
        while (remote := self.remotes.pick()) is not None:
            try:
                side = await self._connect(remote, client)
            except OSError as error:
                remote.active = False
                self._log.warn(
                    "deactivated endpoint",
                    address=remote.address,
                    interval=self._retry_delay_s,
                    error=reason_of(error),
                )
                continue
            if client.transport.is_closing():
                side.cut()
            else:
                client.transport.resume_reading()
            return
        client.transport.close()

    async def _connect(self, remote: Remote, client: _Client | None = None) -> _Side:
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(DIAL_TIMEOUT_S):
            sock = await self._dialer.dial(remote.host, remote.port)
            _, side = await loop.create_connection(lambda: _Side(self, client), sock=sock)
        return side

    # -- failed endpoints --------------------------------------------------------------------------

    async def _watch_remotes(self) -> None:
        while True:
            await asyncio.sleep(self._retry_delay_s)
            failed = [remote for remote in self.remotes.all if not remote.active]
            await asyncio.gather(*map(self._try_again, failed))

    async def _try_again(self, remote: Remote) -> None:
        try:
            side = await self._connect(remote)
        except OSError as error:
            self._log.warn(
                "failed to activate endpoint (stay inactive for another interval)",
                address=remote.address,
                interval=self._retry_delay_s,
                error=reason_of(error),
            )
            return
        side.cut()
        remote.active = True
        self._log.info("activated", address=remote.address)


def reason_of(error: OSError) -> str:
    """Return a one-line description of an error for the log, even if the error has no message."""
    return (error.strerror or str(error) or type(error).__name__).lower()
