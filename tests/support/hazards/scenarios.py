"""How each recipe is used, and what must be true of it whatever happens to its user."""

import time
from contextlib import aclosing, asynccontextmanager, suppress

from petcd import Put, errors
from tests.support.hazards.asyncio_runtime import sleep
from tests.support.hazards.scenario import (
    TIMEOUT_S,
    TRANSIENT,
    WAIT_S,
    Scenario,
    eventually,
    gives_up,
)


class Holding(Scenario):
    """A recipe whose user owns `self.held`, which has `lost` and `guard`."""

    blocked_by = ("state",)

    async def verify(self, client):
        assert not self.held.lost and not self.losses
        assert await self.is_valid(self.held.guard)
        assert not await self.contend(self.rival, 0), "two holders"

    async def follow(self, client):
        assert await self.contend(client, None)
        assert self.held.lost or not self.is_warned, "two holders"

    async def unblock(self, client):
        pass

    async def wake(self):
        assert self.held.lost

    async def inherit(self, client):
        assert self.held.lost, "the child considers itself the holder"

    async def time_out(self, client, hasty):
        await gives_up(lambda: self.contend(hasty, TIMEOUT_S))

    async def recover(self, client):
        async def is_reported():
            assert self.held.lost and self.losses == [self.held]

        await eventually(is_reported)


class Lock(Holding):
    covers = ("lock",)
    held_kind = rival_kind = "lock"

    @asynccontextmanager
    async def use(self, client):
        create = getattr(client, self.held_kind)
        async with create(self.name, ttl=self.ttl, on_lost=self.losses.append) as self.held:
            yield

    def rival_lock(self, client, timeout):
        return getattr(client, self.rival_kind)(self.name, ttl=self.ttl, timeout=timeout)

    async def contend(self, client, timeout):
        try:
            async with self.rival_lock(client, timeout):
                return True
        except TimeoutError:
            return False


class ReadLock(Lock):
    covers = ("read_lock",)
    blocked_by = ("write/state",)
    held_kind, rival_kind = "read_lock", "write_lock"


class WriteLock(Lock):
    covers = ("write_lock",)
    held_kind, rival_kind = "write_lock", "read_lock"


class Semaphore(Lock):
    covers = ("semaphore",)
    blocked_by = ("1", "2")

    @asynccontextmanager
    async def use(self, client):
        last = client.semaphore(self.name, 2, ttl=self.ttl, on_lost=self.losses.append)
        async with self.rival_lock(client, None), last as self.held:
            yield

    def rival_lock(self, client, timeout):
        return client.semaphore(self.name, 2, ttl=self.ttl, timeout=timeout)

    async def follow(self, client):
        assert await self.contend(client, None)


class Election(Holding):
    covers = ("election",)

    @asynccontextmanager
    async def use(self, client):
        election = client.election(self.name, ttl=self.ttl, on_lost=self.losses.append)
        async with election as self.held:
            await election.campaign("first")
            yield

    async def verify(self, client):
        value = self.unique()
        assert await self.held.proclaim(value)
        assert (await self.held.leader()).value == value
        await super().verify(client)

    async def contend(self, client, timeout):
        async with client.election(self.name, ttl=self.ttl) as election:
            return await election.campaign("second", timeout)

    async def time_out(self, client, hasty):
        await gives_up(hasty.election(self.name).leader)
        await super().time_out(client, hasty)


class Singleton(Scenario):
    covers = ("singleton",)
    blocked_by = ("last_run",)

    async def prepare(self):
        self.terms, self.running, self.overlaps = {}, set(), []

    @asynccontextmanager
    async def leading(self, client, role):
        async def task(leadership):
            self.overlaps += self.running
            self.running.add(role)
            self.terms[role] = leadership
            try:
                await leadership.wait()
            finally:
                self.running.remove(role)

        async with client.singleton(self.name, task, ttl=self.ttl) as singleton:
            while role not in self.terms:
                assert not await singleton.join(0.01), "the singleton has stopped campaigning"
            yield singleton

    @asynccontextmanager
    async def use(self, client):
        async with self.leading(client, "first") as self.singleton:
            self.first_term = self.terms["first"]
            yield

    async def wake(self):
        assert self.first_term.is_over

    async def verify(self, client):
        assert self.singleton.is_leader and self.running == {"first"}
        assert await self.is_valid(self.terms["first"].guard)

    async def follow(self, client):
        async with self.leading(client, "second"):
            pass

    unblock = Holding.unblock

    async def inherit(self, client):
        assert not self.singleton.is_leader

    async def time_out(self, client, hasty):
        assert await self.terms["first"].wait(WAIT_S), "the task was not told to stop"

    async def recover(self, client):
        async def leads_again():
            assert self.singleton.is_leader and await self.is_valid(self.terms["first"].guard)

        await eventually(leads_again)

    async def settle(self, *, is_exact):
        async def has_stopped():
            assert not self.running, "the task is still running"

        await eventually(has_stopped)
        assert not (self.overlaps and self.is_warned), "two tasks ran at the same time"


