"""Seeds in which the replicas of the `apply` suite differ only in their compaction progress."""

import pytest

from sim.apply.suite import ENTRIES, run_seed
from sim.options import Options


@pytest.mark.parametrize("seed", [1798879861, 1798883967], ids=["v2 metadata", "deleted keys"])
def test_the_progress_of_compaction_is_no_violation(seed: int) -> None:
    counts = run_seed(Options(seed=seed)).counts
    assert counts["accepted entries"] + counts["rejected entries"] == ENTRIES
