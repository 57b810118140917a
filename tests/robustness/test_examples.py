"""The programs of examples/ at a time, on three members whose leader is killed half-way."""

import asyncio
import importlib.util
from collections.abc import Callable
from pathlib import Path

import pytest

from faults.cycles import FLAGS
from faults.local import make_cluster

EXAMPLES = sorted((Path(__file__).resolve().parents[2] / "examples").glob("*.py"))
HALF_WAY_S = 0.7
PRINTED = {
    "services": ["10.0.0.1:80 10.0.0.2:80 10.0.0.3:80", "10.0.0.1:80 10.0.0.2:80"],
    "messages": ["15 prices, the last is 114"] * 2,
    "balancing": ["3 to 10.0.0.1:80 12 to 10.0.0.2:80"],
    "coordination": ["stop stop"],
    "lock": ["16 of 16 deposits are there"],
    "jobs": ["20 done, 0 left"],
    "leader": ["ann saw 2 members up", "bob saw 2 members up"],
}


def main_of(path: Path) -> Callable[[str], None]:
    spec = importlib.util.spec_from_file_location(f"example_{path.stem}", path)
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module.main


@pytest.mark.timeout(90)
def test_examples_outlive_the_loss_of_the_leader(tmp_path: Path, capsys) -> None:
    async def run() -> None:
        cluster = make_cluster(["petcd"] * 3, tmp_path, True, FLAGS)
        try:
            await cluster.start()
            leader = await cluster.leader()
            endpoints = ",".join(f"127.0.0.1:{member.port}" for member in cluster.members)
            running = [asyncio.to_thread(main_of(path), endpoints) for path in EXAMPLES]
            ended = asyncio.gather(*running, return_exceptions=True)  # wait for all of them
            await asyncio.sleep(HALF_WAY_S)
            cluster.kill(leader)
            faults = dict(zip([path.stem for path in EXAMPLES], await ended, strict=True))
            assert not any(faults.values()), faults
        finally:
            await cluster.aclose()

    asyncio.run(run())
    lines = capsys.readouterr().out.splitlines()
    assert {path.stem for path in EXAMPLES} == set(PRINTED)
    for name, expected in PRINTED.items():
        printed = [line.partition(": ")[2] for line in lines if line.startswith(f"{name}: ")]
        seen = [line for line in printed if "does not respond" not in line]
        assert seen == expected, name
