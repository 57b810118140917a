"""Simulation runs under the conditions of the test kit."""

import pytest

from petcd.core.mvcc.revision import KEY_BUCKET
from petcd.storage.memory import MemoryBackend
from sim.campaign_report import command_of
from sim.check.history import Put
from sim.cluster_suite import run_seed
from sim.options import Options
from sim.rare_values import REMOVED_IDS
from sim.simulation import Simulation
from testkit.conditions import ClientLink, draw_conditions

pytestmark = pytest.mark.slow

SHORT = Options(members=3, duration_s=15.0, features="conditions")


@pytest.mark.parametrize("link", ClientLink)
def test_the_invariants_hold_under_conditions_and_faults(link: ClientLink) -> None:
    seed = next(seed for seed in range(1, 100) if draw_conditions(seed).client_link is link)
    options = SHORT._replace(seed=seed)
    assert run_seed(options).failure == "", command_of(options)


def test_puts_wait_for_the_sync_and_the_current_round_trip() -> None:
    conditions = draw_conditions(21)
    assert (conditions.round_trip_s, conditions.later_round_trip_s) == (0.04, 0.4)
    assert conditions.sync_s == 0.02
    sim = Simulation(SHORT._replace(seed=21, faults=False))
    sim.run()

    def fastest_s(from_s: float, to_s: float) -> float:
        puts = [op for op in sim.history.operations if isinstance(op.request, Put)]
        return min(p.return_s - p.call_s for p in puts if p.revision and from_s < p.call_s < to_s)

    change_s, end_s = SHORT.duration_s * conditions.change_share, SHORT.duration_s
    assert 0.06 <= fastest_s(0, change_s) < 0.4
    assert fastest_s(change_s, end_s - 1) >= 0.42
    assert fastest_s(end_s, end_s + 10) < 0.02


def test_an_old_cluster_starts_with_a_past_and_finishes_its_compaction() -> None:
    sim = Simulation(SHORT._replace(seed=1, duration_s=5.0, features="old-cluster"))
    started = MemoryBackend(sim.slots[0].disk.store)
    assert len(list(started.scan(KEY_BUCKET, b"", None))) > 500
    sim.run()
    for member in sim.members():
        assert member.store.finished_compact_revision >= sim.origin.revision > 10**8
        assert member.membership.is_removed(REMOVED_IDS[0])
