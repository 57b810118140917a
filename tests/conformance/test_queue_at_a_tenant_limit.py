"""Whatever its workers do, a queue that has filled its tenant limit can be drained."""

import contextlib
import time
from collections.abc import Iterator
from math import inf
from random import Random
from unittest.mock import patch

import pytest
from peers import start

import petcd
from petcd import errors
from petcd.api.tenants import limits
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.recipes import writer
from testkit.polling import wait_until

SEEDS = range(8)
LIMITS = {"keys": (9, 1), "bytes": (900, 37)}
"""The limit for the first seed, and its increase per seed."""


@pytest.fixture(scope="module", params=[5, 128])
def client(request) -> Iterator[petcd.Client[str]]:
    flags = [
        f"--prefix-{unit}-limits=" + ",".join(f"{unit}{n}/={first + n * step}" for n in SEEDS)
        for unit, (first, step) in LIMITS.items()
    ]
    flags += [f"--max-txn-ops={request.param}", "--unsafe-no-fsync"]
    with (
        contextlib.closing(start("petcd", *flags)) as peer,
        petcd.Client(f"127.0.0.1:{peer.server.port}", timeout=60) as opened,
    ):
        yield opened


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("unit", LIMITS)
def test_errors_and_counters_leave_room_for_a_claim(client, unit: str, seed: int) -> None:
    chance, pushed, done = Random(seed), [], []

    def new_queue() -> petcd.Queue:
        return client.queue(f"{unit}{seed}", ttl=600, attempts=1 + seed % 2)

    def work(failing: float) -> bool:
        with new_queue() as worker:
            if (job := worker.pull(0)) is None:
                return False
            if chance.random() < failing:
                return job.again(error=chance.choice([None, "brief", "long" * 25]))
            done.append(job.value)
            return job.done()

    for number, failing in enumerate([1, 0.7, 0]):
        # Each round has its own lease, and therefore its own counters.
        with client.queue(f"{unit}{seed}", ttl=600, max_age=600 + number) as producer:
            with pytest.raises(errors.ResourceExhausted):
                while len(pushed) < 100:
                    producer.push(str(len(pushed)))
                    pushed.append(str(len(pushed)))
            with new_queue() as operator:
                operator.revive()
            while work(failing):
                pass
    assert pushed and sorted(done) == sorted(pushed)


@pytest.mark.parametrize("limit", [14, 59])
def test_a_group_copies_as_many_messages_as_fit(limit: int) -> None:
    with (
        contextlib.closing(start("petcd", f"--prefix-keys-limits=t/groups/={limit}")) as peer,
        petcd.Client(f"127.0.0.1:{peer.server.port}", timeout=60) as client,
    ):
        topic, values = client.topic("t", ttl=600), [str(number) for number in range(110)]
        for value in values:
            topic.publish(value)
        with topic.group("g", after=0) as group:
            assert [job.value for job in iter(lambda: group.pull(0), None) if job.done()] == values


@pytest.fixture(params=["keys", "bytes"])
def full(request, monkeypatch) -> Iterator[petcd.Client[str]]:
    """The queue "q" has filled its limit, and a producer has used up the immediate rejections."""
    most = {"keys": 20, "bytes": 1800}[request.param]
    monkeypatch.setattr(limits, "PROMPT_REJECTIONS_PER_S", 0)
    with petcd.Server(**{f"prefix_{request.param}_limits": f"q/={most}"}) as server:
        with server.client(timeout=60) as producer, pytest.raises(errors.ResourceExhausted):
            queue = producer.queue("q", ttl=600)
            with contextlib.closing(queue):
                for _ in range(50):
                    queue.push("job")
        with server.client(timeout=20) as worker:
            yield worker


def fail_a_job(client: petcd.Client, **options) -> bool:
    with client.queue("q", ttl=600, **options) as queue:
        if (job := queue.pull(0)) is None:
            return False
        return job.again(job.retry_delay, error="failed " * 50)


