"""The faults of one test must not fail the first write of the next test on a shared cluster."""

import time

import pytest

import petcd


@pytest.mark.parametrize("fault", ["partition", "pause"])
@pytest.mark.parametrize("hits_leader", [True, False])
def test_a_member_accepts_a_write_straight_after_clear(fault: str, hits_leader: bool) -> None:
    names = ["m1", "m2", "m3"]
    with petcd.Server(members=3) as cluster:
        for duration_ms in (0, *range(170, 330, 10)):  # The election timeout is 200 ms.
            cluster.clear()  # The next call then has nothing to delete, so no write delays it.
            victim = names.index(cluster.leader()) - (not hits_leader)
            with petcd.Client(cluster.endpoints[victim]) as client:
                assert "a" not in client  # Connecting later would give the member time to recover.
                getattr(cluster, fault)(names[victim])
                time.sleep(duration_ms / 1000)
                cluster.clear()
                client["a"] = "1"
                assert client["a"] == "1"
