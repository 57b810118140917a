"""A short run of `./dev bench aging`. Every assertion is about counted bytes, files or series."""

import asyncio
import sys

import pytest

from bench.aging import rates
from bench.aging.command import DAYS_MIN
from bench.aging.life import FIGURES, one_member
from bench.aging.verdicts import Settings
from petcd.server.durability.auto_compaction import FLOOR_S, URGENT_FLOOR_S
from tests.support.harness.external_tools import etcd_kind

pytestmark = pytest.mark.timeout(600)
SHORT = Settings(sys.executable, days=DAYS_MIN, seed=1, is_quick=True)
# In a short run on a busy machine, these peaks depend on when threads run.
TIMING_DEPENDENT = {
    FIGURES[field].title for field in ("file", "memory", "descriptors", "backup_files")
}


def test_no_write_is_rejected_at_a_rate_whose_history_only_just_fits() -> None:
    assert (rates.FLOOR_S, rates.KEPT_S) == (FLOOR_S, URGENT_FLOOR_S)
    verdicts = asyncio.run(rates.steady_rates(SHORT))
    assert verdicts and all(each.is_met for each in verdicts), verdicts


def test_an_old_member_stops_growing_and_defragments_to_about_the_size_of_etcd() -> None:
    etcd_kind("3.7")
    verdicts = asyncio.run(one_member(SHORT))
    print(*verdicts, sep="\n")
    assert {each.name for each in verdicts if not each.is_met} <= TIMING_DEPENDENT