@pytest.mark.parametrize(("attempts", "retry_delay"), [(1, 0), (3, 0), (3, 600)])
def test_no_rejection_of_a_failing_worker_is_delayed(full, monkeypatch, attempts, retry_delay):
    monkeypatch.setattr(limits, "REJECTION_DELAY_S", 3600)
    monkeypatch.setattr(writer, "SLOW_REJECTION_S", inf)
    queue, options = full.queue("q", ttl=600), {"attempts": attempts, "retry_delay": retry_delay}
    assert fail_a_job(full, **options) and fail_a_job(full, **options)
    while not retry_delay and fail_a_job(full, **options):
        pass
    assert retry_delay or queue.revive() == queue.size() > 5
    queue.purge()
    queue.push("fits")
    assert fail_a_job(full) and next(queue.jobs()).last_error


def test_a_delayed_rejection_is_not_requested_again_for_a_while(full, monkeypatch) -> None:
    """Members before 0.6.0 delay every frequent rejection."""
    monkeypatch.setattr(limits, "CREDIT_MAX", 0)
    monkeypatch.setattr(limits, "REJECTION_DELAY_S", 2)  # A slow claim must not mask the delay.
    reject = limits.TenantLimits.reject
    with patch.object(limits.TenantLimits, "reject", autospec=True, side_effect=reject) as spy:
        monkeypatch.setattr(writer, "REPEATED_REJECTION_S", 3600)
        assert all(fail_a_job(full, attempts=99, retry_delay=0) for _ in range(10))
        assert spy.call_count == 1
    queue = full.queue("q", ttl=600, attempts=1)
    assert queue.purge()
    queue.push("fits")
    with patch.object(writer.LOGGER, "error", side_effect=AssertionError("uncounted")):
        assert queue.pull(0).again() and not queue.pull(0) and queue.revive() == 1
    full.queue("other").push("job")
    assert full.queue("other").pull(0).again(error="kept")
    assert full.queue("other").pull(0).last_error == "kept"


@contextlib.contextmanager
def slow_link(client: petcd.Client) -> Iterator[None]:
    """Stop the client's clock, except that each request takes one second."""
    unary, io, clock = Channel.unary, client._calls.channel.io, [time.monotonic()]

    def slowly(*given):
        clock[0] += 1
        return unary(*given)

    with patch.object(Channel, "unary", slowly), patch.object(io, "now", lambda: clock[0]):
        yield


def test_a_slow_link_is_no_reason_to_omit_an_error(full, monkeypatch) -> None:
    monkeypatch.setattr(writer, "REPEATED_REJECTION_S", 3600)
    with slow_link(full):
        assert fail_a_job(full, retry_delay=0)
    queue = full.queue("q", ttl=600)
    assert not next(queue.jobs()).last_error and queue.purge()
    queue.push("fits")
    assert fail_a_job(full) and next(queue.jobs()).last_error


def test_a_slow_link_is_no_reason_to_omit_a_counter(full, monkeypatch) -> None:
    monkeypatch.setattr(writer, "REPEATED_REJECTION_S", 3600)
    full.transaction(then=[petcd.Put("q/dead/005/0", "job", lease=full.lease(600))])
    with slow_link(full), full.queue("q", ttl=600) as operator:
        assert operator.revive() == 1
    assert not operator._context.shared.slow_rejections


def test_a_concurrent_write_does_not_mask_the_delay_of_a_comparison(full, monkeypatch) -> None:
    monkeypatch.setattr(writer, "REPEATED_REJECTION_S", 3600)
    with full.queue("q", ttl=600) as queue, slow_link(full):
        job, send = queue.pull(0), queue._stale._send

        def send_during_another_write(*given):
            try:
                return send(*given)
            finally:
                job.again()

        with patch.object(queue._stale, "_send", side_effect=send_during_another_write) as spy:
            for _ in range(2):
                assert queue._stale._store(b"progress", None, [], inf) is None
    assert spy.call_count == 1


def test_errors_are_stored_again_after_a_delayed_rejection(full, monkeypatch) -> None:
    monkeypatch.setattr(limits, "CREDIT_MAX", 0)
    monkeypatch.setattr(writer, "REPEATED_REJECTION_S", 0.5)
    queue, options = full.queue("q", ttl=600), {"attempts": 10**6, "retry_delay": 0}
    assert fail_a_job(full, **options) and queue.purge()
    queue.push("fits")
    wait_until(lambda: fail_a_job(full, **options) and next(queue.jobs()).last_error)
