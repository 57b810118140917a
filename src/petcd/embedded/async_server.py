"""An embedded server on the running event loop: `async with petcd.Server() as server`.

The blocking `petcd.Server` runs an `AsyncServer` in a thread. The docstrings of `petcd.Server`
describe the behavior of both classes in full.
"""

import asyncio
from collections.abc import Callable, Iterable
from types import TracebackType
from typing import Any, Self, TypedDict, overload

from petcd.client.aio.client import AsyncClient
from petcd.client.codecs import Codec
from petcd.client.durations import Duration, to_seconds
from petcd.client.endpoint import parse_endpoint
from petcd.client.settings import Tls
from petcd.client.simulated_time import report_advance
from petcd.embedded import proposals
from petcd.embedded.clock import WallClock
from petcd.embedded.errors import ServerError
from petcd.embedded.links import Links
from petcd.embedded.member import EmbeddedMember
from petcd.embedded.options import Options
from petcd.embedded.recovery import wait_for_recovery
from petcd.embedded.site import Site
from petcd.server.config.bcrypt_hashes import hash_at
from petcd.server.config.flag_texts import ConfigError
from petcd.server.engine import Engine
from petcd.server.observability.log import reason
from petcd.server.server import MemberRemoved
from petcd.server.start.opening import DataUnusable
from petcd.storage.errors import StorageError
from petcd.transport.tls.contexts import TlsError

# Time limit for the members to elect a leader or expire leases. It is long enough for many rounds
# of elections.
AGREEMENT_S = 10.0
POLL_INTERVAL_S = 0.001
NOT_FOR_TESTS = "wait() needs a production member: a test server runs until it is closed"
UNUSABLE = (ConfigError, StorageError, DataUnusable, MemberRemoved, TlsError, OSError)


class _Access(TypedDict):
    """The arguments with which a client reaches the members."""

    endpoints: list[str]
    user: str
    password: str | Callable[[], str]
    tls: Tls | None


class AsyncClock:
    """The clock of an `AsyncServer`, available as `server.clock`."""

    def __init__(self, server: AsyncServer) -> None:
        self._server = server

    async def advance(self, seconds: Duration) -> None:
        """Move the server's time forward, and wait until due leases, v2 keys and tokens expire.

        Args:
            seconds: How far to advance the clock.

        Raises:
            ServerError: `seconds` is negative, or the cluster has no quorum.
        """
        await self._server._advance(to_seconds(seconds))


