"""Simulation runs with refused ports contain fast failovers, and keep their invariants."""

import pytest

from petcd.server.autopilot.fast_failover import FastFailover
from sim.cluster_suite import run_seed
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
