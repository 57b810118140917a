"""A short run of `./dev bench neighbours` that checks only errors."""

import asyncio

import pytest

from bench.neighbours.combinations import draw_combination
from bench.neighbours.command import has_failed
from bench.neighbours.trial import SOURCE, Settings, run_trial
from testkit.go_programs import GoUnavailable, build_go_program
from tests.support.harness.external_tools import etcd_kind, missing_tool

pytestmark = pytest.mark.timeout(600)  # The first build of the Go clients takes minutes.
# Release 0.2.0 fails each of these. None has a flood or a long round trip, so the ordinary client
# stays far from its timeouts on a busy machine.
SEEDS = {"large-readers": 8, "cleanup": 26, "uploaders": 50}
DURATION_S = 10  # gives the lease a TTL of 7 s


@pytest.fixture(scope="module")
def settings() -> Settings:
    try:
        return Settings(build_go_program(SOURCE), DURATION_S)
    except GoUnavailable as error:
        missing_tool(str(error))


@pytest.mark.parametrize(("neighbour", "seed"), SEEDS.items())
def test_an_ordinary_client_gets_no_error_that_etcd_does_not_give(settings, neighbour, seed):
    print(f"repeat with: ./dev bench neighbours --seeds {seed} --seconds {DURATION_S}")
    combination = draw_combination(seed)
    assert neighbour in combination.neighbours, "the draw has changed; choose another seed"
    petcd = asyncio.run(run_trial("petcd", combination, settings))
    if petcd.errors:
        etcd = asyncio.run(run_trial(etcd_kind("3.7"), combination, settings))
        assert not has_failed(petcd=petcd, etcd=etcd), (petcd.errors, etcd.errors)
    assert min(petcd.rates.values()) > 0
