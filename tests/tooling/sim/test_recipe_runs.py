"""Recipes keep their guarantees while leaders are killed and clients paused.

PETCD_RECIPE_RUNS=100 ./dev test tests/tooling/sim/test_recipe_runs.py
"""

import os

import pytest

from sim.recipes.phases import run_scenarios

pytestmark = pytest.mark.slow

RUNS = int(os.environ.get("PETCD_RECIPE_RUNS", "2"))


@pytest.mark.parametrize("seed", range(1, 1 + RUNS))
def test_recipes_keep_their_guarantees_under_simulated_faults(seed: int) -> None:
    seen = run_scenarios(seed, duration_s=15.0)
    assert seen.pop("services died", 3) == 3
    assert min(seen.values()) > 5, seen
