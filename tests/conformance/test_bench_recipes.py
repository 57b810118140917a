"""The counts of `./dev bench recipes` at a small size.

`test_recipe_costs.py` covers the recipes whose counts depend on who wins a race.
"""

import asyncio
import contextlib
from collections.abc import Iterator

import pytest

from bench.recipes import command
from bench.recipes.meter import FACTOR, Case, Trial, has_grown, measure
from testkit.servers import Server


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    with contextlib.closing(Server("petcd", "--unsafe-no-fsync")) as started:
        asyncio.run(started.start())
        yield started


@pytest.mark.parametrize("name", [name for name, x in command.CASES.items() if not x.is_race])
def test_an_operation_costs_the_same_at_ten_times_the_size(server: Server, name: str) -> None:
    case = command.CASES[name]
    costs = [asyncio.run(measure(server, case, size)) for size in (case.small, FACTOR * case.small)]
    assert not has_grown(*costs)


def test_a_growing_cost_fails_the_command(monkeypatch) -> None:
    async def grow(trial: Trial, size: int) -> None:
        async with trial.measuring(1):
            await trial.client.put("key", "x" * size)

    monkeypatch.setitem(command.CASES, "growing", Case(grow, "bytes", 100, 100))
    lines: list[str] = []
    assert asyncio.run(command.run(command.options(["growing"]), lines.append)) == 1
    assert lines[-1] == "the cost grew by more than half: growing"
