"""The registry scenario: service instances register, and balancers track them.

During the faults, a partitioned balancer may legitimately be stale. The check therefore runs after
healing: each instance in turn is paused until its lease expires, and is then resumed.
"""

from functools import partial

from petcd.client import errors as e
from petcd.client.aio.recipes.balancer import Balancer
from sim.client_io import SimClient
from sim.recipes.state import TTL_S, RecipeSimulation
from sim.simulation import LIVENESS_S

GONE_S = TTL_S + 1


class Services:
    """Every client registers an instance and runs a balancer."""

    def __init__(self, sim: RecipeSimulation) -> None:
        self._sim = sim
        self._is_over = False
        self._addresses = [f"{number}:80" for number in range(len(sim.workers))]
        self._balancers: dict[SimClient, Balancer] = {}
        self._deaths = 0
        for worker, address in zip(sim.workers, self._addresses, strict=True):
            worker.io.spawn(partial(self._serve, worker, address))
        for client in (*sim.workers, sim.observer):
            client.io.spawn(partial(self._balance, client))

    async def _serve(self, client: SimClient, address: str) -> None:
        while not self._is_over:
            try:
                async with client.registry().register("web", address, ttl=TTL_S):
                    while not self._is_over:
                        await client.io.sleep(1)
            except e.ClientError:  # The cluster had no leader during the initial registration.
                continue

    async def _balance(self, client: SimClient) -> None:
        while not self._is_over:
            try:
                async with client.registry().balancer("web") as balancer:
                    self._balancers[client] = balancer
                    while not self._is_over:
                        await client.io.sleep(1)
            except e.TRANSIENT:  # The cluster had no leader while the balancer was loading.
                continue

    def end(self) -> None:
        """Check that all balancers drop each paused instance in time, and find it on resume."""
        until, all_clients = self._sim.until, set(self._addresses)
        until(LIVENESS_S, "not all services are known", lambda: self._all_know(all_clients))
        for worker, address in zip(self._sim.workers, self._addresses, strict=True):
            worker.io.process.pause(LIVENESS_S)
            others = all_clients - {address}
            known = partial(self._all_know, others, worker)
            until(GONE_S, f"a balancer has a service that is dead for {GONE_S} s", known)
            self._deaths += 1
            worker.io.process.resume()
            until(
                LIVENESS_S, "a service did not register again", lambda: self._all_know(all_clients)
            )
        self._is_over = True

    def _all_know(self, addresses: set[str], dead: SimClient | None = None) -> bool:
        """Return whether every balancer, except that of `dead`, has exactly these addresses."""
        balancers = [each for client, each in self._balancers.items() if client is not dead]
        return len(balancers) >= len(self._addresses) and all(
            {service.address for service in each.services} == addresses for each in balancers
        )

    def seen(self) -> dict[str, int]:
        """Return the number of instances that were paused until they expired."""
        return {"services died": self._deaths}
