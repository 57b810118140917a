"""Other clients change a queue or a topic between the requests of one call, on petcd and etcd."""

import contextlib
from collections.abc import Iterator
from itertools import count
from unittest.mock import patch

import pytest
from peers import start

import petcd
from petcd import errors
from petcd.client.blocking.recipes import claim_scan, stale_claims
from petcd.client.blocking.recipes.context import RecipeContext
from testkit.polling import wait_until

pytestmark = pytest.mark.real_etcd
LONG = 600
VERIFIED = "q/writers/verified"


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    with contextlib.closing(start(request.param, "--unsafe-no-fsync")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.fixture
def client(endpoint: str) -> Iterator[petcd.Client[str]]:
    with petcd.Client(endpoint, timeout=60) as opened:
        opened.delete(prefix="")
        yield opened


def drain(queue: petcd.Queue) -> list[str]:
    return [job.value for job in iter(lambda: queue.pull(0), None) if job.done()]


@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize("unread", [0, 2])
@pytest.mark.parametrize("retained", [0, 1])
def test_each_message_is_either_delivered_or_counted_once(
    client, unread, retained, is_compacted
) -> None:
    once = RecipeContext.once

    def interfere(*given):
        if next(requests) == paused_at:
            for _ in range(3):
                topic.publish("deleted")
            client.delete(prefix=topic.messages)
            for _ in range(retained):
                topic.publish("retained")
            if is_compacted:
                client.compact(client.put("other", "").revision)
        return once(*given)

    for paused_at in range(6):
        with client.topic(f"t{paused_at}", ttl=LONG) as topic, topic.group("g") as group:
            for _ in range(unread):
                topic.publish("unread")
            requests = count()
            with patch.object(RecipeContext, "once", interfere):
                values = drain(group) + drain(group)
            values += drain(group)
            assert len(values) + group.counts().skipped == unread + 3 + retained, paused_at
            assert values.count("retained") == retained


def test_uncounted_messages_are_reported_if_an_older_message_outlasts_them(client) -> None:
    with client.topic("t", ttl=LONG) as topic, topic.group("g") as group:
        position = topic.publish("read")
        assert drain(group) == ["read"]
        keys = [f"t/messages/{position:016x}-a-{number}" for number in range(3)]
        for key in keys:
            client.put(key, "")
        for key in keys:
            client.delete(key)
        client.delete(prefix="t/messages/")
        assert not drain(group) and group.counts().skipped == 3


def test_a_listing_finds_the_errors_of_scattered_jobs(client: petcd.Client) -> None:
    with client.queue("q", ttl=LONG) as queue, client.queue("q", ttl=LONG, attempts=1) as strict:
        for number in range(21):
            queue.push(str(number))
            assert (queue if number % 10 else strict).pull(0).again(LONG, error=str(number))
        jobs = list(queue.jobs())
    assert len(jobs) == 21 and all(job.last_error == job.value for job in jobs)
    assert [job.value for job in jobs if job.state != "delayed"] == ["0", "10", "20"]


def pause_after_one_page(monkeypatch, claims: int) -> None:
    for name in ("PAGE_CLAIMS", "PAGE_CLAIMS_MAX"):
        monkeypatch.setattr(claim_scan, name, claims)
    for name in ("PAUSE_SHARE", "FINISH_SHARE"):
        monkeypatch.setattr(claim_scan, name, -1)


@pytest.fixture
def hidden_job(client: petcd.Client, monkeypatch) -> None:
    """A stale claim hides the job 16. A busy worker compares four claims per search."""
    pause_after_one_page(monkeypatch, 4)
    monkeypatch.setattr(stale_claims, "BUSY_S", 0)
    monkeypatch.setattr(stale_claims, "ANNOUNCED_S", LONG)
    with client.queue("q", ttl=LONG) as queue:
        for number in range(24):
            queue.push(str(number), delay=0 if number == 16 else LONG)
    client.delete(client.range(prefix="q/jobs/")[15].key)


def pull_beside_new_job(queue: petcd.Queue) -> str:
    queue.push("new")
    with queue.pull(0) as job:
        return job.value


def stall(queue: petcd.Queue) -> None:
    """Start a comparison, but store no progress."""
    with patch.object(queue._stale, "_pause", return_value=False):
        assert pull_beside_new_job(queue) == "new"


@pytest.mark.usefixtures("hidden_job")
def test_one_busy_worker_compares_the_claims_at_a_time(client: petcd.Client) -> None:
    with client.queue("q", ttl=LONG) as ann, client.queue("q", ttl=LONG) as bob:
        stall(ann)
        with patch.object(claim_scan.Scan, "run", side_effect=AssertionError):
            assert pull_beside_new_job(bob) == "new"
        assert "16" in [pull_beside_new_job(ann) for _ in range(5)]


@pytest.mark.usefixtures("hidden_job")
def test_an_idle_worker_does_not_rely_on_a_stalled_comparison(client: petcd.Client) -> None:
    with client.queue("q", ttl=LONG) as stalled, client.queue("q", ttl=LONG) as idle:
        stall(stalled)
        assert client[VERIFIED] == "comparing" and drain(idle) == ["16"]


@pytest.mark.usefixtures("hidden_job")
@pytest.mark.parametrize("obstacle", [None, "deletions", "running"])
def test_brief_workers_continue_each_others_comparison(client: petcd.Client, obstacle) -> None:
    if obstacle == "running":
        client.put("q/claims/000/of-an-expired-job", "running", ttl=LONG)
    values = []
    for _ in range(6):
        with client.queue("q", ttl=LONG) as queue:
            if obstacle == "deletions":
                queue.push("deleted", priority=9)
                client.delete(prefix="q/jobs/009/")
            values.append(pull_beside_new_job(queue))
    assert "16" in values


@pytest.mark.usefixtures("hidden_job")
@pytest.mark.parametrize(
    "progress", [b"paused 7 at 006/", b"paused unknown at \xff\n", b"paused 7 at ", b"paused", b""]
)
def test_outdated_or_corrupt_progress_hides_no_job(client: petcd.Client, progress: bytes) -> None:
    client.put(VERIFIED, progress)
    values = []
    for _ in range(7):
        with client.queue("q", ttl=LONG) as queue:
            values.append(pull_beside_new_job(queue))
    assert "16" in values


@pytest.mark.usefixtures("hidden_job")
def test_a_drained_queue_keeps_no_progress(client: petcd.Client) -> None:
    with client.queue("q", ttl=LONG) as queue:
        assert pull_beside_new_job(queue) == "new" and client[VERIFIED].startswith("paused")
        assert queue.purge() and client.get(VERIFIED) is None


@pytest.mark.usefixtures("hidden_job")
def test_a_comparison_continues_after_a_timeout(client: petcd.Client) -> None:
    with client.queue("q", ttl=LONG) as queue:
        send, requests = queue._pace.read, count(1)

        def time_out(*given):
            if next(requests) % 8 == 0:
                raise errors.DeadlineExceeded("slow link", local=True)
            return send(*given)

        with patch.object(queue._pace, "read", time_out):
            assert queue.pull(30).value == "16"


@pytest.mark.usefixtures("hidden_job")
def test_a_comparison_continues_although_jobs_keep_disappearing(client: petcd.Client) -> None:
    with client.queue("q", ttl=LONG) as queue:
        values = []
        for _ in range(8):
            queue.push("deleted", priority=9)
            client.delete(prefix="q/jobs/009/")
            values.append(pull_beside_new_job(queue))
        assert "16" in values


@pytest.mark.usefixtures("hidden_job")
def test_a_comparison_continues_after_the_claim_of_a_running_job(client: petcd.Client) -> None:
    client.put("q/claims/000/of-an-expired-job", "running", ttl=LONG)
    with client.queue("q", ttl=LONG) as queue:
        assert "16" in [pull_beside_new_job(queue) for _ in range(8)]


@pytest.mark.usefixtures("hidden_job")
def test_a_brief_worker_uses_what_its_first_page_shows(client: petcd.Client, monkeypatch) -> None:
    monkeypatch.setattr(claim_scan, "PAGE_CLAIMS", 18)
    with client.queue("q", ttl=LONG) as queue:
        assert pull_beside_new_job(queue) == "16"
    assert len(client.range(prefix="q/claims/")) == 22 and client.get(VERIFIED) is None


@pytest.mark.usefixtures("hidden_job")
def test_an_abandoned_announcement_expires(client: petcd.Client, monkeypatch) -> None:
    monkeypatch.setattr(stale_claims, "ANNOUNCED_S", 1)
    with client.queue("q", ttl=LONG) as queue:
        stall(queue)
        wait_until(lambda: client.get(VERIFIED) is None, timeout_s=30)


@pytest.mark.parametrize("page_claims", [4, 512])
def test_a_comparison_takes_no_quota_from_claims(monkeypatch, page_claims: int) -> None:
    pause_after_one_page(monkeypatch, page_claims)
    with (
        contextlib.closing(start("petcd", "--prefix-keys-limits=q=60")) as peer,
        petcd.Client(f"127.0.0.1:{peer.server.port}", timeout=60) as client,
    ):
        producer = client.queue("q", ttl=LONG)
        producer.push("deleted")
        client.delete(prefix="q/jobs/")
        for _ in range(24):
            producer.push("delayed", delay=LONG)
        with pytest.raises(errors.ResourceExhausted):
            for _ in range(60):
                producer.push("job")
        assert drain(client.queue("q", ttl=LONG)) and producer.size() == 24
