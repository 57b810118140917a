"""The faults of one test must not fail the first write of the next test on a shared cluster."""

import time

import pytest

import petcd


@pytest.mark.parametrize("fault", ["partition", "pause", "kill"])
@pytest.mark.parametrize("hits_leader", [True, False])
def test_every_member_accepts_a_write_straight_after_clear(fault: str, hits_leader: bool) -> None:
    names = ["m1", "m2", "m3"]
    with petcd.Server(members=3) as cluster:
        for duration_s in (0, 0.1, 0.15, 0.2, 0.25, 0.3, 0.5):  # The election timeout is 0.2 s.
            cluster.clear()  # The next call then has nothing to delete, so no write delays it.
            victim = names.index(cluster.leader()) - (not hits_leader)
            getattr(cluster, fault)(names[victim])
            time.sleep(duration_s)
            cluster.clear()
            for offset in range(3):
                with petcd.Client(cluster.endpoints[(victim + offset) % 3]) as client:
                    client["a"] = str(offset)
                    assert client["a"] == str(offset)
