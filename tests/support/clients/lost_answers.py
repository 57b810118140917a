"""A client whose recipes lose responses, and whose abandoned requests arrive late."""

from contextlib import suppress
from random import Random

import petcd
from petcd import errors
from petcd.client.aio.calls import Calls
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.requests.call import Call

LOST = 0.4
"""The fraction of writes with an unknown outcome. Half are applied immediately, half later."""


class LossyCalls(Calls):
    """Loses responses at random, and sends delayed requests ahead of later writes."""

    __slots__ = ("_chance", "_late", "lost")

    def __init__(self, calls: Calls, seed: int) -> None:
        super().__init__(calls.channel, calls.timeout_s)
        self._chance = Random(seed)
        self._late: list[Call] = []
        self.lost = 0

    async def send(self, call: Call, timeout: float | None = None, idempotent: bool = False):
        if call.reads:
            return await super().send(call, timeout)
        if self._late and self._chance.random() < 0.5:
            with suppress(errors.ClientError):
                await super().send(self._late.pop(0))
        if self._chance.random() >= LOST:
            return await super().send(call, timeout)
        self.lost += 1
        if self._chance.random() < 0.5:
            self._late.append(call)
        else:
            await super().send(call, timeout)
        raise errors.OutcomeUnknown("lost").during(call.what)


class LossyClient(petcd.AsyncClient):
    """A client whose recipes send through `lossy`. Direct requests are unaffected."""

    def __init__(self, endpoint: str, seed: int) -> None:
        super().__init__(endpoint)
        self.lossy = LossyCalls(self._calls, seed)

    def _recipe_context(self) -> RecipeContext:
        return RecipeContext(self, self.lossy, self._view, self._leases)
