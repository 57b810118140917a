"""Simulation runs with refused ports contain fast failovers, and keep their invariants."""

import pytest

from petcd.server.autopilot.fast_failover import FastFailover
from sim.bug_search import failure_with_bug
from sim.bugs import EXHIBITS
from sim.campaign import Run
from sim.cluster_suite import BUGS, run_seed
from sim.options import Options

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("features", "kinds", "is_fast"),
    [
        ("refused-ports", "kill", True),
        ("refused-ports", "power-cut", False),
        ("none", "firewall", True),
        ("none", "kill", False),
    ],
)
def test_only_a_refused_port_starts_a_fast_failover(
    features: str, kinds: str, is_fast: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    started: list[bool] = []
    refused = FastFailover.refused

    def recording(self: FastFailover, member_id: int) -> None:
        refused(self, member_id)
        started.append(self.is_under_way)

    monkeypatch.setattr(FastFailover, "refused", recording)
    options = Options(
        members=3, duration_s=20.0, operations_per_s=12.0, features=features, kinds=kinds
    )
    assert run_seed(options._replace(seed=2, interval_s=2.0)).failure == ""
    assert any(started) == is_fast


@pytest.mark.parametrize("verb", ["reads", "renews"])
def test_the_seeded_bugs_of_a_deposed_leader_need_a_fast_failover(
    verb: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The seeded-bug suite shows that the same runs fail with fast failover."""
    monkeypatch.setattr(FastFailover, "refused", lambda self, member_id: None)
    exhibit = EXHIBITS[f"deposed leader {verb} after a fast election"]
    search = BUGS[exhibit.name]
    assert failure_with_bug(Run("cluster", search.options), search) == ""
