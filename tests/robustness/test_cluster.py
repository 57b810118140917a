"""Clusters of three processes, under load and every fault: the history must be linearizable.

    PETCD_FAULT_CYCLES=300 PETCD_FAULT_SEED=7 ./dev test tests/robustness/test_cluster.py
    ./dev faults --cycles 300 --seed 7                      # the same, on a new cluster each 20

`faults` says which faults there are and what is demanded.
"""

import asyncio
import contextlib
import os
import re
import shutil
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from faults.__main__ import main
from faults.cycles import FLAGS, Outcome, Run, draw_faults, run_with_faults, under_load
from faults.kinds import BY_NAME, FAULTS
from faults.verdict import save_history
from faults.workload import FAILURES, Client
from sim.check.history import Put
from testkit.clusters import fresh_members
from testkit.etcd_releases import SERIES
from testkit.ports import free_ports
from testkit.proxied_cluster import ProxiedCluster
from testkit.servers import Server
from tests.support.harness.external_tools import etcd_kind

CYCLES = int(os.environ.get("PETCD_FAULT_CYCLES", len(FAULTS)))
SEED = int(os.environ.get("PETCD_FAULT_SEED", "2379"))
MEMBERS = os.environ.get("PETCD_FAULT_MEMBERS", "petcd,petcd,petcd").split(",")
DISK_BYTES = 256 << 20  # etcd lays out 128 MB for its log at once
RECOVERY_S = 30.0
SLOW_ELECTIONS = ("--election-timeout", "3000")  # so that a busy machine causes no election


def complaints(outcome: Outcome) -> str:
    return "\n".join([*outcome.invalid_reasons, *map(str, outcome.verdict.violations)])


@pytest.mark.timeout(60 + 15 * CYCLES)
def test_the_client_history_is_linearizable_under_injected_faults() -> None:
    print(f"PETCD_FAULT_SEED={SEED}")
    outcome = asyncio.run(run_with_faults(MEMBERS, draw_faults(CYCLES, SEED), SEED, print))
    if complaints(outcome):
        print(f"history: {save_history(outcome.history, SEED)}")
    assert not complaints(outcome), complaints(outcome)
    print(f"{outcome.verdict.operations} operations, {outcome.verdict.unknown} of unknown outcome")


@pytest.mark.timeout(120)
def test_followers_start_a_fast_failover_only_on_connection_refused() -> None:
    """The first test also runs these faults, and checks that one broken link deposes no leader."""

    async def failovers(member: Server) -> int:
        url = f"http://127.0.0.1:{member.port}/metrics"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with await asyncio.to_thread(opener.open, url) as response:
            found = re.search(rb'action="fast-failover"} (\d+)', response.read())
        assert found is not None
        return int(found[1])

    async def run() -> None:
        cluster = ProxiedCluster(fresh_members(["petcd"] * 3, *SLOW_ELECTIONS), free_ports(3), SEED)
        try:
            await cluster.start()
            await BY_NAME["reset connections"].inject(cluster)
            assert [await failovers(member) for member in cluster.members] == [0, 0, 0]
            leader = await cluster.leader()
            cluster.kill(leader)
            await cluster.leader()
            assert all([await failovers(member) for member in cluster.running()])
        finally:
            await cluster.aclose()

    asyncio.run(run())


@pytest.mark.timeout(300)
@pytest.mark.parametrize("series", SERIES)
def test_a_mixed_cluster_survives_faults(series: str) -> None:
    etcd_kind(series)
    faults = ("kill the leader", "kill all", "cut the leader")
    arguments = ["--etcd", series, "--cycles=3", "--go-client=off", f"--seed={SEED}"]
    assert main([*arguments, *(f"--only={fault}" for fault in faults)]) == 0


def test_the_checker_detects_a_cluster_that_lost_data() -> None:
    """All data directories are put back to an earlier state: that must not pass."""

    async def forget(run: Run) -> Outcome:
        await run.traffic(0.5)
        await put_by(run, shutil.copytree)
        await run.traffic(1.0)
        await put_by(run, put_back)
        await run.traffic(0.5)
        return await run.finish()

    async def forgetful() -> Outcome:
        async with under_load(fresh_members(MEMBERS, *FLAGS), SEED) as run:
            return await forget(run)

    violated = {violation.invariant for violation in asyncio.run(forgetful()).verdict.violations}
    assert violated & {"a stale read", "a write went back in time", "two writes have one revision"}


async def put_by(run: Run, move) -> None:
    """Kills all, does something with each data directory and its copy, and starts all."""
    for member in run.cluster.members:
        run.cluster.kill(member)
        move(member.folder / "data", member.folder / "copy")
    run.cluster.heal()
    await run.cluster.wait_healthy(RECOVERY_S)


def put_back(data: Path, copy: Path) -> None:
    shutil.rmtree(data)
    copy.rename(data)


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    place = tmp_path / "disk"
    place.mkdir()
    command = ["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", str(place)]
    if os.geteuid() != 0 or subprocess.run(command, check=False, capture_output=True).returncode:
        pytest.skip("mounting a small disk needs root")
    yield place
    subprocess.run(["umount", "-l", str(place)], check=True)


def test_a_full_disk_of_one_member_stops_no_other_member_and_loses_nothing(
    small_disk: Path,
) -> None:
    """The member may exit. Once space is free, it restarts and has the same data."""

    async def fill_up() -> Outcome:
        members = fresh_members(MEMBERS[:2], *FLAGS)
        cramped = Server(MEMBERS[2], *FLAGS, name="m3", folder=small_disk)
        async with under_load([*members, cramped], SEED) as run:
            filler = small_disk / "filler"
            fill(filler)
            answered = run.recorder.answered
            await write_much(run)
            assert run.recorder.answered - answered > 20, "nobody could write any more"
            filler.unlink()
            if cramped.process is not None and cramped.process.poll() is not None:
                cramped.process = None
            run.cluster.heal()
            await run.cluster.wait_healthy(RECOVERY_S)
            await run.traffic(0.5)
            return await run.finish()

    outcome = asyncio.run(fill_up())
    assert not complaints(outcome), complaints(outcome)


def fill(path: Path) -> None:
    """Takes all the space there is."""
    with contextlib.suppress(OSError), open(path, "wb", buffering=0) as file:
        while True:
            file.write(b"x" * 65_536)
    with contextlib.suppress(OSError), open(path, "ab", buffering=0) as file:
        while True:
            file.write(b"x")


async def write_much(run: Run) -> None:
    client = Client(run.load, 95)
    for number in range(40):
        try:
            await client.ask(Put(b"much", b"%d " % number + b"x" * 400_000))
        except FAILURES:
            client.leave()
            await asyncio.sleep(0.1)
    client.leave()
