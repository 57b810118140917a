"""A client that passes each request of its recipes through a hook."""

import asyncio
from collections.abc import Awaitable, Callable

import petcd
from petcd.client.aio.calls import Calls
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.requests.call import Call

Send = Callable[[], Awaitable[object]]


class WatchedCalls(Calls):
    """Passes every request through `hook`."""

    __slots__ = ("hook",)

    async def send(self, call: Call, timeout: float | None = None, idempotent: bool = False):
        return await self.hook(call, lambda: super(WatchedCalls, self).send(call, timeout))


class WatchedClient(petcd.AsyncClient):
    """A client whose recipes send through `calls`. Lease renewals bypass the hook."""

    def __init__(self, server: petcd.Server) -> None:
        super().__init__(server.endpoint)
        self.calls = WatchedCalls(self._calls.channel, self._calls.timeout_s)
        self.calls.hook = as_it_is

    def _recipe_context(self) -> RecipeContext:
        return RecipeContext(self, self.calls, self._view, self._leases)


async def as_it_is(call: Call, send: Send) -> object:
    return await send()


async def pull_and_cancel(client: WatchedClient, *, is_late: bool) -> Send:
    """Cancel a pull after it has sent its claim.

    The claim reaches the server before the cancellation or, with `is_late`, only when the returned
    function is called.
    """
    claims: list[Send] = []
    was_sent = asyncio.Event()

    async def hold(call: Call, send: Send) -> object:
        if call.reads:
            return await send()
        claims.append(send)
        if not is_late:
            await send()
        was_sent.set()
        return await asyncio.Future()

    client.calls.hook = hold
    pulling = asyncio.create_task(client.queue("q").pull())
    await was_sent.wait()
    pulling.cancel()
    client.calls.hook = as_it_is
    await asyncio.wait([pulling])
    return claims[0]


async def clean_up(client: WatchedClient) -> None:
    """Wait for the background cleanup of a cancelled pull."""
    await client.calls.channel.io.wait_for_cleanups(None)
