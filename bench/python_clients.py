"""Compares petcd's Python clients with other etcd clients, on the same server in one run.

The other clients are installed in `.cache/bench-clients`, never in petcd's environment. If they
cannot be installed, only petcd's clients are measured. The server runs without fsync, which would
otherwise dominate each put for every client.

Two clients alternate in short rounds, and each round is compared with the adjacent round of the
other client, because a shared machine's speed can change by 50% from one second to the next.
"""

import asyncio
import os
import shutil
import sys
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from bench.h2load import LoadFailed, median
from testkit.servers import ROOT, compiled, running

HERE = Path(__file__).parent
OTHERS = ROOT / ".cache" / "bench-clients"
REQUIREMENTS = ("etcd3==0.12.0", "aetcd==1.0.0", "grpcio", "grpcio-tools", "tenacity", "six")
IMPORTS = 5
ROUNDS = 21
PAIRS = (("client", "petcd", "etcd3"), ("client-async", "petcd-async", "aetcd"))
IMPORT = "from time import perf_counter as t; a = t(); import petcd; print(t() - a)"

Say = Callable[[str], None]


async def python_clients(kind: str, calls: int, say: Say) -> dict[str, float]:
    """Each client's calls per second, and the ratio of petcd's clients to the others."""
    say("installing etcd3 and aetcd")
    missing = await install()
    if missing:
        say(f"skipping etcd3 and aetcd: {missing}")
    imports_s = [float(await output("-c", IMPORT)) for _ in range(IMPORTS)]
    values = {"client-import": median(imports_s)}
    async with running(kind, "--unsafe-no-fsync") as server:
        for measure, ours, other in PAIRS:
            names = (ours,) if missing else (ours, other)
            say(f"{measure}: {' and '.join(names)}")
            each_turn = calls * (1 if ours == "petcd" else 5)
            async with AsyncExitStack() as stack:
                clients = [
                    await stack.enter_async_context(client(name, server.port, each_turn))
                    for name in names
                ]
                for call in ("put", "get"):
                    turns = await round_robin(clients, call)
                    values[f"{measure}-{call}"] = median([rates[0] for rates in turns])
                    if not missing:
                        values[f"{measure}-{call}-times"] = median([a / b for a, b in turns])
    return values


async def round_robin(clients: list[Process], call: str) -> list[list[float]]:
    """Each client's calls per second in each round, except the warm-up round."""
    return [[await run_round(each, call) for each in clients] for _ in range(1 + ROUNDS)][1:]


async def run_round(process: Process, call: str) -> float:
    assert process.stdin is not None and process.stdout is not None
    process.stdin.write(f"{call}\n".encode())
    line = await process.stdout.readline()
    if not line:
        raise failure(process, (await process.communicate())[1])
    return float(line)


@asynccontextmanager
async def client(name: str, port: int, calls: int) -> AsyncIterator[Process]:
    """Start a client process that makes the given number of calls per round."""
    words = (str(HERE / "client_calls.py"), name, str(port), str(calls))
    process = await python(*words, with_others=not name.startswith("petcd"))
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()


async def install() -> str:
    """Install the other clients. Return the error, or an empty string on success."""
    stamp = OTHERS / "installed"
    wanted = " ".join((*REQUIREMENTS, sys.version.split()[0]))
    if stamp.exists() and stamp.read_text() == wanted:
        return ""
    shutil.rmtree(OTHERS, ignore_errors=True)
    pip = ("-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-input")
    try:
        await output(*pip, "--target", str(OTHERS), *REQUIREMENTS)
        await output(str(HERE / "fresh_stubs.py"), str(OTHERS), with_others=True)
    except LoadFailed as error:
        return str(error)
    stamp.write_text(wanted)
    return ""


async def output(*words: str, with_others: bool = False) -> str:
    """What a Python program prints. Raises LoadFailed with its last line."""
    process = await python(*words, with_others=with_others)
    printed, complaint = await process.communicate()
    if process.returncode:
        raise failure(process, complaint)
    return printed.decode()


async def python(*words: str, with_others: bool) -> Process:
    env = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    env["PYTHONPATH"] = str(OTHERS) if with_others else compiled()
    return await asyncio.create_subprocess_exec(
        sys.executable, *words, env=env, stdin=PIPE, stdout=PIPE, stderr=PIPE
    )


def failure(process: Process, complaint: bytes) -> LoadFailed:
    lines = complaint.decode(errors="replace").strip().splitlines()
    return LoadFailed(lines[-1] if lines else f"code {process.returncode}")
