"""The election scenario: candidates take over from each other while observers follow the leader."""

from functools import partial

from sim.client_io import SimClient
from sim.recipes.locks import LockChecker, LockQueue
from sim.recipes.state import TTL_S, RecipeSimulation
from sim.simulation import LIVENESS_S, Failed

NAME = "elections/throne"
LAST = "the last"


class Elections:
    """Every client both campaigns and observes."""

    def __init__(self, sim: RecipeSimulation) -> None:
        self._sim = sim
        self._checker = LockChecker(sim, "elections")
        self._leaders: dict[str, list[str]] = {}
        """The leader values that each observer has seen."""
        for number, worker in enumerate(sim.workers):
            worker.io.spawn(partial(self._campaign, worker, number))
            worker.io.spawn(partial(self._observe, worker, f"player {number}"))
        sim.observer.io.spawn(partial(self._observe, sim.observer, "observer"))

    async def _campaign(self, client: SimClient, number: int) -> None:
        term = 0
        while not self._sim.is_over:
            term += 1
            async with client.election(NAME, ttl=TTL_S) as election:
                await election.campaign(f"{number} in term {term}")
                await self._checker.write(client, election, LockQueue(NAME, NAME))
                if await election.proclaim(f"{number} in the end of term {term}"):
                    await self._checker.write(client, election, LockQueue(NAME, NAME))

    async def _observe(self, client: SimClient, name: str) -> None:
        seen = self._leaders[name] = []
        before = 0, 0
        async for leader in client.election(NAME).observe():
            now = leader.create_revision, leader.revision
            if now <= before:
                raise Failed(f"{name} saw {leader.value} lead after {seen[-1]}")
            before = now
            seen.append(leader.value)

    def end(self) -> None:
        """Elect a final leader, and check that every observer sees it."""
        observer = self._sim.observer
        observer.io.spawn(partial(self._lead_at_last, observer))
        all_clients = self._leaders.values()
        failure_message = "an observer does not see the final leader"
        self._sim.until(
            LIVENESS_S, failure_message, lambda: all(x[-1:] == [LAST] for x in all_clients)
        )

    async def _lead_at_last(self, client: SimClient) -> None:
        await client.election(NAME).campaign(LAST)

    def seen(self) -> dict[str, int]:
        """Return the numbers of guarded writes and of observed leaders."""
        leaders = len(self._leaders["observer"])
        return {"writes of leaders": self._checker.writes, "leaders observed": leaders}
