"""The election scenario: candidates take over from each other while observers follow the leader."""

from __future__ import annotations

from functools import partial

from sim.client_io import SimClient
from sim.recipes.locks import LockChecker, LockQueue
from sim.recipes.world import TTL_S, RecipeWorld
from sim.world import LIVENESS_S, Failed

NAME = "elections/throne"
LAST = "the last"


class Elections:
    """Every client both campaigns and observes."""

    def __init__(self, world: RecipeWorld) -> None:
        self._world = world
        self._checker = LockChecker(world, "elections")
        self._leaders: dict[str, list[str]] = {}
        """The leader values that each observer has seen."""
        for number, player in enumerate(world.players):
            player.io.spawn(partial(self._campaign, player, number))
            player.io.spawn(partial(self._observe, player, f"player {number}"))
        world.observer.io.spawn(partial(self._observe, world.observer, "observer"))

    async def _campaign(self, client: SimClient, number: int) -> None:
        term = 0
        while not self._world.is_over:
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
        observer = self._world.observer
        observer.io.spawn(partial(self._lead_at_last, observer))
        everybody = self._leaders.values()
        failure_message = "an observer does not see the final leader"
        self._world.until(
            LIVENESS_S, failure_message, lambda: all(x[-1:] == [LAST] for x in everybody)
        )

    async def _lead_at_last(self, client: SimClient) -> None:
        await client.election(NAME).campaign(LAST)

    def seen(self) -> dict[str, int]:
        """Return the numbers of guarded writes and of observed leaders."""
        leaders = len(self._leaders["observer"])
        return {"writes of leaders": self._checker.writes, "leaders observed": leaders}
