"""What the applications write between two steps of the clock. The live data has a constant size.

A seed gives petcd and etcd the same v3 requests. etcd 3.7 has no v2 API, and older releases kept v2
keys outside the database file, so only petcd gets the v2 heartbeats, and its file includes them.
"""

import asyncio
from random import Random

import petcd
from bench.aging.site import HOUR_S, Site

OBJECTS = 6_000
NODES = 300
TRANSACTIONS = 24
LARGE_VALUES = 4
JOBS = LOCKS = 5
HEARTBEATS = 30
PUTS_PER_TXN = 100


class Workload:
    """Kubernetes-like objects, a job queue, locks and v2 heartbeats."""

    def __init__(self, site: Site, seed: int) -> None:
        self._site = site
        self._random = Random(seed)
        self._turn = 0
        self._generations = [0] * OBJECTS  # an object that is replaced gets a new name
        self._sizes = [self._object_bytes() for _ in range(OBJECTS)]

    def _object_bytes(self) -> int:
        if self._random.random() < 0.2:
            return self._random.randint(2_000, 5_000)
        return self._random.choice((100, 200, 500, 900, 1_500))

    def _object_key(self, number: int) -> str:
        return f"/registry/pods/namespace-{number % 40}/pod-{number}-{self._generations[number]}"

    def _put_object(self, number: int) -> petcd.Put:
        return petcd.Put(self._object_key(number), self._random.randbytes(self._sizes[number]))

    async def prepare(self) -> None:
        """Create the objects."""
        async with self._site.client() as client:
            for first in range(0, OBJECTS, PUTS_PER_TXN):
                numbers = range(first, first + PUTS_PER_TXN)
                await client.transaction(then=[self._put_object(number) for number in numbers])

    async def run(self) -> None:
        """Run every application once, on a new connection to the next member."""
        self._turn += 1
        members = self._site.cluster.members
        member = members[self._turn % len(members)]
        async with self._site.client(member) as client:
            await self._kubernetes(client)
            await self._queue(client)
            for number in range(LOCKS):
                async with client.lock(f"/locks/{self._turn}-{number}", ttl=HOUR_S):
                    pass
        if self._site.kind == "petcd":
            await asyncio.to_thread(self._site.http, member, self._heartbeats())

    async def _kubernetes(self, client: petcd.AsyncClient[bytes]) -> None:
        """Mix a few long-lived rows with many short-lived rows, which leaves pages sparse."""
        random = self._random
        events = await client.lease(HOUR_S, renew=False)
        for step in range(TRANSACTIONS):
            replaced, *updated = random.sample(range(OBJECTS), 8)
            deletion = petcd.Delete(self._object_key(replaced))
            self._generations[replaced] += 1
            puts = [self._put_object(number) for number in (replaced, *updated)]
            for node in random.sample(range(NODES), 40):
                puts.append(petcd.Put(f"/registry/leases/node-{node}", random.randbytes(450)))
            key = f"/registry/events/{self._turn}.{step}"
            puts.append(petcd.Put(key, random.randbytes(600), lease=events.id))
            random.shuffle(puts)
            await client.transaction(then=[deletion, *puts])
        for _ in range(LARGE_VALUES):
            await client.put("/registry/secrets/release", bytes(random.randint(500_000, 1_000_000)))

    async def _queue(self, client: petcd.AsyncClient[bytes]) -> None:
        # Each leader change restarts the TTL of the jobs' lease, so `max_age` must be shorter than
        # the time between leader changes.
        async with client.queue("jobs", ttl=HOUR_S, max_age=HOUR_S) as queue:
            for _ in range(JOBS):
                await queue.push(self._random.randbytes(self._random.randint(100, 20_000)))
            for _ in range(JOBS):
                job = await queue.pull()
                assert job is not None
                await job.done()

    def _heartbeats(self) -> list[tuple[str, str]]:
        """Return the v2 requests of ten hosts, which have new names after each step."""
        hosts = (f"{self._turn}-{number % 10}" for number in range(HEARTBEATS))
        return [("PUT", f"/v2/keys/hosts/{host}?ttl=600&value={'x' * 100}") for host in hosts]
