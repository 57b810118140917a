"""A simulated cluster whose clients run recipes and are paused at random."""

from collections.abc import Callable
from math import inf
from random import Random
from typing import Protocol

from sim.client_io import SimClient
from sim.options import Options
from sim.simulation import Simulation

TTL_S = 3
WORKERS = 3
PAUSES_S = (1.0, 5.0)


class Scenario(Protocol):
    """A workload and its checks for one recipe. The workload starts on construction."""

    def end(self) -> None:
        """Run the final checks, after all faults are healed. Raises Failed."""

    def seen(self) -> dict[str, int]:
        """Return statistics that show how much the workload did."""


class RecipeSimulation(Simulation):
    """The simulation state. The `workers` are paused at random; the `observer` never is."""

    def __init__(self, options: Options) -> None:
        super().__init__(options._replace(members=3, features="none", clients=0, watchers=0))
        self.rng = Random(f"recipes {options.seed}")
        self.is_over = False
        """Whether the fault phase has ended. Clients start no new work afterwards."""
        self.is_closing = False
        """Whether the clients are being closed, possibly in the middle of a request."""
        self.workers = [SimClient(self, f"player {number}") for number in range(WORKERS)]
        self.observer = SimClient(self, "observer")
        # These workers search for jobs as they do on etcd. The others use the Take RPC.
        for worker in self.workers[: (options.seed // 2 + 1) % (WORKERS + 1)]:
            worker._recipe_context().shared.take_unimplemented_until = inf

    def until(self, duration_s: float, failure_message: str, done: Callable[[], bool]) -> None:
        """Run the simulation until `done()` is true. Raises Failed after `duration_s`."""
        self._until(self.schedule.now_s + duration_s, failure_message, done)

    def pause_workers(self) -> None:
        """Pause a random client, and repeat until the fault phase ends."""
        if not self.is_over:
            self.rng.choice(self.workers).io.process.pause(self.rng.choice(PAUSES_S))
            self.clients_process.call_later(self.rng.uniform(1, 3), self.pause_workers)

    def revision(self) -> int:
        """Return the highest revision of any running member, or a huge number if none runs."""
        members = [slot.engine.member for slot in self.slots if slot.engine is not None]
        return max([member.store.revision for member in members], default=1 << 62)
