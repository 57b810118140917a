"""`./dev cluster 3`: an interactive local cluster, with commands that inject faults.

One process starts the members, prints their logs and accepts commands. It reads commands from
standard input and from a socket in the data directory, which `./dev cluster kill m1` uses from
another terminal. Peer traffic passes through `testkit.proxy`, so members can be partitioned.

| member | client port | peer port |
| --- | --- | --- |
| m1 | 2379 | 2380 |
| m2 | 22379 | 22380 |
| m3 | 32379 | 32380 |

The data directory is kept, and the next start continues from it.
"""

import argparse
import asyncio
import contextlib
import errno
import os
import signal
import socket
import sys
from collections.abc import Sequence
from pathlib import Path

import uvloop

from faults.commands import HELP, CommandFailed, execute
from faults.log_lines import Tail, coloured
from testkit.ports import free_ports
from testkit.proxied_cluster import ProxiedCluster
from testkit.servers import Server, ServerFailed, real_etcd

CONTROL = "control"  # a socket; relative, for such paths must be short
MEMBERS_MAX = 9
TAIL_PERIOD_S = 0.1
ANSWER_TIMEOUT_S = 60.0


def ports(number: int) -> tuple[int, int]:
    """The client and peer ports of member `number`, as in etcd's examples."""
    first = 2379 if number == 1 else 10_000 * number + 2379
    if number > 6:  # 72379 is no port
        first = 2379 + 100 * number
    return first, first + 1


def options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev cluster",
        usage="./dev cluster [N] [OPTIONS] [-- ETCD FLAGS]    start N members (default: 3)\n"
        "       ./dev cluster COMMAND [NAME ...]              control a running cluster",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog=HELP,
    )
    parser.add_argument("words", nargs="*", metavar="N or COMMAND", help="size, or a command")
    parser.add_argument(
        "--data-dir",
        type=Path,
        default=Path("cluster.etcd"),
        metavar="DIR",
        help="directory for the members' data and logs (default: cluster.etcd)",
    )
    parser.add_argument("--members", metavar="KINDS", help="server of each member: petcd,etcd,...")
    parser.add_argument("--free-ports", action="store_true", help="use any unused ports")
    own, flags = arguments, []
    if "--" in arguments:
        at = arguments.index("--")
        own, flags = arguments[:at], arguments[at + 1 :]
    chosen = parser.parse_args(own)
    chosen.flags = flags
    return chosen


# --- the cluster ----------------------------------------------------------------------------------


def make_cluster(
    kinds: Sequence[str], folder: Path, with_free_ports: bool, flags: Sequence[str]
) -> ProxiedCluster:
    count = len(kinds)
    before = len(list(folder.glob("m*/data")))
    if before not in (0, count):
        raise ServerFailed(
            f"{folder} has data for {before} members, not {count}; choose another --data-dir"
        )
    both = ports_of(count, folder) if with_free_ports else list(map(ports, range(1, count + 1)))
    members = []
    for number, (kind, (port, _)) in enumerate(zip(kinds, both, strict=True), 1):
        name = f"m{number}"
        (folder / name).mkdir(parents=True, exist_ok=True)
        own_flags = ("--log-level", "info", *flags)
        member = Server(kind, *own_flags, name=name, folder=folder / name, port=port)
        member.process_group = 0
        members.append(member)
    return ProxiedCluster(members, [peer for _, peer in both])


def ports_of(count: int, folder: Path) -> list[tuple[int, int]]:
    """Choose free ports on the first start, and reuse them later: they are in the peer URLs."""
    kept = folder / "ports"
    if not kept.exists():
        found = free_ports(2 * count)
        folder.mkdir(parents=True, exist_ok=True)
        kept.write_text("".join(f"{found[i]} {found[count + i]}\n" for i in range(count)))
    pairs = [line.split() for line in kept.read_text().splitlines()]
    return [(int(client), int(peer)) for client, peer in pairs]


def check_ports(cluster: ProxiedCluster) -> None:
    """The proxies' own ports are noticed when they listen."""
    for member in cluster.members:
        if not is_free(member.port):
            raise ServerFailed(f"port {member.port} is in use; free it or pass --free-ports")


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


