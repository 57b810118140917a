"""Short jobs do not wait for long jobs."""

from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from tests.support.members.operations import start


def test_a_file_is_read_and_closed_while_another_is_being_created(
    in_memory_cluster: Callable[..., Any],
) -> None:
    cluster = in_memory_cluster("a")
    cluster.run_until(cluster.leader)
    engine = cluster["a"].engine
    made: list[Any] = []
    engine.storage.maintenance.export(lambda context, outcome: made.append(outcome), None)
    cluster.run_until(lambda: made)
    engine.storage.jobs._running = True  # for minutes, when the database is large
    read: list[Any] = []
    engine.storage.maintenance.read_export(
        made[0], 8, lambda context, data: read.append(data), None
    )
    cluster.run(1.0)
    assert len(read[0]) == 8
    engine.storage.maintenance.end_export(made[0])
    cluster.run(1.0)
    assert made[0].file._file.closed


def test_a_password_is_hashed_while_the_backend_keeps_its_workers_busy(
    in_memory_cluster: Callable[..., Any],
) -> None:
    cluster = in_memory_cluster("a")
    cluster.run_until(cluster.leader)
    engine = cluster["a"].engine
    engine.context.environment.backend_worker.submit = lambda *call: Future()  # a disk that hangs

    async def hash_password() -> bytes:
        return await engine.runtime.hash_password("p")

    made = start(engine, hash_password())
    cluster.run(1.0)
    assert [outcome[:4] for outcome in made] == [b"$2b$"]
