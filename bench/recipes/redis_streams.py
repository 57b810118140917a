"""Compares the rates of the queue and the topic with Redis Streams. Both sync every write."""

import asyncio
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from statistics import median

from bench.h2load import LoadFailed
from testkit.polling import wait_until
from testkit.ports import free_port
from testkit.servers import ROOT, compiled, running, scratch_folder

ROUNDS = 3
# The title, the number of workers, the operations per round, and the target ratio.
LOADS = (
    ("50 tasks publish", 0, 10_000, 1.0),
    ("50 workers pull and acknowledge", 50, 10_000, 0.5),
    ("one worker pulls and acknowledges", 1, 1500, 0.5),
)


@contextmanager
def _redis() -> Iterator[int]:
    """Run Redis on the disk that the member uses, and yield its port."""
    path = os.pathsep.join([*os.get_exec_path(), str(ROOT / ".cache/debian/usr/bin")])
    if (program := shutil.which("redis-server", path=path)) is None:
        raise LoadFailed("redis-server is not installed; install it, or run only `costs`")
    port, folder = free_port(), scratch_folder("redis")
    command = [program, "--bind", "127.0.0.1", "--port", str(port), "--dir", str(folder)]
    command += ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]

    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    try:
        wait_until(is_listening)
        yield port
    finally:
        process.kill()
        process.wait()
        shutil.rmtree(folder)


async def _round(*arguments: object) -> tuple[float, float]:
    """Run `bench.recipes.rates`, with the compiled client if there is one."""
    env = os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, [compiled(), str(ROOT)]))}
    command = (sys.executable, "-m", "bench.recipes.rates", *map(str, arguments))
    process = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE, env=env)
    output, _ = await process.communicate()
    if process.returncode:
        raise LoadFailed(f"the {arguments[0]} client exited with {process.returncode}")
    rate, cpu_ms = map(float, output.split())
    return rate, cpu_ms


async def compare(kind: str, say: Callable[[str], None], *, is_quick: bool) -> None:
    """Print a Markdown table with the medians of alternating rounds."""
    with _redis() as port:
        say(f"| Load | {kind}, per second | Redis, per second | Ratio | Target | Client CPU, ms |")
        say("| --- | ---: | ---: | ---: | ---: | ---: |")
        async with running(kind) as server:
            for title, workers, full_count, target in LOADS:
                ours, theirs, count = [], [], full_count // (3 if is_quick else 1) // 50 * 50
                for _ in range(1 if is_quick else ROUNDS):
                    ours.append(await _round("petcd", server.port, workers, count))
                    theirs.append(await _round("redis", port, workers, count))
                rate, cpu_ms = map(median, zip(*ours, strict=True))
                other, other_ms = map(median, zip(*theirs, strict=True))
                rates = f"{rate:,.0f} | {other:,.0f} | {rate / other:.2f}"
                verdict = f"{target:g}" + (" (missed)" if rate < target * other else "")
                say(f"| {title} | {rates} | {verdict} | {cpu_ms:.2f} and {other_ms:.2f} |")
