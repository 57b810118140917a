"""`petcd.Server`: etcd in a thread of this process."""

import asyncio
import os
import sys
import threading
from collections.abc import Coroutine, Mapping
from os import PathLike
from types import TracebackType
from typing import Any, Self, TypeVar

from petcd.client.blocking.client import Client
from petcd.client.settings import Tls
from petcd.embedded.async_server import AsyncServer
from petcd.embedded.errors import ServerError
from petcd.embedded.options import Setting, options
from petcd.transport.event_loop import new_event_loop

ResultT = TypeVar("ResultT")


class Clock:
    """The time of an embedded server, `server.clock`."""

    def __init__(self, server: "Server") -> None:
        self._server = server

    def advance(self, seconds: float) -> None:
        """Let so much time pass at once; returns when everything that is over has ended.

        Leases end with their keys, also those that a client renews, as if the machine had slept.
        So do nodes of API 2 with a time to live, and the tokens of users; automatic compaction
        takes its turn. Elections, timeouts and connections go on by the real time. Raises
        `ServerError` when most members cannot reach each other.
        """
        self._server._wait_for(self._server._members_on_loop.clock.advance(seconds))


class Server:
    """etcd in this process, for tests: `with petcd.Server() as server:`.

    It is the server of the `etcd` command, on a free port of 127.0.0.1, for any client and both
    APIs. It starts in some milliseconds, and several may run beside each other. `async with` puts
    it on the running loop, without a thread; its methods are then to be awaited.

    members: how many form the cluster, `m1`, `m2` and so on.
    port: of the first member; a free one by default.
    data_dir: a directory to keep the data in, which is there again next time. By default all is in
        memory, and ends with the server.
    tls: clients must use TLS, and trust the certificate `server.ca`, which is made for this server.
    users: passwords by name, root's among them; everybody must log in then. Others than root have
        no rights until you grant them roles.
    settings: the flags of `etcd`, with underscores: `quota_backend_bytes=1 << 20`.

    Raises `ServerError` for settings that cannot be used.
    """

    def __init__(
        self,
        *,
        members: int = 1,
        port: int = 0,
        data_dir: str | PathLike[str] | None = None,
        tls: bool = False,
        users: Mapping[str, str] | None = None,
        **settings: Setting,
    ) -> None:
        self.clock = Clock(self)
        self._options = options(
            members=members,
            port=port,
            data_dir=data_dir,
            tls=tls,
            users=users,
            settings=settings,
        )
        self._members_on_loop = AsyncServer(self._options)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._process_id = 0

    # -- start and end ------------------------------------------------------------------------

    def start(self) -> Self:
        """Start, and return when clients are served; `close` it in the end. `with` does both.

        Raises `ServerError` when a port or the data cannot be used.
        """
        if self._thread is not None:
            raise ServerError("a server starts once: make a new one")
        _reject_gevent()
        self._process_id = os.getpid()
        self._loop = new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="petcd.Server")
        self._thread.daemon = True  # a forgotten server keeps no process
        self._thread.start()
        try:
            self._wait_for(self._members_on_loop.start())
        except BaseException:
            self.close()
            raise
        return self

    def close(self) -> None:
        """Stop serving, and give thread, ports and files back. A second call does nothing."""
        loop, self._loop = self._loop, None
        if loop is None or self._thread is None or self._process_id != os.getpid():
            return
        try:
            asyncio.run_coroutine_threadsafe(self._members_on_loop.close(), loop).result()
        finally:
            loop.call_soon_threadsafe(loop.stop)
            self._thread.join()
            loop.close()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    async def __aenter__(self) -> AsyncServer:
        return await self._members_on_loop.__aenter__()

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self._members_on_loop.__aexit__(kind, error, trace)

    def _wait_for(self, work: Coroutine[Any, Any, ResultT]) -> ResultT:
        """Have something done on the loop."""
        if self._loop is None:
            work.close()
            self._members_on_loop.check_open()
            raise ServerError("the server runs on a loop of yours: use what `async with` gives")
        if self._process_id != os.getpid():  # the thread is not there
            work.close()
            raise ServerError("the server runs in the process that has forked this one")
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    # -- where it is --------------------------------------------------------------------------

    @property
    def endpoint(self) -> str:
        """URL of the first member, for clients: `http://127.0.0.1:40123`."""
        return self._members_on_loop.endpoint

    @property
    def endpoints(self) -> list[str]:
        """URLs of all members."""
        return self._members_on_loop.endpoints

    @property
    def port(self) -> int:
        """The first member's, for clients that want host and port; the host is 127.0.0.1."""
        return self._members_on_loop.port

    @property
    def ca(self) -> str:
        """File of the certificate that clients have to trust; empty without `tls`."""
        return self._members_on_loop.ca

    def client(self) -> Client[str]:
        """A new client of all members, which is to be closed; root, where users must log in."""
        user, password = self._options.root
        tls = Tls(ca=self.ca) if self.ca else None
        return Client(self.endpoints, user=user, password=password, tls=tls)

    @property
    def members(self) -> list[str]:
        """Names of all members, in the order of `endpoints`."""
        return self._members_on_loop.members

    def leader(self) -> str:
        """Name of the member that leads; waits for an election.

        Raises `ServerError` when most members do not run or cannot reach each other.
        """
        return self._wait_for(self._members_on_loop.leader())

    # -- faults -------------------------------------------------------------------------------

    def kill(self, *members: str) -> None:
        """End these members, or all, as `kill -9` does: connections break, and others are refused.

        What was acknowledged is there again after `restart`.
        """
        self._wait_for(self._members_on_loop.kill(*members))

    def restart(self, *members: str) -> None:
        """Start these members, or all, where they were; those that still run are killed first.

        Returns when they serve clients, or at once when too few members run for that.
        """
        self._wait_for(self._members_on_loop.restart(*members))

    def pause(self, *members: str) -> None:
        """Have these members, or all, do nothing, as `kill -STOP` does: clients are still connected
        and get no answer."""
        self._wait_for(self._members_on_loop.pause(*members))

    def resume(self, *members: str) -> None:
        """Let paused members go on; they answer what has come meanwhile."""
        self._wait_for(self._members_on_loop.resume(*members))

    def partition(self, *members: str) -> None:
        """Cut these members off from the others. They reach each other, and clients reach all."""
        self._wait_for(self._members_on_loop.partition(*members))

    def heal(self) -> None:
        """Let all members reach each other again."""
        self._wait_for(self._members_on_loop.heal())

    def slow_disk(self, seconds: float, *members: str) -> None:
        """Make each sync of the log, and so each write, take so much longer; 0 ends it.

        For these members, or for all.
        """
        self._wait_for(self._members_on_loop.slow_disk(seconds, *members))

    # -- contents -----------------------------------------------------------------------------

    def compact(self) -> int:
        """Drop the history now: watches and reads of earlier revisions fail. Returns the revision
        that is the oldest from now on."""
        return self._wait_for(self._members_on_loop.compact())

    def clear(self) -> None:
        """Make it as good as new, in about a millisecond.

        Faults end, and what clients have left goes: keys of both APIs, leases, users, roles and
        alarms. The users that the server was made with are there again. The revision goes on, and
        what was before is compacted; watches of earlier tests see their keys go. Raises
        `ServerError` when clients have added or removed members.
        """
        self._wait_for(self._members_on_loop.clear())


def _reject_gevent() -> None:
    """Where gevent has replaced threads, none would run beside the program."""
    monkey = sys.modules.get("gevent.monkey")
    if monkey is not None and monkey.is_module_patched("threading"):
        raise ServerError(
            "gevent has replaced threads, so a server cannot run in this process: run the `etcd` "
            "command beside it, with pytest by --petcd-server=etcd"
        )
