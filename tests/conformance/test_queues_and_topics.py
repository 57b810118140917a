"""Delays, errors, counts, purges, skipped messages and concurrent publishes, on petcd and etcd."""

import asyncio
import contextlib
import math
import threading
from collections.abc import Iterator
from functools import partial
from itertools import islice
from types import SimpleNamespace

import pytest

import petcd
from petcd import JobCounts, errors
from petcd.client import methods
from petcd.client.results import Page
from tests.support.clients.watched_client import WatchedClient
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd
LONG = 600


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    with contextlib.closing(start(request.param)) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.fixture
def client(endpoint: str) -> Iterator[petcd.Client[str]]:
    with petcd.Client(endpoint, timeout=60) as opened:
        opened.delete(prefix="")
        yield opened


def expire(client: petcd.Client, prefix: str) -> None:
    client.leases.revoke(client.range(prefix=prefix)[0].lease)


def drain(queue: petcd.Queue) -> list[str]:
    return [job.value for job in iter(lambda: queue.pull(0), None) if job.done()]


def watched(endpoint: str) -> WatchedClient:
    client = WatchedClient(SimpleNamespace(endpoint=endpoint))
    client.calls.timeout_s = 60
    return client


def test_jobs_are_counted_listed_and_purged_by_state(client: petcd.Client) -> None:
    with client.queue("q", ttl=LONG, attempts=1) as queue:
        for value in ("dead", "running", "waiting"):
            queue.push(value)
        queue.push("delayed", delay=LONG)
        queue.pull(0).again(LONG, error="why")
        running = queue.pull(0)
        client.put("q/claims/005/of-an-expired-job", "", ttl=LONG)
        assert queue.counts() == JobCounts(1, 1, 1, 1) and queue.size() == 3
        assert [job.last_error for job in queue.jobs() if job.state == job.value] == [
            None,
            None,
            None,
            "why",
        ]
        client.transaction(then=[petcd.Put(f"q/jobs/009/{n}", "x") for n in range(110)])
        assert queue.purge("delayed") == 1 and queue.counts() == JobCounts(111, 0, 1, 1)
        assert queue.purge() == 111 and queue.purge("dead") == 1
        assert queue.counts() == JobCounts(0, 0, 1, 0) and running.done()
    assert len(client.range(prefix="q/")) == 1


def test_the_last_error_follows_its_job(client: petcd.Client) -> None:
    with client.queue("q", ttl=LONG, retry_delay=0, max_age=LONG) as queue:
        queue.push("job")
        with pytest.raises(OSError), queue.pull(0) as job:
            assert job.last_error is None
            raise OSError("refused \udc80")
        job = queue.pull(0)
        assert job.last_error == "OSError: refused \\udc80" and job.again(error="x" * 5000)
        job = queue.pull(0)
        assert job.last_error == "x" * 997 + "..." and job.done()
        assert not client.range(prefix="q/writers/last-errors/")
        queue.push("expires while it runs")
        job = queue.pull(0)
        expire(client, "q/jobs/")
        assert job.again(LONG, error="late")
    assert [each.key for each in client.range(prefix="")] == ["q/writers/lost"]


def test_a_lone_worker_notices_jobs_before_its_run(client: petcd.Client) -> None:
    with client.queue("q", ttl=LONG) as queue, client.queue("q", ttl=LONG) as other:
        for number in range(6):
            other.push(str(number))
        assert all(queue.pull(0).done() for _ in range(3))
        other.push("urgent", priority=0)
        assert drain(queue) == ["urgent", "3", "4", "5"]


def test_inexact_arguments_are_rejected(client: petcd.Client) -> None:
    queue, topic = client.queue("q", max_age=60), client.topic("t")
    for options in ({"priority": 1.5}, {"delay": -1}, {"delay": math.nan}, {"delay": 60}):
        with pytest.raises(errors.InvalidArgument):
            queue.push("x", **options)
    for call in (lambda: queue.purge("running"), lambda: topic.group("g", after=1.5)):
        with pytest.raises(errors.InvalidArgument):
            call()
    assert not client.range(prefix="")
    client.queue(b"q").push("x", priority=7.0)
    assert client.range(prefix="b'q'/jobs/007/")  # where earlier releases stored such jobs


def test_a_name_of_bytes_is_reported(client: petcd.Client, caplog) -> None:
    barrier = partial(client.double_barrier, count=2)
    for create in (client.queue, client.topic, client.topic("t").group, barrier):
        create(b"name")
    assert caplog.text.count("is not a str, so its keys are under \"b'name'\"") == 4


