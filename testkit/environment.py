"""Applies conditions to the members of a cluster of real processes.

The caller starts the members, with the commands and proxies of an `Environment`. Nothing is slow
until `apply` runs, so that a cluster starts and loads its data quickly. Client links and
connection churn are left to the program that generates the load.
"""

import asyncio
import json
import sys
from pathlib import Path
from random import Random

from testkit.conditions import Conditions
from testkit.proxy import Link, Network, Proxy

SHIM = Path(__file__).with_name("shim.py")
SLOW_SYNCS = Path(__file__).with_name("slow_syncs.py")


def with_slow_syncs(control_file: Path, program: list[str]) -> list[str]:
    """Return a command that delays each sync of `program` by the seconds in `control_file`."""
    return [sys.executable, "-IS", str(SLOW_SYNCS), str(control_file), *program]


class Environment:
    """The conditions of one cluster. The control files are written to `directory`."""

    def __init__(self, conditions: Conditions, directory: Path) -> None:
        self._conditions = conditions
        self._directory = directory
        self._link = Link()
        self._network = Network(Random(0), unidentified=self._link)

    async def add_proxy(self, name: str, *, advertised_port: int, peer_port: int) -> None:
        """Forward the advertised peer port of the member `name` to the port it listens on."""
        await Proxy(self._network, name, advertised_port, peer_port).start()

    def with_slow_syncs(self, program: list[str]) -> list[str]:
        """Return a command that runs `program`, petcd or etcd, with the delay for syncs."""
        if not self._conditions.sync_s:
            return program
        return with_slow_syncs(self._directory / "sync_s", program)

    def petcd_with_clock(self, name: str, python: str) -> list[str]:
        """Return a command that runs the petcd of `python` with a wall clock that can step."""
        return [python, "-P", str(SHIM), str(self._directory / f"clock-{name}")]

    def with_memory_cap(self, program: list[str]) -> list[str]:
        """Return a command that runs petcd under the memory cap. etcd would abort at the cap."""
        cap_kib = self._conditions.memory_cap_bytes >> 10
        if not cap_kib:
            return program
        return ["sh", "-c", f'ulimit -d {cap_kib} && exec "$@"', "sh", *program]

    async def apply(self, duration_s: float, *, stepped: str) -> None:
        """Start the delays, and return after the mid-run change.

        Args:
            duration_s: The length of the run.
            stepped: The member whose wall clock steps, if `petcd_with_clock` started it.
        """
        conditions = self._conditions
        (self._directory / "sync_s").write_text(str(conditions.sync_s))
        self._link.delay_s = conditions.round_trip_s / 2
        await asyncio.sleep(duration_s * conditions.change_share)
        self._link.delay_s = conditions.later_round_trip_s / 2
        step = json.dumps({"clock_s": conditions.clock_step_s})
        (self._directory / f"clock-{stepped}").write_text(step)

    async def close(self) -> None:
        """Stop the proxies."""
        await self._network.close()
