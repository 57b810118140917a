"""If a read view cannot be opened, the caller gets the error and a later attempt works."""

from collections.abc import Callable
from typing import Any

import lmdb
import pytest

from tests.support.members.lagging import lose_one
from tests.support.members.operations import start


class Full:
    """A backend whose table of readers is full."""

    def __init__(self, plain: Any) -> None:
        self._plain = plain

    def snapshot_view(self) -> Any:
        raise lmdb.ReadersFullError("Environment maxreaders limit reached")

    def __getattr__(self, name: str) -> Any:
        return getattr(self._plain, name)


@pytest.mark.parametrize("call", ["export", "hash_all"])
def test_a_copy_that_cannot_open_a_view_fails_with_the_error(
    in_memory_cluster: Callable[..., Any], call: str
) -> None:
    cluster = in_memory_cluster("a")
    cluster.run_until(cluster.leader)
    operations = cluster["a"].engine.storage.maintenance
    operations._backend = Full(operations._backend)
    outcomes: list[object] = []
    if call == "export":
        operations.export(list.append, outcomes)
    else:
        start(cluster["a"].engine, operations.hash_all(), outcomes)
    cluster.run(1.0)
    assert [type(outcome) for outcome in outcomes] == [lmdb.ReadersFullError]
    assert operations._downloads_making == 0


def test_a_peer_gets_its_snapshot_once_a_view_can_be_had(
    in_memory_cluster: Callable[..., Any],
) -> None:
    cluster = in_memory_cluster("a", "b", "c", snapshot_count=20, snapshot_catchup_entries=5)
    cluster.run_until(cluster.leader)
    cluster.run(1.0)
    name = lose_one(cluster)
    leader = cluster[cluster.leader()]
    sender = leader.engine.snapshots.sender
    plain, sender._backend = sender._backend, Full(sender._backend)
    cluster.net.heal()
    cluster.run(3.0)
    sender._backend = plain
    member = cluster[name].member
    cluster.run_until(lambda: member.applied_index == leader.member.applied_index, 10.0)