class Lease(Scenario):
    covers = ("lease",)
    held, has_entered = None, False

    @asynccontextmanager
    async def use(self, client):
        self.held = await client.lease(self.ttl, on_lost=self.losses.append)
        async with self.held:
            self.has_entered = True
            await client.put(f"{self.name}/key", "", lease=self.held)
            yield

    async def settle(self, *, is_exact):
        # A signal can arrive after `lease()` has returned and before the block has started.
        if not is_exact and self.held is not None and not self.has_entered:
            await self.held.end()

    async def verify(self, client):
        await self.held.renew()
        assert not self.held.lost and (await self.rival.get(f"{self.name}/key")) is not None

    async def follow(self, client):
        """Also checks that the renewal in the background works after the hazard."""
        await super().follow(client)
        if self.has_had_fault:
            async with client.lease(min(self.ttl, 6)) as lease:
                first_deadline = time.monotonic() + lease.remaining()

                async def is_renewed():
                    assert time.monotonic() + lease.remaining() > first_deadline + 1

                await eventually(is_renewed)

    inherit = Holding.inherit
    wake = Holding.wake
    recover = Holding.recover

    async def time_out(self, client, hasty):
        await gives_up(lambda: hasty.lease(self.ttl))


class Barrier(Scenario):
    covers = ("barrier",)

    @asynccontextmanager
    async def use(self, client):
        assert await client.barrier(self.name).hold()
        yield

    async def verify(self, client):
        assert not await client.barrier(self.name).hold()
        assert not await client.barrier(self.name).wait(0.05)

    async def follow(self, client):
        assert await client.barrier(self.name).wait()

    async def unblock(self, client):
        await client.barrier(self.name).release()

    async def time_out(self, client, hasty):
        await gives_up(lambda: client.barrier(self.name).wait(TIMEOUT_S), may_raise=False)

    async def start_over(self, client):
        assert await client.barrier(self.name).hold()


class DoubleBarrier(Scenario):
    """The rival plays the other participant by writing the keys that a Go client would write."""

    covers = ("double_barrier",)
    blocked_by = ("waiters/partner",)

    async def prepare(self):
        await self.put(f"{self.name}/waiters/partner", "", ttl=3600)

    @asynccontextmanager
    async def use(self, client):
        async with client.double_barrier(self.name, 2, ttl=self.ttl):
            yield
            await client.delete(f"{self.name}/waiters/partner")

    async def verify(self, client):
        waiters = await client.range(prefix=f"{self.name}/waiters/")
        assert sum(1 for kv in waiters if not kv.key.endswith("/partner")) == 1

    async def follow(self, client):
        async with client.double_barrier(f"{self.name}-other", 2, ttl=self.ttl):
            pass

    async def unblock(self, client):
        await self.put(f"{self.name}-other/ready", "")

    async def time_out(self, client, hasty):
        await gives_up(lambda: hasty.double_barrier(self.other, 2, ttl=self.ttl).enter(TIMEOUT_S))

    async def recover(self, client):
        pass


class Counter(Scenario):
    covers = ("counter",)
    is_reader = True
    is_stopped, started, confirmed = False, 0, 0

    @asynccontextmanager
    async def use(self, client):
        async with client.counter(self.name, ttl=self.ttl) as self.counter:
            await self.counter.add()
            yield

    async def verify(self, client):
        before = await self.rival.counter(self.name).value()
        assert await self.counter.add() == before + 1 == await self.counter.value()

    async def follow(self, client):
        async with client.counter(self.other, ttl=self.ttl) as counter:
            while not self.is_stopped:
                self.started += 1
                with suppress(*TRANSIENT):
                    await counter.add()
                    self.confirmed += 1
                await sleep(min(0.002 * 2 ** min(self.started, 9), 0.3))

    async def unblock(self, client):
        self.is_stopped = True

    async def time_out(self, client, hasty):
        await gives_up(hasty.counter(self.name).value)

    async def start_over(self, client):
        self.confirmed = 0
        await self.verify(client)

    async def settle(self, *, is_exact):
        assert self.confirmed <= await self.rival.counter(self.other).value() <= self.started


