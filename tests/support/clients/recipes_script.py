"""Recipe scenarios for `petcd.AsyncClient`. The version for `petcd.Client` is generated from them.

Each function is a separate test that runs on an empty store.
"""

from unittest import mock

import pytest

import petcd
from petcd import errors
from petcd.client.logger import LOGGER


async def one_has_a_lock_at_a_time(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    mine, theirs = ann.lock("task"), bob.lock("task")
    assert mine.lost and await mine.acquire()
    assert not await theirs.acquire(timeout=0) and not await theirs.acquire(timeout=0.1)
    first = mine.token
    assert (await ann.get(f"task/{mine._held().lease.id:x}")).create_revision == first
    await mine.release()
    async with theirs:
        assert theirs.token > first and mine.lost and not theirs.lost
    assert not await ann.range(prefix="")


async def a_lock_is_handed_over_when_it_is_free(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    order = []

    async def wait_for_it() -> None:
        async with bob.lock("task", timeout=20):
            order.append("bob")

    async with ann.lock("task") as lock:
        waiting = ann._recipe_context().io.spawn(wait_for_it)
        async with ann.watch(prefix="task/", revision=lock.token) as events:
            await anext(events)
            await anext(events)  # Wait until bob has joined the lock queue.
        order.append("ann")
    await waiting.join()
    assert order == ["ann", "bob"]


async def what_an_old_holder_writes_is_refused(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    lost = []
    old, new = ann.lock("task", on_lost=lost.append), bob.lock("task")
    await old.acquire()
    guard = old.guard
    assert (await ann.transaction([guard], [petcd.Put("who", "ann")])).succeeded
    await bob.leases.revoke(old._held().lease.id)  # Simulate a long pause of ann.
    async with new:
        assert (await bob.transaction([new.guard], [petcd.Put("who", "bob")])).succeeded
        assert not (await ann.transaction([guard], [petcd.Put("who", "ann")])).succeeded
    await old.release()
    assert (await ann.get("who")).value == "bob"


async def the_owner_of_a_reentrant_lock_may_take_it_again(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    lock = ann.lock("task", reentrant=True)
    async with lock:
        async with lock:
            token = lock.token
        assert not lock.lost and lock.token == token
    assert lock.lost and not await bob.range(prefix="task/")


async def with_gives_up_after_its_timeout(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    async with ann.lock("task"):
        try:
            async with bob.lock("task", timeout=0.05):
                raise AssertionError("two have it")
        except TimeoutError as error:
            assert "Lock('task'): not acquired within 0.05 s" in str(error)


async def a_candidate_leads_until_it_resigns(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    first, second = ann.election("boss"), bob.election("boss")
    assert await first.leader() is None
    assert await first.campaign("ann") and not await second.campaign("bob", timeout=0)
    assert (await second.leader()).value == "ann"
    assert await first.proclaim("ann the first")
    seen = []
    async for kv in second.observe():
        seen.append(kv.value)
        if len(seen) == 1:
            await first.resign()
            await first.resign()
            assert await second.campaign("bob")
        elif len(seen) == 2:
            assert await second.proclaim("bob the second")
        else:
            break
    assert seen == ["ann the first", "bob", "bob the second"]
    await bob.leases.revoke(second._held().lease.id)
    assert not await second.proclaim("nobody")
    await second._held().lease.revoke()  # Make the client notice the loss.
    assert await second.campaign("bob again")
    async with second:
        pass
    assert second.lost


async def what_is_proclaimed_is_not_undone_by_what_comes_late(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    async with ann.election("boss") as election, ann.counter("n") as counter:
        await election.campaign("new")
        for number in range(8):
            assert await election.proclaim(str(number))
            await counter.add()
            assert (await bob.election("boss").leader()).value == str(number)


async def a_cache_follows_its_keys(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    for number in range(60):
        await bob.put(f"c/{number:02}", str(number))
    async with ann.cache(prefix="c/") as cache:
        assert len(cache) == 60 and cache["c/07"] == "7" and "d" not in cache
        await bob.delete("c/07")
        put = await bob.put("c/new", "1")
        assert await cache.reached(put.revision, timeout=20) and cache.revision >= put.revision
        assert "c/07" not in cache and list(cache)[-1] == "c/new" and cache.changes == 2
        assert cache.pairs()[-1].revision == put.revision
        assert not await cache.changed(2, timeout=0.01) and await cache.changed(1)


async def a_cache_says_when_it_follows_no_more(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    cache = ann.cache(prefix="c/")
    async with cache:
        pass
    await bob.put("c/1", "1")
    async with cache:
        assert list(cache) == ["c/1"]
        put = await bob.put("c/2", "2")
        assert await cache.reached(put.revision, timeout=20) and len(cache) == 2
        await ann.close()
        try:
            assert not await cache.changed(cache.changes, timeout=20)
            raise AssertionError("it waits for a client that is closed")
        except errors.ClientClosed:
            pass


async def services_are_found_while_they_are_registered(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    registry = ann.registry()
    async with registry.register("web", "http://a:1", metadata={"zone": "x"}) as first:
        async with registry.register("web/admin", "b:2"):
            (found,) = await bob.registry().discover("web")
            assert found == first.service and first.is_registered
            assert (found.address, found.metadata) == ("http://a:1", {"zone": "x"})
            await bob.put("services/web/broken", "{")
            assert [each.name for each in await bob.registry().discover()] == ["web/admin", "web"]
        seen = []
        async for services in bob.registry().watch("web"):
            seen.append([each.address for each in services])
            if len(seen) == 1:
                await first.__aexit__(None, None, None)
            else:
                break
        assert seen == [["http://a:1"], []] and not first.is_registered


async def a_service_that_lost_its_lease_registers_again(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    async with ann.registry().register("web", "a:1", ttl=2) as mine:
        key = mine.service.key
        before = await bob.get(key)
        async with bob.watch(key, revision=before.revision + 1) as events:
            await bob.leases.revoke(before.lease)
            assert [(await anext(events)).kind, (await anext(events)).kind] == ["delete", "put"]
        assert (await bob.get(key)).lease != before.lease


async def a_service_is_registered_while_its_check_is_well(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    answers = [False, True, OSError("down"), True]

    async def check() -> bool:
        answer = answers.pop(0) if len(answers) > 1 else answers[0]
        if isinstance(answer, OSError):
            raise answer
        return answer

    mine = ann.registry().register("web", "a:1", check=check, every=0.01)
    async with bob.watch(prefix="services/web/") as events, mine:
        for kind in ("put", "delete", "put"):
            while (await anext(events)).kind != kind:  # The key may have been written twice.
                pass


async def balancers_choose_by_their_policy(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    registry = ann.registry()
    async with (
        registry.register("web", "a:1", metadata={"weight": 3}),
        registry.register("web", "b:2", metadata={"weight": 1}) as second,
    ):
        async with bob.registry().balancer("web") as balancer:
            picked = [balancer.pick().address for _ in range(4)]
            assert picked in (["a:1", "b:2"] * 2, ["b:2", "a:1"] * 2)
        async with bob.registry().balancer("web", "weighted") as balancer:
            picked = [balancer.pick().address for _ in range(8)]
            assert picked.count("a:1") == 6 and picked[:4].count("b:2") == 1
        async with bob.registry().balancer("web", "least used") as balancer:
            with balancer.using() as one, balancer.using() as other:
                assert one != other
            with balancer.using() as one:
                assert all(balancer.pick() != one for _ in range(3))
            await second.__aexit__(None, None, None)
            while len(balancer.services) > 1:
                await ann.get("a")
            assert balancer.pick().address == "a:1"
    async with bob.registry().balancer("mail") as balancer:
        try:
            balancer.pick()
        except errors.NotFound as error:
            assert str(error) == "pick 'mail': no such service is registered"


async def jobs_are_done_in_order(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    async with ann.queue("q") as pushing, bob.queue("q") as pulling:
        assert await pulling.pull(timeout=0) is None and await pulling.pull(timeout=0.02) is None
        for value in ("1", "2", "3"):
            await pushing.push(value)
        await pushing.push("urgent", priority=0)
        first = await pulling.pull()
        assert (first.value, first.attempts, first.lost) == ("urgent", 1, False)
        second = await pushing.pull()
        assert second.value == "1" and await second.again() and not await second.done()
        seen = []
        async for job in pulling:
            async with job:
                seen.append((job.value, job.attempts))
            if len(seen) == 3:
                break
        assert seen == [("1", 2), ("2", 1), ("3", 1)]
        assert await pulling.size() == 1 and await first.done() and await pulling.size() == 0
    assert not await ann.range(prefix="")


async def a_job_comes_to_those_who_wait(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    seen = []

    async def work() -> None:
        job = await bob.queue("q").pull()
        seen.append(job.value)
        await job.done()

    working = bob._recipe_context().io.spawn(work)
    await ann.queue("q").push("1")
    await working.join()
    assert seen == ["1"]


async def jobs_of_a_lost_worker_are_given_out_again(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    async with ann.queue("q") as dying, bob.queue("q", attempts=2) as other:
        await dying.push("1")
        lost = await dying.pull()
        assert await other.pull(timeout=0) is None
        await bob.leases.revoke(lost._lease.id)  # Simulate a long pause of the worker.
        job = await other.pull()
        assert (job.value, job.attempts) == ("1", 2) and job.token > lost.token
        assert not (await ann.transaction([lost.guard], [petcd.Put("a", "1")])).succeeded
        assert not await lost.done() and await other.size() == 1
        await job.again()
        assert await other.pull(timeout=0) is None and await other.size() == 0
        assert [each.value for each in await other.dead()] == ["1"]
        assert await other.revive() == 1 and not await other.dead()
        assert (await other.pull()).attempts == 1


async def a_queue_has_limits(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    async with ann.queue("q", max_jobs=2, max_age=60) as queue:
        await queue.push("1")
        assert [each.name for each in await bob.queues()] == ["q"]
        await queue.push("2")
        try:
            await queue.push("3")
        except errors.ResourceExhausted as error:
            assert (
                str(error)
                == "push to 'q': the queue is full (max_jobs=2, which includes dead jobs)"
            )
        job = await queue.pull()
        assert 60 <= (await bob.leases.status(job.pair.lease)).ttl <= 70


async def subscribers_get_every_message_in_order(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    async with ann.topic("news") as topic:
        first = await topic.publish("1")
        await topic.publish("2")
        seen = []
        async for message in bob.topic("news").subscribe(after=0):
            seen.append(message.value)
            if len(seen) == 2:
                await topic.publish("3")
            if len(seen) == 3:
                break
        assert seen == ["1", "2", "3"]
        async for message in bob.topic("news").subscribe(after=first):
            assert message.value == "2" and message.position > first
            break


async def a_slow_subscriber_outlives_a_compaction(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    async with ann.topic("news") as topic:
        await topic.publish("1")
        seen = []
        async for message in bob.topic("news").subscribe(after=0):
            seen.append(message.value)
            if len(seen) == 1:
                await topic.publish("2")
                await ann.compact(await topic.publish("3"))
            if len(seen) == 3:
                break
        assert seen == ["1", "2", "3"]


async def a_topic_forgets_its_oldest_messages(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    async with ann.topic("news", max_messages=5) as topic:
        for number in range(12):
            await topic.publish(str(number))
    kept = await bob.range(prefix="news/messages/")
    assert [kv.value for kv in kept] == ["7", "8", "9", "10", "11"]


async def the_newest_message_is_kept_also_of_one_who_was_silent(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    async with ann.topic("news", max_messages=2) as silent, bob.topic("news") as busy:
        await silent.publish("0")
        for number in range(1, 4):
            await busy.publish(str(number))
        await silent.publish("4")
    assert [kv.value for kv in await bob.range(prefix="news/messages/")] == ["3", "4"]


async def many_at_a_time_share_one_queue(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    io = ann._recipe_context().io
    async with ann.queue("q") as queue:
        for pushing in [io.spawn(lambda: queue.push("1")) for _ in range(8)]:
            await pushing.join()
        assert await queue.size() == 8
        assert len(await bob.range(start="q/writers/", end="q/writers/g")) == 1
        writers = {kv.key.split("-")[-2][-16:] for kv in await bob.range(prefix="q/jobs/")}
        assert len(writers) == 1


async def members_of_a_group_share_the_messages(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    topic = ann.topic("news")
    async with topic, topic.group("g", after=0) as one, bob.topic("news").group("g") as other:
        for number in range(4):
            await topic.publish(str(number))
        jobs = [await member.pull(timeout=20) for member in (one, other, one, other)]
        assert [job.value for job in jobs] == ["0", "1", "2", "3"]
        assert await one.pull(timeout=0) is None
        await jobs[0].again()
        assert (await other.pull()).value == "0"
        assert await bob.topic("news").group("late").pull(timeout=0) is None
        await topic.publish("4")
        assert (await bob.topic("news").group("late").pull()).value == "4"
        assert (await other.pull()).value == "4"


async def readers_share_what_a_writer_has_alone(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    one, other = ann.read_lock("book"), bob.read_lock("book")
    writing = bob.write_lock("book")
    async with one, other:
        assert not await writing.acquire(timeout=0)
    async with writing:
        assert not await one.acquire(timeout=0)
        assert not await ann.write_lock("book").acquire(timeout=0)
    assert not await ann.range(prefix="")


async def a_semaphore_has_its_seats(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    first, second, third = [client.semaphore("s", 2) for client in (ann, bob, bob)]
    assert await first.acquire() and await second.acquire() and not await third.acquire(timeout=0)
    taking = bob._recipe_context().io.spawn(third.acquire)
    async with ann.watch(prefix="s/", revision=first.token, only="put") as events:
        for _ in range(3):
            await anext(events)
    await first.release()
    await taking.join()
    assert not third.lost and third.token > second.token


async def a_barrier_is_waited_for(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    barrier = ann.barrier("gate")
    assert await barrier.wait() and await barrier.hold() and not await barrier.hold()
    assert not await bob.barrier("gate").wait(timeout=0.01)
    waiting = bob._recipe_context().io.spawn(bob.barrier("gate").wait)
    await barrier.release()
    await waiting.join()


async def some_begin_and_end_together(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    order: list[str] = []

    async def work() -> None:
        for _ in range(3):
            async with bob.double_barrier("step", 2):
                order.append("in")
            order.append("out")

    assert not await ann.double_barrier("step", 2).enter(timeout=0.01)
    working = bob._recipe_context().io.spawn(work)
    for _ in range(3):
        async with ann.double_barrier("step", 2):
            order.append("in")
        order.append("out")
    await working.join()
    assert order == ["in", "in", "out", "out"] * 3
    assert not await ann.range(prefix="step/")


async def who_dies_inside_is_waited_for_no_more(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    mine, theirs, more = [client.double_barrier("step", 2) for client in (ann, bob, bob)]
    entering = bob._recipe_context().io.spawn(theirs.enter)
    assert await mine.enter()
    await entering.join()
    try:
        assert not await more.enter()
    except errors.ResourceExhausted as error:
        assert "DoubleBarrier('step', 2) is full: 2 others have entered" in str(error)
    assert not await mine.leave(timeout=0.01)
    await ann.leases.revoke(theirs._lease.id)
    assert await mine.leave() and await theirs.leave() and await mine.leave()


async def many_count_with_one_counter(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    async with ann.counter("n") as one, bob.counter("n") as other:
        assert [await one.add(), await other.add(5), await one.add(-2)] == [1, 6, 4]
        assert await other.value() == 4 and (await ann.get("n")).value == "4"
        await ann.put("n", "many")
        try:
            await one.add()
        except errors.BadValue as error:
            assert str(error) == "'n' does not hold an integer: b'many'"


async def a_singleton_runs_in_one_client_and_moves_on(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    log: list[str] = []
    started = ann._recipe_context().io.event()

    def task_of(name: str):
        async def task(leadership) -> None:
            log.append(f"{name} starts")
            started.set()
            try:
                assert await leadership.wait() and leadership.is_over
            finally:
                log.append(f"{name} stops")

        return task

    async def wait_for_start() -> None:
        assert await started.wait(ann._recipe_context().until(20))
        started.clear()

    first, second = ann.singleton("cron", task_of("ann")), bob.singleton("cron")(task_of("bob"))
    async with first:
        await wait_for_start()
        second.start()
        assert first.is_leader and not second.is_leader and not await first.join(timeout=0.01)
    await wait_for_start()
    assert log == ["ann starts", "ann stops", "bob starts"] and second.is_leader
    await ann.delete(prefix="cron/")
    await wait_for_start()
    assert await second.stop() and log[3:] == ["bob stops", "bob starts", "bob stops"]


async def a_lock_can_be_tried_and_inspected(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    mine, theirs = ann.lock("task", ttl=2.5), bob.lock("task")
    assert not await theirs.locked() and await mine.acquire(blocking=False)
    assert mine._held().lease.ttl == 3
    assert await mine.locked() and await theirs.locked()
    assert not await theirs.acquire(blocking=False) and not await mine.acquire(blocking=False)
    async with ann.semaphore("seats", 2) as seat, ann.read_lock("book") as reading:
        assert not await seat.locked() and not await reading.locked()
        assert await bob.write_lock("book").locked()


async def a_holder_learns_that_its_key_was_deleted(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    context, told = ann._recipe_context(), []
    called = context.io.event()

    async def on_lost(holder) -> None:
        told.append(holder)
        called.set()

    lock = ann.lock("held/lock", ttl=60, on_lost=on_lost)
    election = ann.election("held/election", ttl=60, on_lost=on_lost)
    async with lock, election:
        await election.campaign("ann")
        for holder, name in ((lock, "lock"), (election, "election")):
            called.clear()
            await bob.compact((await bob.delete(prefix=f"held/{name}/")).revision)
            assert await called.wait(context.until(20)) and holder.lost
    assert told == [lock, election]


async def an_address_stays_registered_until_its_last_registration_ends(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    async with ann.registry().register("web", "a:1", ttl=60) as staying:
        async with bob.registry().register("web", "a:1"):
            revision = (await bob.get(staying.service.key)).revision
        async with bob.watch(staying.service.key, revision=revision + 1) as events:
            kinds = [(await events.next(timeout=20)).kind for _ in range(2)]
        assert kinds == ["delete", "put"]
    assert not await bob.registry().discover("web")


async def subscriptions_and_groups_start_when_they_are_created(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    async with ann.topic("news") as topic:
        await topic.publish("old")
        messages, called = topic.subscribe(), topic.group("called")
        async with bob.topic("news").group("entered"):
            pass
        await topic.publish("new")
        for group in (called, topic.group("entered")):
            async with group:
                assert (await group.pull(timeout=5)).value == "new"
        assert (await anext(messages)).value == "new"


async def closing_or_resigning_ends_a_wait(ann: petcd.AsyncClient, bob: petcd.AsyncClient) -> None:
    election, queue, topic = ann.election("boss"), ann.queue("w/q"), ann.topic("news")
    step, messages, results = ann.double_barrier("w/step", 2), topic.subscribe(), []

    async def campaign() -> None:
        results.append(await election.campaign("ann"))

    async def work() -> None:
        results.append([job async for job in queue])

    async def listen() -> None:
        results.append([message async for message in messages])

    async def enter() -> None:
        results.append(await step.enter())

    async with bob.election("boss") as leader, bob.watch(prefix="", only="put") as events:
        await leader.campaign("bob")
        works = (campaign, work, listen, enter)
        jobs = [ann._recipe_context().io.spawn(each) for each in works]
        for _ in range(3):  # The keys of two candidates and a participant.
            await anext(events)
        while queue.state != "running":
            await ann._recipe_context().io.sleep(0.01)
        ends = (election.resign, queue.close, topic.close, step.give_up)
        for job, end in zip(jobs, ends, strict=True):
            await end()
            await job.join()
    assert results == [False, [], [], False] and not await bob.range(prefix="w/")


async def a_key_without_a_lease_is_reported_only_after_the_holder_has_left(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    io, candidate = bob._recipe_context().io, bob.election("task")
    async with candidate, ann.lease(60) as lease:
        async with ann.lock("task"):
            await ann.put("task/state", "")
            # A Go waiter stays behind the key, so the key is never directly ahead of bob.
            await ann.put(f"task/{lease.id:x}", "", lease=lease)
            waiting = io.spawn(lambda: candidate.campaign("bob"))
            while candidate.state != "running":
                await io.sleep(0.01)
        while "'task/state'" not in str(candidate.error):
            await io.sleep(0.01)
        await lease.revoke()
        await ann.delete("task/state")
        await waiting.join()
        assert not candidate.lost
    await ann.put("task/state", "")
    assert not await bob.lock("task").acquire(timeout=0)
    async with bob.semaphore("task", 2):
        assert not await ann.semaphore("task", 2).acquire(timeout=0)


async def a_claim_without_a_lease_holds_no_job(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    async with ann.queue("q") as mine, bob.queue("q") as theirs:
        await mine.push("job")
        await ann.put(mine._keys.claim((await ann.range(prefix="q/jobs/"))[0].key), "copied")
        async with await theirs.pull(0):
            assert await mine.pull(0) is None


async def a_participant_reports_a_key_without_a_lease_and_waits_for_it(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    async with bob.lease(60) as lease:
        await bob.put("step/waiters/bob", "", lease=lease)
        async with ann.double_barrier("step", 2) as barrier:
            await bob.put("step/waiters/bob", "")
            with mock.patch.object(LOGGER, "warning") as warning:
                assert not await barrier.leave(0)
            await bob.delete("step/waiters/bob")
    assert "step/waiters/bob" in str(warning.call_args_list)


async def a_created_key_expires_and_a_failed_creation_leaves_no_lease(
    ann: petcd.AsyncClient, bob: petcd.AsyncClient
) -> None:
    assert await ann.create("claim", "ann", ttl=600)
    leases = set(await ann.leases.list())
    assert not await bob.create("claim", "bob", ttl=900)
    assert set(await ann.leases.list()) <= leases
    status = await ann.leases.status((await ann.get("claim")).lease)
    assert status.ttl == 600
    with pytest.raises(TypeError, match="only one of"):
        await ann.create("other", "", ttl=1, lease=status.id)
    await ann.leases.revoke(status.id)
