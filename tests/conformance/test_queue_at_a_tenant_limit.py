"""Whatever its workers do, a queue that has filled its tenant limit can be drained."""

import contextlib
from collections.abc import Iterator
from random import Random

import pytest
from peers import start

import petcd
from petcd import errors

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
