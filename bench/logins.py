"""Measures one client's put latency while 1,000 other clients each log in once per second.

The login clients run in a separate process, keep their connections open, and share a few users.
Each server verifies those users' passwords once before the measurement. Puts are sent one at a time
with a short pause, first before the clients log in and then while they all do. Any delayed work
that the logins cause counts as part of their cost.
"""

import asyncio
import itertools
import sys
import time
from collections.abc import Awaitable, Callable

import uvloop

from bench.h2load import LoadFailed, percentile
from petcd.wire.auth import (
    AuthEnableRequest,
    AuthenticateRequest,
    AuthenticateResponse,
    AuthUserAddRequest,
    AuthUserGrantRoleRequest,
)
from testkit.connection import Connection, connect, literal, static_block
from testkit.requests import PUT, one_put
from testkit.servers import Server

CLIENTS = 1_000
ROUNDS = 5
TOGGLE = b"\n"  # starts or pauses the logins
WARM_UP_S = 1
USERS = 10
PUT_PAUSE_S = 0.002
TICK_S = 0.005
AUTH = "/etcdserverpb.Auth/"
AUTHENTICATE = f"{AUTH}Authenticate"


async def puts_beside_logins(server: Server, seconds: float) -> dict[str, float]:
    """Return the put latencies in seconds, and the completed logins per second."""
    token = await enable_auth(server)
    connection = await server.connect()
    busy, answered = [], []
    burst = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "bench.logins", str(server.port)),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
    )
    assert burst.stdin is not None and burst.stdout is not None
    try:
        await burst.stdout.readline()
        idle = await puts(connection, token, seconds)
        for _ in range(ROUNDS):
            burst.stdin.write(TOGGLE)
            await burst.stdout.readline()
            busy += await puts(connection, token, seconds / ROUNDS)
            burst.stdin.write(TOGGLE)
            answered.append(float(await burst.stdout.readline()))
    finally:
        burst.terminate()
        await burst.communicate()
    connection.close()
    idle_s, busy_s = (percentile(sorted(took_s), 99) for took_s in (idle, busy))
    return {
        "login-idle-p99": idle_s,
        "login-busy-p99": busy_s,
        "login-busy-times": busy_s / idle_s,
        "logins": sum(answered) / ROUNDS,
    }


async def enable_auth(server: Server) -> bytes:
    """Create the users, enable authentication, and return root's token."""
    connection = await server.connect()
    for name in ("root", *user_names()):
        await connection.call(
            f"{AUTH}UserAdd", AuthUserAddRequest(name=name, password=name).encode()
        )
    grant = AuthUserGrantRoleRequest(user="root", role="root")
    await connection.call(f"{AUTH}UserGrantRole", grant.encode())
    await connection.call(f"{AUTH}AuthEnable", AuthEnableRequest().encode())
    tokens = [await connection.call(AUTHENTICATE, login(n)) for n in ("root", *user_names())]
    connection.close()
    return AuthenticateResponse.decode(tokens[0]).token.encode()


def user_names() -> list[str]:
    return [f"user{number}" for number in range(USERS)]


def login(name: str) -> bytes:
    return AuthenticateRequest(name=name, password=name).encode()


async def puts(connection: Connection, token: bytes, seconds: float) -> list[float]:
    """How long each put took."""
    block = static_block(PUT) + literal(b"token", token)
    took_s = []
    until = time.perf_counter() + seconds
    while (begin := time.perf_counter()) < until:
        await put(connection, block)
        took_s.append(time.perf_counter() - begin)
        await asyncio.sleep(PUT_PAUSE_S)
    return took_s


async def put(connection: Connection, block: bytes) -> None:
    answered: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    connection.send_request(block, one_put(), lambda status, _: answered.set_result(status))
    connection.flush()
    if status := await answered:
        raise LoadFailed(f"a put failed with grpc-status {status}")


class LoginBurst:
    """Each client logs in once a second, unless it still waits for the last response."""

    def __init__(self, clients: list[Connection]) -> None:
        self._clients = clients
        self._waiting: set[Connection] = set()
        self._answered = 0
        self._bodies = itertools.cycle([login(name) for name in user_names()])
        self._block = static_block(AUTHENTICATE)

    async def run(self, run_round: Callable[[], Awaitable[bytes]]) -> None:
        """Print a line when ready.

        In each round, print one after the warm-up, and then the logins per second.
        """
        print("ready", flush=True)
        while await run_round():
            logging_in = asyncio.create_task(self._log_in())
            await asyncio.sleep(WARM_UP_S)
            self._answered, begin = 0, time.perf_counter()
            print("warm", flush=True)
            await run_round()
            print(self._answered / (time.perf_counter() - begin), flush=True)
            logging_in.cancel()

    async def _log_in(self) -> None:
        begin, sent = time.perf_counter(), 0
        while True:
            due = int((time.perf_counter() - begin) * len(self._clients))
            for number in range(sent, due):
                self._send(self._clients[number % len(self._clients)])
            sent = due
            await asyncio.sleep(TICK_S)

    def _send(self, client: Connection) -> None:
        if client in self._waiting:
            return
        self._waiting.add(client)

        def done(status: int, _: bytes) -> None:
            self._waiting.discard(client)
            self._answered += status == 0

        client.send_request(self._block, next(self._bodies), done)
        client.flush()


async def run_rounds(port: int) -> None:
    """Each line of standard input begins or ends a round."""
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(lines), sys.stdin
    )
    await LoginBurst([await connect(port) for _ in range(CLIENTS)]).run(lines.readline)


if __name__ == "__main__":
    uvloop.run(run_rounds(int(sys.argv[1])))