def test_a_queue_that_has_pushed_is_running(client: petcd.Client) -> None:
    with client.queue("q", ttl=LONG) as queue:
        assert queue.state == "starting"
        queue.push("job")
        assert queue.state == "running"


def test_a_position_from_before_a_reset_skips_no_message(client: petcd.Client, caplog) -> None:
    with client.topic("t", ttl=LONG) as topic:
        last = [topic.publish(value) for value in "ab"][-1]
        ending = threading.Timer(60, topic.close)
        ending.start()
        messages = islice(topic.subscribe(after=last + 1000), 2)
        assert [each.value for each in messages] == ["a", "b"]
        ending.cancel()
    assert caplog.text.count("restarts with the oldest retained message") == 1


def test_a_recipe_has_its_own_codec(client: petcd.Client) -> None:
    queue, topic = (make("r", ttl=LONG, codec=petcd.JSON) for make in (client.queue, client.topic))
    queue.push({"a": 1})
    assert [job.value for job in queue.jobs()] == drain(queue) == [{"a": 1}]
    messages = topic.subscribe()
    for value in ([1], [2]):  # The first is read, and the second arrives through the watch.
        topic.publish(value)
        assert next(messages).value == value
    assert drain(topic.group("g", after=0)) == [[1], [2]]


def test_a_group_counts_and_purges_its_unread_messages(client: petcd.Client) -> None:
    with client.topic("t", ttl=LONG) as topic, topic.group("g") as group:
        for number in range(59):
            topic.publish(str(number))
        client.put(f"t/messages/{1:016x}-slow-publisher", "59")
        job = group.pull(0)
        assert group.counts() == JobCounts(59, 0, 1, 0) and group.size() == 60
        assert [each.value for each in group.jobs()] == [str(number) for number in range(60)]
        assert group.purge() == 59 and job.done() and topic.group("h", after=0).size() == 60
        topic.publish("new")
        assert drain(group) == ["new"] and group.counts() == JobCounts(0, 0, 0, 0)


@pytest.mark.parametrize("retained", [0, 3])
def test_readers_learn_how_many_messages_they_missed(
    client: petcd.Client, caplog, retained: int
) -> None:
    topic = client.topic("t", ttl=LONG, max_messages=3, max_age=LONG)
    with topic, topic.group("g") as group:
        position, missed = topic.publish("read"), 10 - retained
        paused = topic.subscribe(after=0)
        assert drain(group) == ["read"] and next(paused).skipped == 0
        for number in range(10):
            topic.publish(str(number))
        if not retained:
            expire(client, "t/messages/")
        assert group.counts() == JobCounts(retained, 0, 0, 0, missed)
        assert len(drain(group)) == retained and topic.group("g").counts().skipped == missed
        assert caplog.text.count(f"'t/groups/g' skipped {missed} message(s)") == 1
        client.topic("t", ttl=LONG).publish("last")
        resumed = islice(topic.subscribe(after=position), retained + 1)
        assert [each.skipped for each in resumed] == [missed] + retained * [0]
        assert next(topic.subscribe(after=0)).skipped == 0
        client.compact(client.put("other", "").revision)
        assert next(paused).skipped == missed
        next(topic.subscribe(after=position))
        assert f"may have skipped up to {missed + 1} message(s)" in caplog.text


def test_concurrent_publishes_overlap_and_survive_lost_responses(
    client: petcd.Client, endpoint: str
) -> None:
    async def main() -> list[int]:
        together, sent = asyncio.Barrier(60), {}

        async def lose_first_response(call, send):
            if call.reads or b"t/writers/published" not in call.request or call.request in sent:
                return await send()
            sent[call.request] = send
            await together.wait()  # Publishes that wait for each other never get past this.
            await send()
            raise errors.OutcomeUnknown("lost")

        async with watched(endpoint) as ann, ann.topic("t", ttl=LONG, max_messages=5) as topic:
            ann.calls.hook = lose_first_response
            publishes = asyncio.gather(*[topic.publish(str(number)) for number in range(60)])
            positions = await asyncio.wait_for(publishes, 60)
            assert not any([(await late()).succeeded for late in sent.values()])
            return positions

    positions, kept = asyncio.run(main()), client.range(prefix="t/messages/")
    assert len(set(positions)) == client.get("t/writers/published").version == 60 and len(kept) == 5
    assert all(positions[int(each.value)] == each.create_revision for each in kept)
    assert len(client.range(prefix="t/writers/")) == 1


