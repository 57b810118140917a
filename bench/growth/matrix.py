"""Measures cases at two sizes of a dimension, and decides which of them grow."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import NamedTuple

from bench.growth.cases import CASES, Case
from bench.growth.cpu import cpu_when_idle_s
from bench.growth.declared import is_declared
from bench.growth.dimensions import Member, Template
from bench.h2load import LoadFailed
from testkit.connection import GrpcError

# A dimension grows a hundredfold. Noise and logarithmic costs stay below this factor.
GROWTH_MAX = 3
RESULT_BYTES_MIN = 200  # Smaller responses differ mostly in the length of their numbers.
SAMPLES, RUNS_PER_SAMPLE = 3, 3
SLOW_S = 0.01  # A request that takes this much CPU time is measured by a single run.
CONFIRMATIONS = 2
SETTLE_S = 1.0  # until the writes that filled a member are committed and backed up
TIMEOUT_S = 120.0


class Cost(NamedTuple):
    """The member's CPU time and the size of the responses, for one run of a case."""

    cpu_s: float
    result_bytes: float


class Cell(NamedTuple):
    """One case at both sizes of one dimension."""

    small: Cost
    large: Cost

    @property
    def growth(self) -> float:
        """The factor by which the CPU time grew, divided by that of the result."""
        result = self.large.result_bytes / max(self.small.result_bytes, RESULT_BYTES_MIN)
        return self.large.cpu_s / self.small.cpu_s / max(result, 1)

    @property
    def grows(self) -> bool:
        return self.growth > GROWTH_MAX


Measure = Callable[[Sequence[str]], Awaitable[dict[str, Cost]]]


async def _sample(member: Member, case: Case, runs: int) -> Cost:
    traffic = member.app.traffic
    before_s, before_bytes = await cpu_when_idle_s(member.server), traffic.response_bytes
    for _ in range(runs):
        await case.run(member)
    cpu_s = await cpu_when_idle_s(member.server) - before_s
    return Cost(cpu_s / runs, (traffic.response_bytes - before_bytes) / runs)


async def _cost(member: Member, case: Case) -> Cost:
    """Return the cheapest sample, because timers and other processes only add CPU time."""
    first = await _sample(member, case, 1)
    if case.is_background:
        return first
    if first.cpu_s > SLOW_S and (second := await _sample(member, case, 1)).cpu_s > SLOW_S:
        return min(first, second)
    return min([await _sample(member, case, RUNS_PER_SAMPLE) for _ in range(SAMPLES)])


async def measure(template: Template, names: Sequence[str]) -> dict[str, Cost]:
    """Return the cost of the named cases on new members. Raises LoadFailed."""
    costs = {}
    for flags in dict.fromkeys(CASES[name].flags for name in names):
        async with template.member(*flags) as member:
            await asyncio.sleep(SETTLE_S)
            for name in (name for name in names if CASES[name].flags == flags):
                try:
                    async with asyncio.timeout(TIMEOUT_S):
                        costs[name] = await _cost(member, CASES[name])
                except (GrpcError, TimeoutError) as error:
                    raise LoadFailed(f"{name}: {str(error) or 'timed out'}") from error
    return costs


def flagged(dimension: str, cells: Mapping[str, Cell]) -> list[str]:
    """Return the cases that grow without a declared reason."""
    return [name for name, cell in cells.items() if cell.grows and not is_declared(name, dimension)]


async def column(
    dimension: str, baseline: Mapping[str, Cost], *, small: Measure, large: Measure
) -> dict[str, Cell]:
    """Measure the cases of `baseline` at the large size, and repeat both sizes of flagged cases."""
    costs = await large([name for name in CASES if name in baseline])
    cells = {name: Cell(baseline[name], cost) for name, cost in costs.items()}
    for _ in range(CONFIRMATIONS):
        if names := flagged(dimension, cells):
            smalls, larges = await small(names), await large(names)
            for name in names:
                old = cells[name]
                cells[name] = Cell(min(old.small, smalls[name]), min(old.large, larges[name]))
    return cells
