"""etcd's Go client, with its own retries and short deadlines, never has a write applied twice."""

import asyncio
from pathlib import Path

import pytest

from faults.cycles import run_with_faults
from faults.go_client import GoClient, build, counts
from faults.kinds import BY_NAME
from testkit.go_programs import GoUnavailable
from tests.support.harness.external_tools import missing_tool

pytestmark = pytest.mark.timeout(600)  # The first build of the Go client takes minutes.
TIMEOUTS_MIN = 50
"""Only writes that time out can be duplicated. A server that ends calls early duplicates a few
percent of them, and fewer on an overloaded machine, where the early status arrives late."""


@pytest.fixture(scope="module")
def binary() -> Path:
    try:
        return build()
    except GoUnavailable as error:
        missing_tool(str(error))


@pytest.mark.parametrize("through_proxy", [False, True], ids=["direct", "through grpc-proxy"])
def test_no_write_is_applied_twice_when_commits_outlast_the_deadline(binary, through_proxy) -> None:
    slow_network = BY_NAME["slow"]._replace(seconds=(4.0, 4.0))
    go = GoClient(binary, through_proxy)
    outcome = asyncio.run(run_with_faults(["petcd"] * 3, [slow_network], 2379, print, go))
    assert not outcome.verdict.violations, outcome.verdict.violations[:5]
    sent, acknowledged = counts(outcome.history)
    assert acknowledged > 0
    assert sent - acknowledged >= TIMEOUTS_MIN