def test_a_pull_that_times_out_in_an_outage_leaves_an_error(
    client: petcd.Client, endpoint: str
) -> None:
    async def refuse(call, send):
        raise errors.Unavailable("no leader")

    async def main() -> None:
        async with watched(endpoint) as ann, ann.queue("q", ttl=LONG) as queue:
            await queue.push("job")
            assert await queue.pull(0)
            working, ann.calls.hook = ann.calls.hook, refuse
            assert await queue.pull(0.01) is None
            assert queue.state == "recovering" and isinstance(queue.error, errors.Unavailable)
            ann.calls.hook = working
            assert await queue.pull(0) is None and (queue.state, queue.error) == ("running", None)

    asyncio.run(main())


def test_a_job_that_expires_in_its_delay_is_reported_and_leaves_no_claim(
    client: petcd.Client, caplog
) -> None:
    with client.queue("q", ttl=LONG, max_age=LONG) as queue:
        queue.push("job")
        assert queue.pull(0).again(2 * LONG) and queue.counts() == JobCounts(0, 1, 0, 0)
        expire(client, "q/jobs/")
        assert not client.range(prefix="q/claims/") and "reaches max_age" in caplog.text


def test_a_job_that_expires_during_a_pull_leaves_no_claim(
    client: petcd.Client, endpoint: str
) -> None:
    async def lose_claim_response(call, send):
        result = await send()
        if client.range(prefix="q/claims/") and client.range(prefix="q/jobs/"):
            expire(client, "q/jobs/")
            raise errors.OutcomeUnknown("lost")
        return result

    async def main() -> None:
        async with watched(endpoint) as ann, ann.queue("q", ttl=LONG, max_age=LONG) as queue:
            await queue.push("job")
            ann.calls.hook = lose_claim_response
            assert await queue.pull(0) is None
            async with asyncio.timeout(30):
                while await ann.range(prefix="q/claims/"):
                    await asyncio.sleep(0.05)

    asyncio.run(main())


def test_a_purge_does_not_trail_a_worker(client: petcd.Client, endpoint: str) -> None:
    worker, finished = client.queue("q", ttl=LONG), []

    async def work_first(call, send):
        finished.extend(job.done() for job in islice(iter(lambda: worker.pull(0), None), 2))
        result = await send()
        assert not isinstance(result, Page) or len(result) <= 512  # etcd loads their values.
        return result

    async def main() -> int:
        async with watched(endpoint) as ann:
            await asyncio.gather(*map(ann.queue("q").push, ["job"] * 600))
            ann.calls.hook = work_first
            return await ann.queue("q", ttl=LONG).purge()

    purged = asyncio.run(main())
    assert purged >= 360 and purged + sum(finished) == 600


def test_a_write_that_is_applied_over_the_quota_succeeds(client, endpoint: str) -> None:
    """etcd's quota applier returns its error after it has applied the write."""

    async def exceed(call, send):
        result = await send()
        # etcd 3.5.1 also rejects a transaction that only reads the writer's marker.
        if call.path not in (methods.TXN, methods.TAKE) or b"q/writers/" not in call.request:
            return result
        raise errors.ResourceExhausted("etcdserver: mvcc: database space exceeded")

    async def main() -> None:
        async with watched(endpoint) as ann:
            ann.calls.hook, queue = exceed, ann.queue("q", ttl=LONG)
            await queue.push("job")
            assert await (await queue.pull(0)).done()

    asyncio.run(main())


def test_expired_jobs_are_counted_once(client: petcd.Client, caplog) -> None:
    with client.queue("q", ttl=LONG, attempts=1, max_age=2 * LONG) as queue:
        for _ in range(3):
            queue.push("purged")
        assert queue.purge() == 3
        for value in ("done", "revived", "waiting", "waiting"):
            queue.push(value)
        queue.push("delayed", delay=LONG)
        queue.push("dead", priority=0)
        dead = queue.pull(0)
        assert queue.pull(0).done() and queue.pull(0).again(error="why") and queue.revive()
        assert dead.again(error="why")
    client.queue("q", ttl=LONG, max_age=LONG).push("on another lease")
    expire(client, "q/jobs/")
    expected = JobCounts(1, 0, 0, 0, expired=4)
    for _ in range(2):
        with client.queue("q", ttl=LONG) as queue:
            assert queue.counts() == expected and queue.pull(0).again()
        client.compact(client.put("other", "").revision)
    assert caplog.text.count("4 job(s) of 'q' expired") == 1


def push_on_separate_leases(client: petcd.Client, priorities: list[int]) -> None:
    for number, priority in enumerate(priorities):
        client.queue("q", ttl=LONG, max_age=LONG + number).push("job", priority=priority)


def tallies(client: petcd.Client) -> int:
    return len({each.key.split("/")[3] for each in client.range(prefix="q/writers/tally/")})


