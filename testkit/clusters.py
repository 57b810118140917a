"""The harness for clusters of real processes. `proxied_cluster` adds network faults."""

import asyncio
import contextlib
import signal
import subprocess
import time
from collections.abc import AsyncIterator, Iterable, Sequence
from functools import partial

from petcd.wire.maintenance import HashKVRequest, HashKVResponse, StatusRequest, StatusResponse
from testkit.connection import GrpcError
from testkit.polling import WaitTimeout, async_wait_until
from testkit.ports import free_port
from testkit.requests import HASH_KV, RANGE, STATUS, one_range
from testkit.servers import Server, ServerFailed

ANSWER_TIMEOUT_S = 2.0
LEADER_TIMEOUT_S = 30.0
EXIT_TIMEOUT_S = 10.0
POLL_S = 0.02
UNREACHABLE = (OSError, GrpcError, TimeoutError)


async def call(server: Server, path: str, body: bytes, timeout_s: float) -> bytes:
    """One call on a connection of its own. Raises what `UNREACHABLE` names."""
    connection = await server.connect()
    try:
        async with asyncio.timeout(timeout_s):
            return await connection.call(path, body)
    finally:
        connection.close()


async def status(server: Server) -> StatusResponse | None:
    """Returns the member's status, or None if it does not respond."""
    with contextlib.suppress(*UNREACHABLE):
        reply = await call(server, STATUS, StatusRequest().encode(), ANSWER_TIMEOUT_S)
        return StatusResponse.decode(reply)
    return None


async def serves(member: Server) -> bool:
    """Returns whether a linearizable read succeeds."""
    try:
        await call(member, RANGE, one_range(), 1)
    except UNREACHABLE:
        return False
    return True


def member_id(answer: StatusResponse) -> int:
    assert answer.header is not None
    return answer.header.member_id


async def leader_of(members: Iterable[Server]) -> Server | None:
    """Returns the member that reports itself as leader in the highest term."""
    running = [member for member in members if member.process is not None]
    answers = await asyncio.gather(*(status(member) for member in running))
    leading = [
        (answer.raftTerm, number)
        for number, answer in enumerate(answers)
        if answer is not None and answer.leader == member_id(answer)
    ]
    return running[max(leading)[1]] if leading else None


def fresh_members(kinds: Sequence[str], *flags: str) -> list[Server]:
    """`m1`, `m2` ... of these kinds, on fresh data directories."""
    return [Server(kind, *flags, name=f"m{number}") for number, kind in enumerate(kinds, 1)]


def enable_tls(member: Server) -> str:
    """Configure client and peer TLS and cheap logins, and return the member's TLS endpoint.

    Call this before creating the `Cluster`. The plain port remains, for startup checks.
    """
    url = f"https://127.0.0.1:{free_port()}"
    member.peer_url = f"https://127.0.0.1:{member.peer_port}"
    member.flags += (
        *("--listen-client-urls", f"http://127.0.0.1:{member.port},{url}", "--auto-tls"),
        *("--listen-peer-urls", member.peer_url, "--peer-auto-tls", "--bcrypt-cost", "4"),
    )
    return url


class Cluster:
    """Members that bootstrap one cluster together."""

    def __init__(self, members: list[Server]) -> None:
        self.members = members
        self.paused: set[str] = set()
        self.introduce()

    def introduce(self) -> None:
        """Sets every member's `--initial-cluster`."""
        everyone = ",".join(f"{member.name}={member.peer_url}" for member in self.members)
        for member in self.members:
            member.initial_cluster = everyone

    async def start(self) -> None:
        """Starts all members, and waits until each serves a linearizable read."""
        await asyncio.gather(*(member.start() for member in self.members))

    def running(self) -> list[Server]:
        return [member for member in self.members if member.process is not None]

    def active(self) -> list[Server]:
        """Returns the running members that are not paused."""
        return [member for member in self.running() if member.name not in self.paused]

    def spawn(self, member: Server) -> None:
        member.spawn()

    def kill(self, member: Server) -> None:
        member.kill()
        self.paused.discard(member.name)

    def pause(self, member: Server) -> None:
        assert member.process is not None
        member.process.send_signal(signal.SIGSTOP)
        self.paused.add(member.name)

    def resume(self, member: Server) -> None:
        if member.process is not None:
            member.process.send_signal(signal.SIGCONT)
        self.paused.discard(member.name)

    async def restart(self, member: Server) -> None:
        """Stops the member gracefully and starts it, without waiting for it to serve."""
        await asyncio.to_thread(member.stop)
        self.spawn(member)

    async def wait_exited(self, member: Server) -> None:
        """Waits for a member that must exit by itself. Raises ServerFailed."""
        assert member.process is not None
        try:
            await asyncio.to_thread(member.process.wait, EXIT_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            raise ServerFailed(f"{member.name} did not exit: {member.log()}") from None
        self.kill(member)

    async def wait_healthy(self, timeout_s: float) -> float:
        """Returns the seconds until every member serves linearizable reads. Raises ServerFailed."""

        async def is_healthy(member: Server) -> bool:
            assert member.process is not None
            if member.process.poll() is not None:
                raise ServerFailed(f"{member.name} exited unexpectedly: {member.log()}")
            return await serves(member)

        begin = time.monotonic()
        for member in self.members:
            left_s = begin + timeout_s - time.monotonic()
            try:
                await async_wait_until(partial(is_healthy, member), timeout_s=left_s)
            except WaitTimeout:
                raise ServerFailed(
                    f"{member.name} is not serving after {timeout_s:.0f} s: {member.log()}"
                ) from None
        return time.monotonic() - begin

    async def statuses(self) -> dict[str, StatusResponse]:
        """Returns the status of each active member that responds, by name."""
        members = self.active()
        found = await asyncio.gather(*(status(member) for member in members))
        return {member.name: each for member, each in zip(members, found, strict=True) if each}

    async def term(self) -> int:
        """Returns the highest Raft term."""
        return max((each.raftTerm for each in (await self.statuses()).values()), default=0)

    async def hashes(self, revision: int) -> dict[str, HashKVResponse]:
        """Returns every member's HashKV response at `revision`, by name."""
        body = HashKVRequest(revision=revision).encode()
        return {
            member.name: HashKVResponse.decode(await call(member, HASH_KV, body, 10))
            for member in self.members
        }

    async def current_leader(self) -> Server | None:
        return await leader_of(self.active())

    async def leader(self, timeout_s: float = LEADER_TIMEOUT_S) -> Server:
        """Waits until an active member is the leader, and returns it. Raises ServerFailed."""
        try:
            return await async_wait_until(
                self.current_leader, timeout_s=timeout_s, interval_s=POLL_S
            )
        except WaitTimeout:
            raise ServerFailed(f"no leader was elected within {timeout_s:.0f} s") from None

    async def follower(self) -> Server:
        leader = await self.leader()
        return next(member for member in self.members if member is not leader)

    def close(self) -> None:
        for member in self.members:
            member.terminate()
        for member in self.members:
            member.close()


@contextlib.asynccontextmanager
async def running_cluster(kinds: Sequence[str], *flags: str) -> AsyncIterator[Cluster]:
    """A started cluster on fresh data directories, which are removed afterwards."""
    cluster = Cluster(fresh_members(kinds, *flags))
    try:
        await cluster.start()
        yield cluster
    finally:
        cluster.close()
