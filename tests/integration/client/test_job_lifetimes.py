"""A queue keeps what it accepted: through time, wrong clocks, expired claims and size limits."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

import petcd
from petcd import JobCounts, errors
from testkit.polling import wait_until

DAY = 86_400
WEEK_TTL = 665_281
"""The TTL of the lease that release 0.7.0 gave to jobs by default."""


@pytest.fixture
def server() -> Iterator[petcd.Server]:
    with petcd.Server() as started:
        yield started


@pytest.fixture
def client(server: petcd.Server) -> Iterator[petcd.Client[str]]:
    with server.client(timeout=60) as opened:
        yield opened


def states(queue: petcd.Queue) -> dict[str, tuple[str, int, str | None]]:
    return {job.value: (job.state, job.attempts, job.last_error) for job in queue.jobs()}


def test_only_an_explicit_max_age_deletes_jobs(server, client) -> None:
    with client.queue("q") as queue, client.queue("q", max_age=7 * DAY) as brief:
        queue.push("dead"), queue.pull(0).dead_letter("why")
        queue.push("delayed"), queue.pull(0).again(400 * DAY)
        queue.push("waiting"), brief.push("expires", priority=9)
    with client.queue("q") as worker:
        assert worker.pull(0).again(count_attempt=False)
    server.clock.advance(365 * DAY)
    assert states(client.queue("q")) == {
        "waiting": ("waiting", 0, None),
        "delayed": ("delayed", 1, None),
        "dead": ("dead", 1, "why"),
    }
    assert client.queue("q").counts().expired == 1 and not client.leases.list()


@pytest.mark.parametrize("jobs", [0, 60])
@pytest.mark.parametrize("user", ["producer", "worker"])
def test_jobs_lose_the_default_lease_of_an_earlier_release(server, client, user, jobs) -> None:
    week, explicit = (client.lease(ttl, renew=False) for ttl in (WEEK_TTL, DAY))
    stored = {f"q/jobs/005/{number:016x}": str(number) for number in range(jobs)}
    stored |= {f"q/dead/005/{number}": f"dead {number}" for number in range(30)}
    stored |= {"q/dead/005/a": "dead", "q/writers/last-errors/005/a": "why"}
    if jobs:
        stored[f"q/jobs/later/{10**13 - 1}/005/b~2.7"] = "delayed"
        stored[f"q/writers/tally/{week.id:x}/timer"] = ""
        client.put(f"q/writers/tally/{week.id:x}/+{jobs + 1}", "")
    for key, value in stored.items():
        client.put(key, value, lease=week)
    expected = states(client.queue("q"))
    client.put("q/jobs/009/c", "expires", lease=explicit)
    with client.queue("q") as queue:
        if user == "producer":
            assert queue.cancel(queue.push("new"))
        else:
            assert queue.pull(0).again(count_attempt=False)
    server.clock.advance(8 * DAY)
    assert states(client.queue("q")) == expected and not client.queue("q").counts().expired


def test_a_job_that_an_earlier_worker_dead_letters_later_is_kept_too(server, client) -> None:
    week = client.lease(WEEK_TTL, renew=False)
    client.put("q/dead/005/a", "detached before")
    client.put("q/dead/005/b", "died since", lease=week)
    for name, lease in (("timer", week), ("+1", None), ("-1", None)):
        client.put(f"q/writers/tally/{week.id:x}/{name}", "", lease=lease)
    with client.queue("q") as queue:
        assert queue.pull(0) is None
    server.clock.advance(8 * DAY)
    assert list(states(queue)) == ["detached before", "died since"]


@pytest.mark.parametrize("has_job", [False, True])
def test_a_group_keeps_the_messages_of_an_earlier_release(server, client, has_job: bool) -> None:
    week = client.lease(WEEK_TTL, renew=False)
    if has_job:  # The first pull needs no message.
        client.put(f"t/groups/g/jobs/005/{1:016x}", "copied", lease=week)
        client.put(f"t/groups/g/writers/tally/{week.id:x}/timer", "", lease=week)
        client.put(f"t/groups/g/writers/tally/{week.id:x}/+1", "")
    for number in range(70):
        message = petcd.Put(f"t/messages/{1:016x}-a-{number:08x}", str(number), lease=week)
        client.transaction(then=[message, petcd.Put("t/writers/published", "")])
    with client.topic("t") as topic, topic.group("g", after=0) as group:
        assert group.pull(0).again()
    assert {pair.version for pair in client.range(prefix="t/messages/")} == {1}
    server.clock.advance(8 * DAY)
    assert [job.value for job in group.jobs()] == ["copied"] * has_job + list(map(str, range(70)))


def test_an_explicit_week_of_a_topic_is_not_taken_for_the_earlier_default(server, client) -> None:
    with client.topic("t", max_age=7 * DAY) as topic, topic.group("brief") as brief:
        topic.publish("a"), topic.publish("b")
        assert brief.pull(0).again()
    for name in ("brief", "default"):
        with client.topic("t").group(name, after=0) as group:
            assert group.pull(0).again()
    server.clock.advance(8 * DAY)
    assert [list(states(client.topic("t").group(x))) for x in ("brief", "default")] == [[], ["a"]]


@pytest.mark.parametrize("error_s", [-3600, 3600])
def test_a_wrong_client_clock_changes_no_delay_and_no_age(server, client, error_s: int) -> None:
    client._calls.channel.io.wall_time = lambda: time.time() + error_s
    with client.queue("q") as queue:
        queue.push("retried", priority=9), queue.pull(0).again(1800)
        queue.push("delayed", delay=1800)
        server.clock.advance(1700)
        assert queue.pull(0) is None and queue.counts() == JobCounts(0, 2, 0, 0)
        assert queue.oldest_age() is None
        server.clock.advance(101)
        queue.push("urgent", priority=0)
        assert queue.counts() == JobCounts(3, 0, 0, 0) and 1801 <= queue.oldest_age() < 1900
        jobs = [queue.pull(0) for _ in range(3)]
        assert [job.value for job in jobs] == ["urgent", "delayed", "retried"]
        assert 1801 <= queue.oldest_age() < 1900


def test_a_due_job_wakes_one_of_many_workers_and_is_copied_once(server, client, monkeypatch):
    monkeypatch.setattr("petcd.client.blocking.recipes.queue.WAIT_MAX_S", 600)
    workers = [client.queue("q", ttl=DAY) for _ in range(8)]
    client.queue("q", ttl=DAY).push("job", delay=3600)
    with ThreadPoolExecutor(len(workers)) as pool:
        pulls = [pool.submit(worker.pull, 100) for worker in workers]
        try:
            wait_until(lambda: all(worker._idle.revision for worker in workers))
            before = client.put("other", "").revision
            server.clock.advance(3601)
            wait_until(lambda: any(pull.done() for pull in pulls), 20)
            assert client.put("other", "").revision == before + 3  # the move and the claim
        finally:
            for worker in workers:
                worker.stop()
    assert [job.value for pull in pulls if (job := pull.result())] == ["job"]


@pytest.mark.parametrize("other", ["absent", "out of attempts", "running", "failed"])
def test_late_work_counts_unless_another_worker_started_the_job(server, client, other) -> None:
    with client.queue("q") as queue:
        queue.push("job", id="a")
        job = queue.pull(0)
        server.clock.advance(61)
        with client.queue("q", attempts=1 if other == "out of attempts" else 2) as rival:
            copy = None if other == "absent" else rival.pull(0)
            assert other != "failed" or copy.again(error="why")
            assert job.lost and job.done() == (copy is None) == (queue.get("a") is None)
            assert other != "running" or copy.done()


def test_a_late_failure_keeps_its_error_and_its_delay(server, client) -> None:
    with client.queue("q") as queue:
        queue.push("job")
        job = queue.pull(0)
        server.clock.advance(61)
        assert job.again(DAY, error="why") and states(queue) == {"job": ("delayed", 1, "why")}


def test_a_dead_job_always_has_a_reason(server, client) -> None:
    with client.queue("q", attempts=2) as queue:
        queue.push("rejected"), queue.pull(0).dead_letter()
        queue.push("crashes"), queue.pull(0).again(error="timeout"), queue.pull(0)
        server.clock.advance(61)
        assert queue.pull(0) is None
        client.put("q/dead/005/old", "of an earlier release")
        rejected, crashed, old = queue.jobs()
    assert "dead_letter()" in rejected.last_error and "older than 0.8.0" in old.last_error
    assert crashed.attempts == 2 and "attempt 2 ended without a result" in crashed.last_error
    assert crashed.last_error.endswith("timeout")


@pytest.mark.parametrize("max_age", [None, 9 * DAY])
@pytest.mark.parametrize(
    ("name", "job_id"), [("q", None), ("q" * 900, "/" * 128)], ids=["short", "long"]
)
def test_the_largest_job_can_wait_die_and_finish(name, job_id, max_age) -> None:
    error = "\U0001f600" * 1000
    with petcd.Server(max_request_bytes=50_000) as server, server.client(timeout=60) as client:
        queue = client.queue(name, attempts=2, max_age=max_age)
        fits, too_large = 0, 50_000
        while too_large - fits > 1:
            try:
                queue.cancel(queue.push("x" * (size := (fits + too_large) // 2), id=job_id))
                fits = size
            except errors.InvalidArgument:
                too_large = size
        job_id = queue.push("x" * (fits - 8), id=job_id)  # A longer name takes a few bytes.
        assert queue.pull(0).again(count_attempt=False) and queue.pull(0).again(30, error=error)
        assert queue.get(job_id).state == "delayed" and queue.get(job_id).last_error == error
        server.clock.advance(31)
        assert queue.pull(0).again(error=error) and queue.counts() == JobCounts(0, 0, 0, 1)
        assert queue.revive() and queue.pull(0).again() and queue.pull(0).again()
        assert queue.pull(0) is None and "without a result" in queue.get(job_id).last_error
        assert queue.revive() and queue.pull(0).done() and queue.counts() == JobCounts(0, 0, 0, 0)
