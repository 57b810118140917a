"""`petcd.Server`: the blocking API of a test server or a production member."""

import asyncio
import os
import sys
import threading
from collections.abc import Callable, Coroutine, Mapping
from os import PathLike
from types import TracebackType
from typing import Any, Self, overload

from petcd.client.blocking.client import Client
from petcd.client.codecs import Codec
from petcd.client.durations import Duration, to_seconds
from petcd.client.settings import Tls
from petcd.embedded.async_server import NOT_FOR_TESTS, AsyncServer
from petcd.embedded.errors import ServerError
from petcd.embedded.options import Setting, options
from petcd.embedded.production import ProductionServer
from petcd.embedded.production_options import PRODUCTION_SETTINGS, production_options
from petcd.transport.event_loop import new_event_loop


class Clock:
    """The clock of an embedded server, available as `server.clock`."""

    def __init__(self, server: Server) -> None:
        self._server = server

    def advance(self, seconds: Duration) -> None:
        """Move the server's time forward, and wait until everything that is due has expired.

        Leases expire and their keys are deleted, even if a client is renewing them, as if the
        machine had been suspended. v2 keys with a TTL and auth tokens expire too, except for a
        simple token with an open stream. Automatic compaction runs if it is due. Elections,
        timeouts and connections keep using real time.

        Args:
            seconds: How far to advance the clock.

        Raises:
            ServerError: `seconds` is negative, or the cluster has no quorum.
        """
        self._server._wait_for(self._server._members_on_loop.clock.advance(seconds))


