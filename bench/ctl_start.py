"""Times `etcdctl get` from process start to exit, using each server's own etcdctl."""

import asyncio
import os
import sys
from time import perf_counter

from bench.h2load import LoadFailed, median
from testkit.servers import Server, compiled, real_etcd

RUNS = 20
KEY = "/bench/one"
SCRIPT = "import sys; from petcd.cli.etcdctl import main; sys.exit(main())"  # as pip writes it


async def ctl_get(server: Server, api: str) -> float:
    """Median seconds of one `get` with that ETCDCTL_API ("2" or "3")."""
    program = [*program_of(server.kind), "--endpoints", f"http://127.0.0.1:{server.port}"]
    # As installed programs run: byte code is kept.
    env = {**os.environ, "ETCDCTL_API": api}
    env.pop("PYTHONDONTWRITEBYTECODE", None)
    if server.kind == "petcd" and compiled():
        env["PYTHONPATH"] = compiled()
    await once([*program, "put" if api == "3" else "set", KEY, "value"], env, server.kind)
    get = [*program, "get", KEY]
    took_s = [await once(get, env, server.kind) for _ in range(RUNS + 1)]
    return median(took_s[1:])


def program_of(kind: str) -> list[str]:
    if kind == "petcd":
        return [sys.executable, "-c", SCRIPT]
    return [str(real_etcd() / "etcdctl")]


async def once(command: list[str], env: dict[str, str], kind: str) -> float:
    pipe, out = asyncio.subprocess.PIPE, asyncio.subprocess.STDOUT
    begin = perf_counter()
    process = await asyncio.create_subprocess_exec(*command, env=env, stdout=pipe, stderr=out)
    async with asyncio.timeout(30):
        output, _ = await process.communicate()
    took_s = perf_counter() - begin
    if process.returncode != 0:
        text = output.decode(errors="replace")[-200:]
        raise LoadFailed(f"{kind}: {' '.join(command[-3:])} failed: {text}")
    return took_s