def test_a_brief_worker_deletes_its_tally_behind_others(client: petcd.Client, monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.blocking.recipes.tally.PAGE_KEYS", 4)
    push_on_separate_leases(client, [9, 9, 9, 0])
    with client.queue("q", ttl=LONG) as queue:
        assert queue.pull(0).done()
    assert tallies(client) == 3


def test_a_worker_deletes_tallies_as_fast_as_it_pulls(client: petcd.Client, monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.blocking.recipes.tally.PAGE_KEYS", 4)
    push_on_separate_leases(client, [5] * 5)
    assert len(drain(client.queue("q", ttl=LONG))) == 5
    with client.queue("q", ttl=LONG) as queue:
        assert not any(queue.pull(0) for _ in range(5)) and not tallies(client)


def test_a_rejected_cleanup_does_not_fail_a_push(client: petcd.Client, monkeypatch) -> None:
    client.put("q/writers/tally/1/-1", "")
    with client.queue("q", ttl=LONG) as queue:
        once, rejected = queue._context.once, []

        def rejecting(call, until):
            if not rejected and b"q/writers/tally/1/-1" in call.request:
                rejected.append(call)
                raise errors.Unavailable("no leader")
            return once(call, until)

        monkeypatch.setattr(queue._context, "once", rejecting)
        queue.push("job")
        assert rejected and drain(queue) == ["job"]


@pytest.mark.parametrize("cause", ["expired", "expired while running", "deleted", "copied"])
@pytest.mark.parametrize("is_busy", [False, True])
def test_a_stale_claim_delays_no_job(client: petcd.Client, cause: str, is_busy: bool) -> None:
    with client.queue("q", ttl=LONG) as queue, client.queue("q", max_age=LONG) as brief:
        for number in range(24):
            (brief if number == 15 else queue).push(str(number))
        jobs = [queue.pull(0) for _ in range(24)]
        if is_busy:
            queue.push("newer")
        if cause != "expired while running":  # Release 0.6.0 delays a job in this way.
            client.put(queue._keys.claim(jobs[15].pair.key), "", ttl=LONG // 2)
        if cause == "copied":
            timers = [each.key for each in client.range(prefix="q/") if "/timer" in each.key]
            for key in (queue._keys.claim(jobs[16].pair.key), *timers):
                client.put(key, "")
        else:
            jobs[16].again()
            if cause == "deleted":
                client.delete(jobs[15].pair.key)
            else:
                client.leases.revoke(jobs[15].pair.lease)
        with client.queue("q", ttl=LONG) as worker:
            assert worker.pull(0).value == "16"
        assert jobs[15].done() == (cause in ("expired while running", "copied"))


@pytest.mark.parametrize("server", ["petcd", "etcd"])
def test_the_roles_of_earlier_releases_suffice(server: str) -> None:
    parts = ("jobs/", "writers/", "dead/", "waiters/")
    roles = {
        "producer": ["q/jobs/", "q/writers/", "t/messages/", "t/writers/"],
        "worker": [
            *(name + part for name in ("q/", "t/groups/g/") for part in (*parts, "claims/")),
            *("t/groups/g/position", "t/messages/"),
        ],
        "creator": ["t/groups/g/position"],
        "root": [],
    }
    with contextlib.ExitStack() as stack:
        peer = stack.enter_context(contextlib.closing(start(server, "--bcrypt-cost=4")))
        endpoint = f"127.0.0.1:{peer.server.port}"
        admin = stack.enter_context(petcd.Client(endpoint, timeout=60))
        for name, prefixes in roles.items():
            admin.users.add(name, "secret"), admin.roles.add(name), admin.users.grant(name, name)
            for prefix in prefixes:
                admin.roles.grant(name, "readwrite", prefix=prefix)
        admin.users.enable()
        producer, worker, creator, root = (
            stack.enter_context(petcd.Client(endpoint, user=name, password="secret", timeout=60))
            for name in roles
        )
        with creator.topic("t").group("g"):
            producer.queue("q").push("job"), producer.topic("t").publish("job")
        for queue in (worker.queue("q", ttl=LONG), worker.topic("t", ttl=LONG).group("g")):
            with queue:
                assert queue.size() == 1 and queue.pull(0).again(error="why")
                job = queue.pull(0)
                assert job.last_error == "why" and job.done() and queue.pull(0) is None
        # The worker cannot read the topic's counter. Other clients must not infer a loss from that.
        for consumer in (worker, worker, root, worker, root):
            producer.topic("t").publish("job")
            assert drain(consumer.topic("t", ttl=LONG).group("g")) == ["job"]
            assert root.topic("t").group("g").counts() == JobCounts(0, 0, 0, 0)
