"""The cases, the verdict and the declared costs of `./dev bench growth`."""

import asyncio
import os

import pytest

from bench.growth.cases import CASES, REQUESTS
from bench.growth.client import BY_NAME, Traffic
from bench.growth.declared import DECLARED, table
from bench.growth.dimensions import SMALL, template_with
from bench.growth.matrix import Cost, column, flagged
from petcd.wire.routes import CLIENT, ROUTES, RouteTable, row_for
from testkit.results import write_between_marks
from testkit.servers import ROOT

CHEAP, COSTLY = Cost(0.001, 1000), Cost(0.02, 1000)


def test_the_cases_call_every_rpc_and_every_route_of_the_client_port() -> None:
    async def run_requests() -> Traffic:
        async with template_with(dict.fromkeys(SMALL, 2)) as template, template.member() as member:
            member.app.traffic.rpcs.clear()
            for run in REQUESTS.values():
                await run(member)
            return member.app.traffic

    traffic, routes = asyncio.run(run_requests()), RouteTable(CLIENT, ROUTES)
    paths = {path for _, path in traffic.routes}
    as_json = {name for name, rpc in BY_NAME.items() if paths.intersection(rpc.routes)}
    assert set(BY_NAME) - traffic.rpcs - as_json == {"Console/Defragment"}  # No member serves it.
    called = {row_for(method, routes.rows(path)) for method, path in traffic.routes}
    assert [route for route in ROUTES if CLIENT in route.ports and route not in called] == []


@pytest.mark.parametrize(
    ("case", "dimension", "costs", "is_flagged"),
    [
        ("Put", "keys", [CHEAP], False),
        ("Put", "keys", [COSTLY, COSTLY, COSTLY], True),
        ("Put", "keys", [COSTLY, COSTLY, CHEAP], False),
        ("Range all", "keys", [Cost(0.02, 20_000)], False),
        ("Range all", "keys", [Cost(0.4, 20_000)] * 3, True),
        ("Hash", "keys", [COSTLY], False),
        ("Hash", "watchers", [COSTLY, COSTLY, COSTLY], True),
    ],
)
def test_an_undeclared_cost_is_flagged_if_it_outgrows_its_result_three_times(
    case: str, dimension: str, costs: list[Cost], is_flagged: bool
) -> None:
    remaining = iter(costs)

    async def small(names):
        return dict.fromkeys(names, CHEAP)

    async def large(names):
        return dict.fromkeys(names, next(remaining))

    cells = asyncio.run(column(dimension, {case: CHEAP}, small=small, large=large))
    assert flagged(dimension, cells) == [case] * is_flagged


def test_the_page_of_limits_states_every_declared_cost() -> None:
    for each in DECLARED:
        assert set(each.cases) <= set(CASES) and set(each.dimensions) <= set(SMALL), each
    page = ROOT / "contributing/member-limits.md"
    if os.environ.get("PETCD_REWRITE"):
        write_between_marks(page, table(), "growth")
    assert table() in page.read_text(), "run this test with PETCD_REWRITE=1"
