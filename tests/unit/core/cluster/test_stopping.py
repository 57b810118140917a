"""The members of deleted pods stop in turn, and never lose the quorum."""

import itertools
import math

import pytest

from petcd.core.cluster.stopping import Pod, stop_obstacle


@pytest.mark.parametrize("size", [3, 4, 5])
def test_members_that_decide_at_the_same_time_use_exactly_the_spare_voters(size):
    states = list(itertools.product((True, False), (1.0, 2.0, math.inf)))
    for chosen in itertools.product(states, repeat=size):
        pods = [Pod(ordinal, *state) for ordinal, state in enumerate(chosen)]
        ready = [pod for pod in pods if pod.is_ready]
        deleted = [pod for pod in ready if pod.deleted_at_s < math.inf]
        stop = [p for p in deleted if not stop_obstacle(p, pods, replicas=3, voters=size, least=3)]
        spare = max(0, len(ready) - size // 2 - 1)
        assert len(stop) == min(spare, len(deleted)), pods


@pytest.mark.parametrize(
    ("deleted_at_s", "replicas", "voters", "stops"),
    [
        (1.0, 3, 3, False),
        (math.inf, 3, 3, True),  # a failed liveness probe
        (1.0, 0, 3, True),
        (1.0, 1, 1, True),
        (1.0, 3, 1, False),  # other members are about to join
        (1.0, 1, 3, False),
    ],
)
def test_the_last_member_waits_only_if_waiting_can_help(deleted_at_s, replicas, voters, stops):
    own = Pod(0, True, deleted_at_s)
    assert (not stop_obstacle(own, [], replicas=replicas, voters=voters, least=3)) == stops


def test_a_member_stays_if_the_cluster_would_become_too_small():
    pods = [Pod(0, True), Pod(1, True), Pod(2, True, 1.0)]
    assert "cannot shrink" in stop_obstacle(pods[2], pods, replicas=2, voters=3, least=3)