class Queue(Scenario):
    covers = ("queue", "queue.pull")
    is_delivered = is_acknowledged = is_unblocked = False

    def open(self, client, name):
        return client.queue(name, ttl=self.ttl, retry_delay=0)

    async def send(self, client, name, value):
        async with client.queue(name, ttl=self.ttl) as queue:
            await queue.push(value)

    async def prepare(self):
        await self.send(self.rival, self.name, "job")

    @asynccontextmanager
    async def use(self, client):
        async with self.open(client, self.name) as self.queue:
            self.held = await self.queue.pull()
            self.is_delivered = True
            async with self.held:
                yield
            self.is_acknowledged = not self.losses

    async def verify(self, client):
        assert not self.held.lost and self.held.attempts == 1
        assert await self.queue.size() == 1
        assert await self.is_valid(self.held.guard)
        async with self.open(self.rival, self.name) as queue:
            assert await queue.pull(0) is None, "two workers have the job"

    async def follow(self, client):
        async with self.open(client, f"{self.name}-other") as queue, await queue.pull() as job:
            assert (job.value, job.attempts) == ("second job", 1)
            assert await queue.pull(0) is None, "one push created two jobs"

    async def unblock(self, client):
        if not self.is_unblocked:
            self.is_unblocked = True
            await self.send(client, f"{self.name}-other", "second job")

    inherit = Holding.inherit

    async def wake(self):
        assert self.held.lost or await self.is_valid(self.held.guard)  # It may have resumed.

    async def time_out(self, client, hasty):
        await gives_up(lambda: self.queue.pull(TIMEOUT_S), may_raise=False)
        await gives_up(self.open(hasty, self.name).size)

    async def recover(self, client):
        async with self.open(self.rival, self.name) as queue:
            while not (job := await queue.pull(0.2)):
                if not self.held.lost:  # The claim has survived, and the worker has resumed it.
                    await self.verify(client)
                    return
            self.losses.append(self.held)
            assert (job.value, job.attempts) == ("job", 2) and await job.done()
        assert not await self.held.done()

    async def start_over(self, client):
        assert not await self.held.done()
        await self.send(client, self.name, "new")
        async with await self.queue.pull(WAIT_S) as job:
            assert (job.value, job.attempts) == ("new", 1)

    async def settle(self, *, is_exact):
        async with self.open(self.rival, self.name) as queue:
            if self.is_acknowledged:
                assert await queue.size() == 0, "an acknowledged job is still in the queue"
            elif not self.is_delivered:
                job = await queue.pull(WAIT_S)
                assert job is not None, "the job is lost, or is still claimed"
                assert job.attempts == 1 or not is_exact, "an undelivered attempt was counted"


class Group(Queue):
    covers = ("topic.group", "topic.group.pull")

    def open(self, client, name):
        return client.topic(name, ttl=self.ttl).group("group", after=0, retry_delay=0)

    async def send(self, client, name, value):
        async with client.topic(name, ttl=self.ttl) as topic:
            await topic.publish(value)


class Reading(Scenario):
    """A recipe that follows keys. `open` returns it, and `reach` waits until it shows a write."""

    is_reader = True

    @asynccontextmanager
    async def use(self, client):
        await self.write(self.rival, self.name, "first")
        async with self.open(client, self.name) as self.reader:
            await self.reach(self.reader, "first")
            yield

    async def verify(self, client):
        value = self.unique()
        await self.write(self.rival, self.name, value)
        await self.reach(self.reader, value)

    async def follow(self, client):
        async with self.open(client, self.other) as reader:
            await self.reach(reader, "end")

    async def unblock(self, client):
        await self.write(self.rival, self.other, "end")

    async def write(self, client, name, value):
        await self.put(f"{name}/keys/a", value)


class Watch(Reading):
    covers = ("watch",)
    version = 0

    async def prepare(self):
        self.start = (await self.put(self.name, "")).revision

    def open(self, client, name):
        return client.watch(prefix=f"{name}/keys/", revision=self.start, compacted="relist")

    async def reach(self, watch, value):
        async for event in watch:
            if event.kind == "reset":
                assert self.may_relist, "the watch has lost its position"
                continue
            if value != "end":
                self.version += 1
                assert event.kv.version == self.version, "an event was skipped or repeated"
            if event.value == value:
                return
        raise AssertionError("the watch has ended")

    async def start_over(self, client):
        self.version = 0
        await self.verify(client)


