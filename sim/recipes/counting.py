"""The counter scenario: every client repeatedly increments one counter."""

from functools import partial

from petcd.client import errors as e
from sim.client_io import SimClient
from sim.recipes.state import TTL_S, RecipeSimulation
from sim.simulation import LIVENESS_S, Failed


class Counting:
    """Tracks acknowledged and unknown increments, and checks the final total against them."""

    def __init__(self, sim: RecipeSimulation) -> None:
        self._sim = sim
        self._added = self._unknown = 0
        self._counting = len(sim.workers)
        for worker in sim.workers:
            worker.io.spawn(partial(self._count, worker))

    async def _count(self, client: SimClient) -> None:
        counter = client.counter("sum", ttl=TTL_S)
        while not self._sim.is_over:
            await client.io.sleep(0.3)
            self._unknown += 1
            try:
                await counter.add()
            except e.ClientError:
                continue
            self._unknown -= 1
            self._added += 1
        self._counting -= 1

    def end(self) -> None:
        """Check that the total lies between the acknowledged count and that count plus the
        unknowns."""
        sim = self._sim
        sim.until(
            LIVENESS_S, "a client is still incrementing the counter", lambda: not self._counting
        )
        found: list[int] = []

        async def read() -> None:
            found.append(await sim.observer.counter("sum").value())

        sim.observer.io.spawn(read)
        sim.until(LIVENESS_S, "no sum", lambda: bool(found))
        if not self._added <= found[0] <= self._added + self._unknown:
            known = f"{self._added} plus up to {self._unknown} of unknown outcome"
            raise Failed(f"the sum is {found[0]}, not {known}")

    def seen(self) -> dict[str, int]:
        """Return the number of acknowledged increments."""
        return {"counted": self._added}
