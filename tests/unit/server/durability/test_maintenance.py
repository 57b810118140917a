"""Long work that fails: what ends the member, and what the next start makes of it."""

from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from petcd.api.v3.maintenance import MaintenanceService
from petcd.core.cluster.membership import CLUSTER
from petcd.core.member.apply import COMPACTION
from petcd.core.member.directory_ids import DIRECTORIES_KEY
from petcd.core.member.v2.notes import BUCKET, Note
from petcd.storage.errors import BackendCorrupt, CopyFailed, StorageFailed
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import CompactionRequest
from tests.support.members.operations import start


@pytest.fixture
def alone(in_memory_cluster: Callable[..., Any]) -> Any:
    """A cluster of one, with ten versions of a key."""
    cluster = in_memory_cluster("a")
    cluster.run_until(cluster.leader)
    for _ in range(10):
        put(cluster)
    return cluster


def put(cluster: Any) -> None:
    done = cluster.put("a", b"key", b"value")
    cluster.run_until(lambda: done)
    assert not isinstance(done[0], Exception)


def compact(cluster: Any, revision: int) -> None:
    runtime = cluster["a"].engine.runtime
    request_id = runtime.next_request_id()
    body = CompactionRequest(revision=revision).encode()
    data = internal_request(request_id, COMPACTION, body)
    runtime.propose(request_id, data, lambda context, outcome: None, None)


def rows(cluster: Any) -> int:
    return len(list(cluster["a"].engine.opened.backend.scan(b"key", b"", None)))


@pytest.mark.parametrize("part", ["store", "v2"])
def test_a_failed_compaction_step_stops_the_member_and_resumes_after_a_restart(
    alone: Any, part: str
) -> None:
    node = alone["a"]
    operations = node.engine.storage.maintenance

    class Broken:
        compacting = True
        finished_compact_revision = compact_revision = 0
        notes = node.member.applier.v2.notes

        def fail(self) -> bool:
            raise BackendCorrupt("db", "a page that cannot be read")

        compact_step = trim_step = fail

    put(alone)
    compact(alone, 9)
    if part == "store":
        operations._store = Broken()
    else:
        operations._v2 = Broken()
    with pytest.raises(BackendCorrupt):
        alone.run(1.0)
    assert len(node.deaths) == 1
    node.deaths.clear()
    alone.run(5.0)  # no slice more is tried
    alone.stop("a")
    alone.start("a")
    alone.run_until(lambda: node.member.store.finished_compact_revision == 9)
    assert rows(alone) == node.member.store.revision - 9 + 1


def defragment(cluster: Any) -> list[object]:
    engine = cluster["a"].engine
    return start(engine, engine.storage.maintenance.defragment())


class Backend:
    """A backend of which one step of a defragmentation fails."""

    def __init__(self, plain: Any, call: str, error: Exception) -> None:
        self._plain = plain
        setattr(self, call, self._fail)
        self._error = error

    def _fail(self, *arguments: object) -> None:
        raise self._error

    def __getattr__(self, name: str) -> Any:
        return getattr(self._plain, name)


def test_a_defragmentation_that_cannot_swap_the_files_ends_the_member(alone: Any) -> None:
    operations = alone["a"].engine.storage.maintenance
    failure = StorageFailed("db", "Input/output error")
    operations._backend = Backend(operations._backend, "move_defragmented", failure)
    router = Router()  # The handler must not turn the fatal error into a failed call.
    MaintenanceService(alone["a"].engine.runtime).register(router)
    router.find(rpcs.MAINTENANCE["Defragment"].path).handler(Mock(), b"")
    with pytest.raises(StorageFailed):
        alone.run(1.0)
    assert [death.__cause__ for death in alone["a"].deaths] == [failure]


def test_a_defragmentation_that_has_no_space_for_its_copy_changes_nothing(alone: Any) -> None:
    operations = alone["a"].engine.storage.maintenance
    plain = operations._backend
    failure = CopyFailed("db", "No space left on device")
    operations._backend = Backend(plain, "write_defragment", failure)
    outcomes = defragment(alone)
    alone.run_until(lambda: outcomes)
    assert outcomes == [failure]
    assert not operations.is_defragmenting
    put(alone)
    operations._backend = plain
    outcomes = defragment(alone)
    alone.run_until(lambda: outcomes)
    assert outcomes == [None]


def test_compactions_and_defragmentations_leave_a_line_in_the_log(
    alone: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines: list[str] = []
    node = alone["a"]

    class Lines:
        def info(self, message: str, **fields: object) -> None:
            lines.append(message)

    monkeypatch.setattr(node.engine.storage.maintenance, "_log", Lines())
    compact(alone, 9)
    alone.run_until(lambda: node.member.store.finished_compact_revision == 9)
    outcomes = defragment(alone)
    alone.run_until(lambda: outcomes)
    assert lines == [
        "finished scheduled compaction",
        "starting defragment",
        "finished defragmenting directory",
    ]


def test_the_hash_omits_the_directory_ids_which_differ_after_a_rolling_upgrade(alone: Any) -> None:
    engine = alone["a"].engine

    def hash_with(key: bytes, value: bytes) -> int:
        engine.opened.backend.put(CLUSTER, key, value)
        engine.opened.backend.commit()
        done = start(engine, engine.storage.maintenance.hash_all())
        alone.run_until(lambda: done)
        return done[0][0]

    first = hash_with(DIRECTORIES_KEY, bytes(8))
    assert hash_with(DIRECTORIES_KEY, bytes(24)) == first
    assert hash_with(b"other", b"value") != first


def test_v2_notes_that_outlast_their_compaction_are_deleted_after_a_restart(alone: Any) -> None:
    node = alone["a"]
    compact(alone, 9)
    alone.run_until(lambda: node.member.store.finished_compact_revision == 9)
    alone.run(1.0)
    size = node.engine.opened.backend.size_in_use()
    note = Note("update", b"/key", False, 2, 0, False)
    node.engine.opened.backend.put(BUCKET, (3).to_bytes(8, "big"), note.encode())
    alone.run(1.0)
    alone.stop("a")
    alone.start("a")
    alone.run(5.0)
    assert node.engine.opened.backend.size_in_use() == size