class AsyncServer:
    """The server that `async with petcd.Server()` returns.

    It has the methods of `petcd.Server` as coroutines, and raises `ServerError` in the same cases.
    Properties and `client()` are not awaited.

    Example:
        ```python
        async with petcd.Server() as server, server.client() as client:
            await client.put("color", "blue")
            await server.restart()
        ```
    """

    def __init__(self, options: Options) -> None:
        self.clock = AsyncClock(self)
        self._options = options
        self._wall = WallClock()
        self._links = Links()
        self._site: Site | None = None
        self._members: dict[str, EmbeddedMember] = {}
        self._hashes: dict[str, bytes] = {}
        self._unusable = "has not started: use a `with` block or call start()"

    # -- starting and stopping ---------------------------------------------------------------------

    async def start(self) -> None:
        """Start all members and wait until they serve clients. A server can start only once."""
        if self._site is not None:
            raise ServerError("a server can start only once: create a new server")
        try:
            await self._start()
        except BaseException:
            await self.close()
            raise

    async def _start(self) -> None:
        try:
            site = self._site = Site(self._options)
        except UNUSABLE as error:
            raise ServerError(f"cannot start the server: {reason(error)}") from error
        in_memory = not self._options.data_dir
        for config in site.configs:
            self._members[config.name] = EmbeddedMember(
                config=config, links=self._links, clock=self._wall, in_memory=in_memory
            )
        await self._begin(self._members.values())
        self._unusable = ""
        cost = self._options.config.auth.bcrypt_cost
        users = self._options.users
        self._hashes = {name: hash_at(password, cost) for name, password in users.items()}
        await self._set_up_users()

    async def _begin(self, members: Iterable[EmbeddedMember]) -> None:
        """Start `members`, and wait until every member that can reach a quorum serves clients.

        Raises ServerError.
        """
        for member in members:
            member.begin()
        starts = [
            asyncio.ensure_future(member.started())
            for member in self._members.values()
            if self._has_quorum(member)
        ]
        if starts:
            done, others = await asyncio.wait(starts, return_when=asyncio.FIRST_EXCEPTION)
            for start in others:
                start.cancel()
            try:
                await asyncio.gather(*done)
            except UNUSABLE as error:
                raise ServerError(f"cannot start the server: {reason(error)}") from error

    async def _set_up_users(self) -> None:
        if self._hashes:
            engine = await self._engine()
            # If authentication is already enabled, an earlier run with the same data directory has
            # created the users.
            if not engine.member.applier.users.enabled:
                await proposals.set_up(engine, self._hashes)

    async def close(self) -> None:
        """Stop all members, and release their ports and files."""
        self._unusable = "is closed: create a new server"
        members, self._members = self._members, {}
        in_memory = not self._options.data_dir
        ends = [member.kill() if in_memory else member.stop() for member in members.values()]
        failures = await asyncio.gather(*ends, return_exceptions=True)
        if self._site is not None:
            self._site.close()
        for failure in failures:
            if failure is not None:
                raise failure

    async def wait(self, timeout: Duration | None = None) -> bool:
        """Wait until a production member has stopped permanently.

        Args:
            timeout: The longest time to wait, in seconds. None waits without a limit.

        Returns:
            True if the server was closed, or False if the timeout has passed.
        """
        raise ServerError(NOT_FOR_TESTS)

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.close()

    # -- addresses ---------------------------------------------------------------------------------

    @property
    def endpoint(self) -> str:
        """The first member's client URL."""
        return self.endpoints[0]

    @property
    def endpoints(self) -> list[str]:
        """The client URLs of all members."""
        return [member.config.listen_client_urls[0] for member in self._named(())]

    @property
    def port(self) -> int:
        """The first member's client port on 127.0.0.1."""
        return int(self.endpoint.rpartition(":")[2])

    @property
    def ca(self) -> str:
        """The path of the certificate that clients must trust, or `""` without TLS."""
        self._named(())
        assert self._site is not None
        return self._site.ca

    @property
    def pid(self) -> int | None:
        """The ID of the member's child process, or None if no child process is running."""
        return None

    @overload
    def client(
        self,
        *,
        user: str = ...,
        password: str | Callable[[], str] = ...,
        tls: Tls | None = ...,
        namespace: str | bytes = ...,
        timeout: Duration = ...,
    ) -> AsyncClient[str]: ...

    @overload
    def client[V](
        self,
        *,
        codec: Codec[V],
        user: str = ...,
        password: str | Callable[[], str] = ...,
        tls: Tls | None = ...,
        namespace: str | bytes = ...,
        timeout: Duration = ...,
    ) -> AsyncClient[V]: ...

    def client(
        self,
        *,
        user: str = "",
        password: str | Callable[[], str] = "",
        tls: Tls | None = None,
        **options: Any,
    ) -> AsyncClient[Any]:
        """Create an `AsyncClient` for this server's `endpoints`.

        Args:
            user: The user to log in as. The default is `root` if the server has `users`.
            password: The password of `user`.
            tls: The client's TLS settings. By default, the client trusts `ca`.
            **options: The other arguments of `AsyncClient`: `codec`, `namespace` and `timeout`.
        """
        return AsyncClient(**self._access(user, password, tls), **options)

    def _access(self, user: str, password: str | Callable[[], str], tls: Tls | None) -> _Access:
        """Return the client's endpoints, credentials and TLS, with the defaults of `client`.

        A client with TLS accepts no plaintext endpoint. If the member has URLs of both kinds,
        `tls` or else the first URL chooses the kind.
        """
        if not user and not password:
            user, password = self._options.root
        secure = [url for url in self.endpoints if parse_endpoint(url).tls]
        plain = [url for url in self.endpoints if url not in secure]
        if tls is None and self.endpoints[0] in secure:
            tls = Tls(ca=self.ca)
        endpoints = plain if tls is None else secure or plain
        return {"endpoints": endpoints, "user": user, "password": password, "tls": tls}

    @property
    def members(self) -> list[str]:
        """The names of all members, in the same order as `endpoints`."""
        return [member.name for member in self._named(())]

    async def leader(self) -> str:
        """Return the leader's name, waiting for an election if necessary."""
        return (await self._leader())[0]

    async def _engine(self) -> Engine:
        """Return the leader's engine."""
        return (await self._leader())[1]

    def check_open(self) -> None:
        """Raise `ServerError` unless the server has started and is not closed."""
        if self._unusable:
            raise ServerError(f"the server {self._unusable}")

    def _named(self, names: Iterable[str]) -> list[EmbeddedMember]:
        """Return the named members, or all members if `names` is empty. Raises ServerError."""
        self.check_open()
        found = [self._members.get(name) for name in names] or list(self._members.values())
        if None in found:
            wrong = next(name for name in names if name not in self._members)
            raise ServerError(
                f"there is no member {wrong!r}; the members are {', '.join(self._members)}"
            )
        return [member for member in found if member is not None]

    def _has_quorum(self, member: EmbeddedMember) -> bool:
        """Return whether `member` is running or starting, and can reach a majority of the members,
        counting itself. Stopped and paused members do not count."""
        reached = [
            other
            for other in self._members.values()
            if other.is_alive and self._links.connect(member.id, other.id)
        ]
        return member.is_alive and 2 * len(reached) > len(self._members)

    async def _leader(self) -> tuple[str, Engine]:
        """Wait for a leader that can reach a quorum, and return it. Raises ServerError."""
        loop = asyncio.get_running_loop()
        until_s = loop.time() + AGREEMENT_S
        while True:
            able = [member for member in self._named(()) if self._has_quorum(member)]
            engines = [(m.name, m.engine) for m in able if m.engine is not None]
            leaders = [(name, engine) for name, engine in engines if engine.member.is_leader]
            if leaders:
                return max(leaders, key=lambda found: found[1].member.term)
            if not able or loop.time() > until_s:
                ended = "".join(f"; {m.name} {m.failure}" for m in self._named(()) if m.failure)
                raise ServerError(f"no leader: a majority must be running and connected{ended}")
            await asyncio.sleep(POLL_INTERVAL_S)

    # -- faults -------------------------------------------------------------------------------

    async def kill(self, *members: str) -> None:
        """Stop members abruptly, like `kill -9`.

        Args:
            *members: Member names. With no names, all members are affected.
        """
        await asyncio.gather(*[member.kill() for member in self._named(members)])

    async def restart(self, *members: str) -> None:
        """Start members again with their existing data and ports, killing them first if needed.

        Args:
            *members: Member names. With no names, all members are affected.
        """
        named = self._named(members)
        await asyncio.gather(*[member.kill() for member in named])
        await self._begin(named)

    async def pause(self, *members: str) -> None:
        """Freeze members, like `kill -STOP`.

        Args:
            *members: Member names. With no names, all members are affected.
        """
        for member in self._named(members):
            member.pause()

    async def resume(self, *members: str) -> None:
        """Resume paused members.

        Args:
            *members: Member names. With no names, all members are affected.
        """
        for member in self._named(members):
            member.resume()

    async def partition(self, *members: str) -> None:
        """Partition members from the rest of the cluster, until `heal` is called.

        Args:
            *members: The names of the members on one side of the partition.
        """
        self._links.isolate({member.id for member in self._named(members)})

    async def heal(self) -> None:
        """Remove all partitions."""
        self._links.heal()

    async def slow_disk(self, seconds: Duration, *members: str) -> None:
        """Simulate a slow disk by delaying each WAL sync.

        Args:
            seconds: The delay to add to each sync. 0 removes the delay.
            *members: Member names. With no names, all members are affected.
        """
        for member in self._named(members):
            member.slow_disk(to_seconds(seconds))

    # -- contents and time --------------------------------------------------------------------

    async def compact(self) -> int:
        """Compact all history, and return the current revision."""
        engine = await self._engine()
        revision = engine.member.store.revision
        await proposals.compact(engine, revision)
        return revision

    async def clear(self) -> None:
        """Remove all injected faults and all data, then recreate the configured users."""
        members = self._named(())
        self._links.heal()
        for member in members:
            member.resume()
            member.slow_disk(0.0)
        gone = [member for member in members if not member.is_alive]
        # Clean up members that exited on their own.
        await asyncio.gather(*[member.kill() for member in gone])
        await self._begin(gone)
        engine = await self._engine()
        if len(engine.member.membership.members()) != len(members):
            raise ServerError(
                "cannot clear the server: its membership changed; create a new server"
            )
        await wait_for_recovery(members, AGREEMENT_S)
        await proposals.empty(await self._engine())
        self._wall.reset()
        await self._set_up_users()

    async def _advance(self, span_s: float) -> None:
        if span_s < 0:
            raise ServerError(f"cannot advance the clock by {span_s} s: time only moves forward")
        timers = (await self._engine()).timers
        self._wall.advance(span_s)
        for member in self._named(()):
            member.skip(span_s)
        loop = asyncio.get_running_loop()
        until_s = loop.time() + AGREEMENT_S
        while timers.is_behind:
            if loop.time() > until_s:
                raise ServerError("cannot expire leases after advancing the clock: no quorum")
            await asyncio.sleep(POLL_INTERVAL_S)
            # Trigger lease expiry again, because each pass expires only a limited number of leases.
            timers.skip(0.0)
        report_advance(self.endpoints, span_s)