class Local:
    """The running cluster. Prints its logs, and takes commands from stdin and the socket."""

    def __init__(self, cluster: ProxiedCluster, folder: Path) -> None:
        self.cluster = cluster
        self.tails = [Tail(member.name, member.folder / "log") for member in cluster.members]
        self.over = asyncio.Event()
        self.server: asyncio.Server | None = None
        os.chdir(folder)

    async def run(self) -> None:
        loop = asyncio.get_running_loop()
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, self.over.set)
        await self.listen()
        tasks = [asyncio.ensure_future(self.show_logs())]
        try:
            starting = asyncio.ensure_future(self.cluster.start())
            await asyncio.wait(
                [starting, asyncio.ensure_future(self.over.wait())],
                return_when=asyncio.FIRST_COMPLETED,
            )
            if starting.done():
                await starting
                self.introduce()
                tasks.append(asyncio.ensure_future(self.read_commands()))
                await self.over.wait()
            else:
                starting.cancel()
        finally:
            say("stopping all members")
            for task in tasks:
                task.cancel()
            await self.cluster.aclose()
            with contextlib.suppress(OSError):
                os.unlink(CONTROL)

    def introduce(self) -> None:
        endpoints = [f"127.0.0.1:{member.port}" for member in self.cluster.members]
        for member, endpoint in zip(self.cluster.members, endpoints, strict=True):
            say(f"{coloured(member.name)} serves at http://{endpoint}")
        say(f"export ETCDCTL_ENDPOINTS={','.join(endpoints)}")
        for member in [member for member in self.cluster.members if member.kind == "petcd"][:1]:
            say(f"web console: http://127.0.0.1:{member.port}/console")
        say("type help for commands; Ctrl-C stops all members and keeps the data")

    async def show_logs(self) -> None:
        while True:
            for tail in self.tails:
                for line in tail.lines():
                    say(line)
            for member in self.cluster.running():
                if member.process is not None and member.process.poll() is not None:
                    say(f"{coloured(member.name)} exited with code {member.process.returncode}")
                    member.process = None
            await asyncio.sleep(TAIL_PERIOD_S)

    # --- commands ---

    async def execute(self, line: str) -> str:
        words = line.split()
        if not words:
            return ""
        if words[0] in ("quit", "exit"):
            self.over.set()
            return "stopping"
        try:
            return await execute(self.cluster, words)
        except (CommandFailed, ServerFailed) as error:
            return f"error: {error}"

    async def read_commands(self) -> None:
        """From standard input, until it ends; a file that cannot be waited for is not read."""
        loop = asyncio.get_running_loop()
        arrived = asyncio.Event()
        try:
            loop.add_reader(0, arrived.set)
        except OSError:
            return
        rest = b""
        while True:
            await arrived.wait()
            arrived.clear()
            data = os.read(0, 4096)
            if not data:
                loop.remove_reader(0)
                return
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                say(await self.execute(line.decode()))

    async def listen(self) -> None:
        with contextlib.suppress(FileNotFoundError):
            if await asked("status") is not None:
                raise ServerFailed("a cluster is already running on this data directory")
            os.unlink(CONTROL)

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            line = (await reader.readline()).decode()
            answer = await self.execute(line)
            writer.write(answer.encode() + b"\n")
            await writer.drain()
            writer.close()

        self.server = await asyncio.start_unix_server(serve, CONTROL)
        os.chmod(CONTROL, 0o600)


async def asked(line: str) -> str | None:
    """The response of the cluster that runs on this directory, or None if there is none."""
    try:
        reader, writer = await asyncio.open_unix_connection(CONTROL)
    except ConnectionRefusedError:
        return None  # the stale socket of a killed process
    writer.write(line.encode() + b"\n")
    async with asyncio.timeout(ANSWER_TIMEOUT_S):
        answer = await reader.read()
    writer.close()
    return answer.decode().rstrip("\n")


def say(line: str) -> None:
    if line:
        print(line, flush=True)


# --- the command line -----------------------------------------------------------------------------


def start(count: int, chosen: argparse.Namespace) -> int:
    kinds = chosen.members.split(",") if chosen.members else ["petcd"] * count
    if set(kinds) - {"petcd", "etcd"}:
        raise ServerFailed(f"--members accepts only petcd and etcd, not {chosen.members}")
    if "etcd" in kinds:
        real_etcd()
    if not 1 <= len(kinds) <= MEMBERS_MAX:
        raise ServerFailed(f"a local cluster must have 1 to {MEMBERS_MAX} members")
    folder = chosen.data_dir.resolve()
    cluster = make_cluster(kinds, folder, chosen.free_ports, chosen.flags)
    check_ports(cluster)
    uvloop.run(Local(cluster, folder).run())
    return 0


def send(words: list[str], chosen: argparse.Namespace) -> int:
    try:
        os.chdir(chosen.data_dir)
        answer = uvloop.run(asked(" ".join(words)))
    except FileNotFoundError:
        answer = None
    if answer is None:
        raise ServerFailed(f"no cluster is running in {chosen.data_dir}; run ./dev cluster 3")
    print(answer)
    return 1 if answer.startswith("error: ") else 0


def main(arguments: list[str]) -> int:
    chosen = options(arguments)
    words = chosen.words or ["3"]
    try:
        if words[0].isdecimal() and len(words) == 1:
            return start(int(words[0]), chosen)
        return send(words, chosen)
    except ServerFailed as error:
        print(f"cluster: {error}", file=sys.stderr)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        print(f"cluster: {error.strerror}; free the port or pass --free-ports", file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