class Cache(Reading):
    covers = ("cache", "registry.cache")

    def open(self, client, name):
        return client.cache(prefix=f"{name}/keys/")

    async def write(self, client, name, value):
        puts = [Put(f"{name}/keys/{key}", value) for key in "abc"]
        with suppress(errors.OutcomeUnknown):
            return await client.transaction([], puts)
        return await self.write(client, name, value)

    async def reach(self, cache, value):
        while True:
            changes, values = cache.changes, list(cache.values())
            assert len(values) in (0, 3) and len(set(values)) <= 1, f"half a transaction: {values}"
            if value in values:
                return
            await cache.changed(changes)

    async def time_out(self, client, hasty):
        await gives_up(lambda: self.reader.changed(self.reader.changes, TIMEOUT_S), may_raise=False)
        assert len(self.reader) == 3


class Observer(Reading):
    covers = ("election.observe",)

    def open(self, client, name):
        return aclosing(client.election(f"{name}/keys").observe())

    async def reach(self, leaders, value):
        while (await anext(leaders)).value != value:
            pass


class Subscription(Reading):
    covers = ("topic", "topic.subscribe")
    position = 0

    def open(self, client, name):
        return aclosing(client.topic(name).subscribe(after=0))

    async def write(self, client, name, value):
        async with client.topic(name, ttl=self.ttl) as topic:
            await topic.publish(value)

    @asynccontextmanager
    async def use(self, client):
        self.received = []
        async with client.topic(self.name, ttl=self.ttl) as self.topic:
            await self.topic.publish("first")
            async with self.open(client, self.name) as self.reader:
                await self.reach(self.reader, "first")
                yield

    async def verify(self, client):
        value = self.unique()
        await self.topic.publish(value)
        await self.reach(self.reader, value)
        stored = await self.rival.range(prefix=f"{self.name}/messages/", sort="create_revision")
        assert self.received == [kv.value for kv in stored]

    async def start_over(self, client):
        self.received = []
        await self.verify(client)

    async def reach(self, messages, value):
        while True:
            message = await anext(messages)
            if value != "end":
                self.received.append(message.value)
            if message.value == value:
                return

    async def time_out(self, client, hasty):
        await gives_up(lambda: hasty.topic(self.other, ttl=self.ttl).publish("end"))


class ServiceWatch(Reading):
    covers = ("registry.watch",)

    def open(self, client, name):
        return aclosing(client.registry(f"{name}/keys/").watch("web"))

    async def write(self, client, name, value):
        await self.put(f"{name}/keys/web/a", f'{{"Op":0,"Addr":"{value}"}}')

    async def reach(self, lists, value):
        while [service.address for service in await anext(lists)] != [value]:
            pass


class Balancer(ServiceWatch):
    covers = ("registry.balancer",)

    def open(self, client, name):
        return client.registry(f"{name}/keys/").balancer("web")

    async def reach(self, balancer, value):
        pause_s = 0.002
        while not balancer.services or balancer.pick().address != value:
            await sleep(pause_s)
            pause_s = min(2 * pause_s, 0.1)

    async def time_out(self, client, hasty):
        assert self.reader.pick()


class Registration(Scenario):
    covers = ("registry", "registry.register")

    @asynccontextmanager
    async def use(self, client):
        registry = client.registry(f"{self.name}/")
        async with registry.register("web", "host:80", ttl=self.ttl) as self.registration:
            yield

    async def verify(self, client):
        found = await client.registry(f"{self.name}/").discover("web")
        assert [service.address for service in found] == ["host:80"]
        assert self.registration.is_registered

    async def inherit(self, client):
        await client.registry(f"{self.name}/").discover("web")

    async def time_out(self, client, hasty):
        await gives_up(hasty.registry().discover)

    async def recover(self, client):
        await eventually(lambda: self.verify(client))


SCENARIOS = {
    scenario.covers[0]: scenario
    for scenario in (
        *(Lock, ReadLock, WriteLock, Semaphore, Election, Singleton, Observer, Lease, Watch),
        *(Barrier, DoubleBarrier, Counter, Queue, Subscription, Group),
        *(Cache, Registration, ServiceWatch, Balancer),
    )
}
