"""Runs one combination on a new three-member cluster of petcd or etcd."""

import asyncio
import contextlib
import json
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import NamedTuple

from bench.neighbours.combinations import Combination
from testkit.aged_store import age
from testkit.clusters import Cluster, enable_tls, fresh_members
from testkit.environment import Environment
from testkit.ports import free_port
from testkit.servers import Server, ServerFailed, command_of

SOURCE = Path(__file__).parent / "go_neighbours"
OVERTIME_S = 120.0  # for the clients' preparation and their last calls


class Settings(NamedTuple):
    """What all trials share. `petcd` is an installed `etcd` script, or None for this petcd."""

    clients: Path
    duration_s: float
    petcd: Path | None = None


class Result(NamedTuple):
    """What the clients observed.

    Attributes:
        rates: The ordinary client's successes per second, by operation.
        errors: How often the ordinary client got each error, as in `put: timeout`.
        neighbours: How often the neighbours' calls had each outcome, as in `cleanup: ok`.
    """

    rates: dict[str, float]
    errors: dict[str, int]
    neighbours: dict[str, int]


async def run_trial(kind: str, combination: Combination, settings: Settings) -> Result:
    """Run `combination` on servers of `kind`. Raises ServerFailed if there is no result."""
    members = fresh_members([kind] * 3, "--quota-backend-bytes=0")  # 0 selects the default
    urls = {member: enable_tls(member) for member in members}
    environment = Environment(combination.conditions, members[0].folder)
    try:
        for member in members:
            port = free_port()
            await environment.add_proxy(
                member.name, advertised_port=port, peer_port=member.peer_port
            )
            member.peer_url = f"https://127.0.0.1:{port}"
            program = _program(member, combination, environment, settings.petcd)
            member.program = environment.with_slow_syncs(program)
        cluster = Cluster(members)
        await cluster.start()
        if combination.conditions.is_aged:
            await age(members[0])
        target = await (cluster.leader() if combination.is_at_leader else cluster.follower())
        async with _prepared_clients(urls[target], combination, settings) as output:
            await environment.apply(settings.duration_s, stepped=target.name)
            result = Result(**json.loads(await _read_line(output, b"{")))
        for member in members:
            if member.process and member.process.poll() is not None:
                raise ServerFailed(f"{kind} member {member.name} exited: {member.log()}")
        return result
    finally:
        for member in members:
            member.kill()  # a graceful stop would wait for a leadership transfer
            member.close()
        await environment.close()


def _program(
    member: Server, combination: Combination, environment: Environment, petcd: Path | None
) -> list[str]:
    if member.kind != "petcd":
        return command_of(member.kind)
    if combination.conditions.clock_step_s:
        python = str(petcd.with_name("python")) if petcd else sys.executable
        program = environment.petcd_with_clock(member.name, python)
    else:
        program = [str(petcd)] if petcd else command_of(member.kind)
    return environment.with_memory_cap(program)


@contextlib.asynccontextmanager
async def _prepared_clients(
    url: str, combination: Combination, settings: Settings
) -> AsyncIterator[asyncio.StreamReader]:
    """Start the Go program, and yield its output when the run begins."""
    conditions = combination.conditions
    process = await asyncio.create_subprocess_exec(
        settings.clients,
        f"-endpoint={url}",
        f"-duration={settings.duration_s}s",
        f"-link={conditions.client_link}",
        f"-link-rate={conditions.slow_bytes_per_s}",
        f"-churn={conditions.connections_per_s}",
        *combination.neighbours,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    assert process.stdout is not None
    try:
        async with asyncio.timeout(settings.duration_s + OVERTIME_S):
            await _read_line(process.stdout, b"prepared")
            yield process.stdout
    except TimeoutError:
        raise ServerFailed("the Go clients did not finish in time") from None
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.communicate()


async def _read_line(output: asyncio.StreamReader, start: bytes) -> bytes:
    """Return the next line that begins with `start`. Raises ServerFailed if there is none."""
    skipped = b""
    async for line in output:
        if line.startswith(start):
            return line
        skipped = (skipped + line)[-300:]
    raise ServerFailed(f"the Go clients failed: {skipped.decode(errors='replace').strip()}")
