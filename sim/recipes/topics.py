"""The topic scenarios: subscribers must see one order, and a consumer group shares the messages."""

from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from functools import partial

from petcd.client import errors as e
from petcd.client.aio.recipes.topic import Topic
from sim.client_io import SimClient
from sim.recipes.jobs import ATTEMPTS, Work
from sim.recipes.ledger import Ledger
from sim.recipes.state import TTL_S, RecipeSimulation
from sim.simulation import LIVENESS_S, Failed

LEAVES = 0.1
"""The probability that a subscriber stops after a message and resubscribes from its position."""
TASKS = 2
"""The number of tasks that publish through one topic object at the same time."""
LIMIT = 3
"""The number of messages that the topics of `FullTopics` retain."""
Heard = list[tuple[int, str]]


class Topics:
    """Every client publishes, subscribes and is a member of the consumer group."""

    def __init__(self, sim: RecipeSimulation) -> None:
        self._sim = sim
        self._work = Work(sim, Ledger(sim, "news/groups/billing"))
        self._published: dict[int, str] = {}
        """The acknowledged messages, by position."""
        self._publishing = TASKS * len(sim.workers)
        self._heard: list[Heard] = [[] for _ in sim.workers]
        for number, worker in enumerate(sim.workers):
            worker.io.spawn(partial(self._subscribe, worker, self._heard[number]))
            topic = worker.topic("news", ttl=TTL_S)
            for task in range(TASKS):
                worker.io.spawn(partial(self._publish, worker, topic, TASKS * number + task))
            group = topic.group("billing", after=0, attempts=ATTEMPTS)
            worker.io.spawn(partial(self._work.do, worker, group))

    async def _publish(self, client: SimClient, topic: Topic[str], number: int) -> None:
        count = 0
        while not self._sim.is_over:
            await client.io.sleep(0.7 * TASKS)
            count += 1
            message = f"message {count} of {number}"
            try:
                position = await topic.publish(message, timeout=10)
            except e.ClientError:
                continue
            if self._published.setdefault(position, message) != message:
                raise Failed(f"two messages have the position {position}")
        self._publishing -= 1

    async def _subscribe(self, client: SimClient, heard: Heard) -> None:
        topic = client.topic("news")
        has_left = True
        while has_left:
            has_left = False
            after = heard[-1][0] if heard else 0
            messages = topic.subscribe(after=after)
            assert isinstance(messages, AsyncGenerator)
            async with aclosing(messages):
                async for message in messages:
                    if heard and message.position <= heard[-1][0]:
                        raise Failed(f"{message} arrived after {heard[-1]}")
                    if message.skipped or any(message.value == value for _, value in heard):
                        raise Failed(f"{message} is a duplicate, or reports a false gap")
                    heard.append((message.position, message.value))
                    if client.io.random() < LEAVES:
                        has_left = True
                        break

    def end(self) -> None:
        """Check that all subscribers received every message, and the group processed all."""
        until, published = self._sim.until, self._published
        until(LIVENESS_S, "a client is still publishing", lambda: not self._publishing)
        until(LIVENESS_S, "subscribers received different messages", self._have_heard_all)
        is_done = partial(self._work.has_finished, set(published.values()))
        until(3 * LIVENESS_S, "the group misses messages", is_done)

    def _have_heard_all(self) -> bool:
        first = self._heard[0]
        return self._published.items() <= set(first) and all(x == first for x in self._heard)

    def seen(self) -> dict[str, int]:
        """Return the numbers of messages received and processed."""
        return {
            "messages": len(self._heard[0]),
            "messages done": len(self._work.done),
            "empty pulls": self._work.ledger.empty_pulls,
        }


class FullTopics:
    """Publishers outrun the groups of two topics, one with a capacity and one with max_messages."""

    def __init__(self, sim: RecipeSimulation) -> None:
        self._sim = sim
        self._published = self._rejected = 0
        self._works: list[Work] = []
        for name, limit in (("kept", 0), ("trimmed", LIMIT)):
            for number, worker in enumerate(sim.workers):
                if limit:
                    topic = worker.topic(name, ttl=TTL_S, max_messages=limit)
                else:
                    topic = worker.topic(name, ttl=TTL_S, capacity=LIMIT)
                ledger = Ledger(sim, f"{name}/groups/{number}", max_messages=limit)
                self._works.append(Work(sim, ledger, job_s=0.2 * number))
                worker.io.spawn(partial(self._publish, worker, topic, number))
                worker.io.spawn(partial(self._consume, worker, topic, number, self._works[-1]))

    async def _publish(self, client: SimClient, topic: Topic[str], number: int) -> None:
        for count in range(int(self._sim.options.duration_s / 0.4)):
            await client.io.sleep(0.4)
            with suppress(e.ClientError):
                try:
                    await topic.publish(f"message {count} of {number}", timeout=10)
                    self._published += 1
                except e.ResourceExhausted:
                    self._rejected += 1
            if self._sim.is_over:
                return

    async def _consume(self, client: SimClient, topic: Topic[str], number: int, work: Work) -> None:
        """The later groups are created while the publishers are deleting messages."""
        await client.io.sleep(2 * number)
        await work.do(client, topic.group(str(number), after=0, attempts=ATTEMPTS))

    def end(self) -> None:
        """Check that each group finishes all messages that it was owed."""
        for work in self._works:
            self._sim.until(3 * LIVENESS_S, "a group has messages left", work.ledger.is_empty)

    def seen(self) -> dict[str, int]:
        """Return the numbers of accepted and rejected publishes."""
        return {"messages at a limit": self._published, "rejected publishes": self._rejected}