class Server:
    """An etcd server inside your application: a test server, or a member of a production cluster.

    The server runs the same code as the `etcd` command, and works with any etcd client and with the
    v2 and v3 APIs. By default it is a test server, which runs in this process, listens on
    127.0.0.1 and starts in milliseconds. Several test servers can run at once.

    The server is a production member if you pass `process`, `name`, `join`, `config_file`, or a
    client URL, peer URL, initial cluster or discovery setting. A production member requires
    `data_dir`, has the defaults of the `etcd` command, and is restarted after a crash. It rejects
    `members`, `port`, `tls` and `users`, and the methods that inject faults or delete data.

    `with` runs the server in a background thread. `async with` runs it on the current event loop
    and returns an `AsyncServer`, whose methods are coroutines.

    Args:
        members: The number of members. The members of a cluster are named `m1`, `m2` and so on.
        port: The first member's client port. 0 picks a free port.
        data_dir: A directory in which the data persists between runs. By default, the data is kept
            in memory and is lost when the server closes.
        tls: Require TLS, with a generated self-signed certificate. Clients must trust `server.ca`.
        users: Passwords by user name, including `root`. Setting this enables authentication. Users
            other than `root` have no permissions until you grant them roles.
        process: Whether a production member runs in a child process, which is the default. With
            `False`, the member runs in this process, where busy Python code can cause an election.
        start_timeout: How many seconds a production member may take to start, which includes
            waiting for a quorum. By default, there is no limit.
        **settings: `etcd` flags with underscores, such as `quota_backend_bytes=1 << 20`. A list is
            joined with commas, and a dict becomes `KEY=VALUE,...`.

    Attributes:
        clock (Clock): Advances the server's time, to expire leases without waiting.

    Raises:
        ServerError: An argument or setting is invalid.

    Example:
        ```python
        with petcd.Server(members=3) as server, server.client() as client:
            client.put("color", "blue")
            server.kill(server.leader())
            print(client["color"])
        ```
    """

    def __init__(
        self,
        *,
        members: int = 1,
        port: int = 0,
        data_dir: str | PathLike[str] | None = None,
        tls: bool = False,
        users: Mapping[str, str] | None = None,
        process: bool | None = None,
        start_timeout: Duration | None = None,
        **settings: Setting,
    ) -> None:
        self.clock = Clock(self)
        if process is not None or PRODUCTION_SETTINGS & settings.keys():
            given = {"members": members != 1, "port": port != 0}
            given |= {"tls": tls is not False, "users": users is not None}
            member = production_options(
                data_dir=data_dir,
                process=process is None or process,
                start_timeout_s=to_seconds(start_timeout),
                test_arguments=given,
                settings=settings,
            )
            self._members_on_loop: AsyncServer = ProductionServer(member)
        elif start_timeout is not None:
            raise ServerError("start_timeout cannot be set for a test server, which never waits")
        else:
            chosen = options(
                members=members,
                port=port,
                data_dir=data_dir,
                tls=tls,
                users=users,
                settings=settings,
            )
            self._members_on_loop = AsyncServer(chosen)
        self._options = self._members_on_loop._options
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._process_id = 0

    # -- starting and stopping ---------------------------------------------------------------------

    def start(self) -> Self:
        """Start the server and wait until it serves clients.

        Call `close` when you are done, or use a `with` block, which does both. A production member
        serves clients once it is a voter in a cluster that has a quorum.

        Returns:
            This server.

        Raises:
            ServerError: The port or data directory is unusable, the server was started before,
                `start_timeout` has passed, or gevent has patched `threading`.
            MemberRemoved: The production member was removed from its cluster.
        """
        if self._thread is not None:
            raise ServerError("a server can start only once: create a new server")
        _reject_gevent()
        self._process_id = os.getpid()
        self._loop = new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="petcd.Server")
        self._thread.daemon = True  # A server that is never closed must not keep the process alive.
        self._thread.start()
        try:
            self._wait_for(self._members_on_loop.start())
        except BaseException:
            self.close()
            raise
        return self

    def close(self) -> None:
        """Stop the server and release its thread, ports and files. Further calls do nothing."""
        loop, self._loop = self._loop, None
        if loop is None or self._thread is None or self._process_id != os.getpid():
            return
        try:
            asyncio.run_coroutine_threadsafe(self._members_on_loop.close(), loop).result()
        finally:
            loop.call_soon_threadsafe(loop.stop)
            self._thread.join()
            loop.close()

    def wait(self, timeout: Duration | None = None) -> bool:
        """Wait until a production member has stopped permanently.

        A crash does not end the wait, because the member is restarted. `wait(0)` checks for a
        permanent failure without blocking.

        Args:
            timeout: The longest time to wait, in seconds. None waits without a limit.

        Returns:
            True if the server was closed, or False if the timeout has passed.

        Raises:
            MemberRemoved: The member was removed from its cluster.
            ServerError: The member cannot restart with its settings or data, the server has not
                started, or the server is a test server.
        """
        if not isinstance(self._members_on_loop, ProductionServer):
            raise ServerError(NOT_FOR_TESTS)
        return self._members_on_loop.supervisor.wait_blocking(to_seconds(timeout))

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()
        if error is None and isinstance(self._members_on_loop, ProductionServer):
            self._members_on_loop.supervisor.raise_unreported()

    async def __aenter__(self) -> AsyncServer:
        return await self._members_on_loop.__aenter__()

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self._members_on_loop.__aexit__(kind, error, trace)

    def _wait_for[ResultT](self, work: Coroutine[Any, Any, ResultT]) -> ResultT:
        """Run a coroutine on the server's event loop and return its result."""
        if self._loop is None:
            work.close()
            self._members_on_loop.check_open()
            raise ServerError(
                "the server runs on your event loop: use the object from `async with`"
            )
        if self._process_id != os.getpid():  # The server's thread does not exist in a forked child.
            work.close()
            raise ServerError("the server belongs to the parent process, not to this forked child")
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    # -- addresses ---------------------------------------------------------------------------------

    @property
    def endpoint(self) -> str:
        """The first member's client URL, such as `http://127.0.0.1:40123`."""
        return self._members_on_loop.endpoint

    @property
    def endpoints(self) -> list[str]:
        """The client URLs of all members of a test server, or a production member's own URLs."""
        return self._members_on_loop.endpoints

    @property
    def port(self) -> int:
        """The first member's client port. A test server listens on 127.0.0.1."""
        return self._members_on_loop.port

    @property
    def ca(self) -> str:
        """The path of the certificate that clients must trust, or `""` without `tls`."""
        return self._members_on_loop.ca

    @property
    def pid(self) -> int | None:
        """The ID of the member's child process, or None if no child process is running."""
        return self._members_on_loop.pid

    @overload
    def client(
        self,
        *,
        user: str = ...,
        password: str | Callable[[], str] = ...,
        tls: Tls | None = ...,
        namespace: str | bytes = ...,
        timeout: Duration = ...,
    ) -> Client[str]: ...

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
    ) -> Client[V]: ...

    def client(
        self,
        *,
        user: str = "",
        password: str | Callable[[], str] = "",
        tls: Tls | None = None,
        **options: Any,
    ) -> Client[Any]:
        """Create a client that is configured for this server.

        Args:
            user: The user to log in as. The default is `root` if the server has `users`.
            password: The password of `user`.
            tls: The client's TLS settings. By default, the client trusts `ca`.
            **options: The other arguments of `Client`: `codec`, `namespace` and `timeout`.

        Returns:
            A client for `endpoints`, which the caller must close.
        """
        return Client(**self._members_on_loop._access(user, password, tls), **options)

    @property
    def members(self) -> list[str]:
        """The names of all members, in the same order as `endpoints`."""
        return self._members_on_loop.members

    def leader(self) -> str:
        """Return the leader's name, waiting for an election if necessary.

        Raises:
            ServerError: No majority of members is running and connected.
        """
        return self._wait_for(self._members_on_loop.leader())

    # -- faults -------------------------------------------------------------------------------

    def kill(self, *members: str) -> None:
        """Stop members abruptly, like `kill -9`.

        Open connections break, and new connections are refused. Acknowledged writes are still there
        after `restart`.

        Args:
            *members: Member names. With no names, all members are affected.

        Raises:
            ServerError: A name is unknown, or the server is not running.
        """
        self._wait_for(self._members_on_loop.kill(*members))

    def restart(self, *members: str) -> None:
        """Start members again with their existing data and ports, killing them first if needed.

        The call returns when the members serve clients, or immediately if there is no quorum.

        Args:
            *members: Member names. With no names, all members are affected.

        Raises:
            ServerError: A name is unknown, the server is not running, or a member cannot start.
        """
        self._wait_for(self._members_on_loop.restart(*members))

    def pause(self, *members: str) -> None:
        """Freeze members, like `kill -STOP`. Clients stay connected but get no responses.

        Args:
            *members: Member names. With no names, all members are affected.

        Raises:
            ServerError: A name is unknown, or the server is not running.
        """
        self._wait_for(self._members_on_loop.pause(*members))

    def resume(self, *members: str) -> None:
        """Resume paused members, which then handle the requests that arrived in the meantime.

        Args:
            *members: Member names. With no names, all members are affected.

        Raises:
            ServerError: A name is unknown, or the server is not running.
        """
        self._wait_for(self._members_on_loop.resume(*members))

    def partition(self, *members: str) -> None:
        """Partition members from the rest of the cluster, until `heal` is called.

        The partitioned members still reach each other, and clients still reach all members.

        Args:
            *members: The names of the members on one side of the partition.

        Raises:
            ServerError: A name is unknown, or the server is not running.
        """
        self._wait_for(self._members_on_loop.partition(*members))

    def heal(self) -> None:
        """Remove all partitions, so that all members reach each other again."""
        self._wait_for(self._members_on_loop.heal())

    def slow_disk(self, seconds: Duration, *members: str) -> None:
        """Simulate a slow disk by delaying each WAL sync, and therefore each write.

        Args:
            seconds: The delay to add to each sync. 0 removes the delay.
            *members: Member names. With no names, all members are affected.

        Raises:
            ServerError: A name is unknown, or the server is not running.
        """
        self._wait_for(self._members_on_loop.slow_disk(seconds, *members))

    # -- contents -----------------------------------------------------------------------------

    def compact(self) -> int:
        """Compact all history, so that watches and reads at earlier revisions fail.

        Returns:
            The current revision, which is now the oldest available revision.

        Raises:
            ServerError: The cluster has no quorum.
        """
        return self._wait_for(self._members_on_loop.compact())

    def clear(self) -> None:
        """Reset the server for the next test, in about a millisecond.

        This removes all injected faults and deletes all v2 and v3 keys, leases, users, roles and
        alarms. The users passed to the constructor are recreated. The revision keeps increasing,
        and the earlier history is compacted. Watches that are still open receive the delete events.

        Raises:
            ServerError: Clients have added or removed members, or keep writing during the reset.
        """
        self._wait_for(self._members_on_loop.clear())


def _reject_gevent() -> None:
    """Raise ServerError if gevent has patched threading: the server needs a real thread."""
    monkey = sys.modules.get("gevent.monkey")
    if monkey is not None and monkey.is_module_patched("threading"):
        raise ServerError(
            "petcd.Server cannot run in this process because gevent has patched threading: run "
            "`etcd` as a separate process (with pytest, pass --petcd-server=etcd)"
        )
