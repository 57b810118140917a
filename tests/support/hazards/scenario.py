"""The base class of the scenarios, and their time limits."""

import os
import time
from contextlib import suppress

from petcd import Get, errors
from tests.support.hazards.asyncio_runtime import sleep

WAIT_S = 30.0
"""The limit for anything that is expected to happen. Only a failing test waits this long."""
TIMEOUT_S, LATE_S = 1.0, 8.0
"""A call with the timeout TIMEOUT_S must return before LATE_S, even on a loaded machine."""
TTLS = {"outage": 8, "machine sleep": 8, "latency": 10, "denial": 45}
"""The TTL for each hazard in which renewals matter."""
TRANSIENT = (errors.DeadlineExceeded, errors.Unavailable, errors.OutcomeUnknown)


async def eventually(check):
    """Repeats `check()` until its assertions hold."""
    until, pause_s = time.monotonic() + WAIT_S, 0.002
    while True:
        try:
            return await check()
        except AssertionError:
            if time.monotonic() > until:
                raise
        await sleep(pause_s)
        pause_s = min(2 * pause_s, 0.1)


async def gives_up(call, *, may_raise=True):
    """Checks that `call()` fails, or returns None or False, soon after TIMEOUT_S."""
    began = time.monotonic()
    with suppress(*(TRANSIENT if may_raise else ())):
        result = await call()
        assert result is None or result is False, f"returned {result!r} without a quorum"
    assert time.monotonic() - began < LATE_S, f"returned after {time.monotonic() - began:.1f} s"


class Scenario:
    """One use of a recipe. `rival` is a second client, which no hazard interrupts.

    A trial calls `prepare`, enters `use`, starts `follow` concurrently, calls `verify` before and
    after the hazard, leaves `use`, calls `unblock` until `follow` returns, and then calls `settle`.
    """

    covers = ()
    """The methods of the client and of its recipes that this scenario tests."""
    is_reader = False
    """Whether a forked child can keep using the inherited object."""
    blocked_by = ()
    """Keys under the recipe's name that `use` reports if they have no lease."""

    def __init__(self, name, rival, ttl):
        self.name, self.rival, self.ttl = name, rival, ttl
        self.other = f"{name}/other"
        """A second name, for a `follow` that does not compete with `use`."""
        self.losses = []
        self.steps = 0
        self.has_had_fault = self.may_relist = False
        self.is_warned = True
        """Whether a holder can learn of a loss before its successor starts."""

    async def prepare(self):
        pass

    def use(self, client):
        """Returns a context manager in which `client` holds or reads the recipe."""
        raise NotImplementedError

    async def verify(self, client):
        """Checks the invariant inside `use`, and that the recipe still makes progress."""
        raise NotImplementedError

    async def follow(self, client):
        """Waits until `use` has been left and `unblock` has been called."""
        compacted = "relist" if self.may_relist else "raise"
        async with client.watch(f"{self.name}/end", compacted=compacted) as events:
            while (await anext(events)).kind != "put":
                pass

    async def unblock(self, client):
        await self.put(f"{self.name}/end", "")

    async def inherit(self, client):
        """Checks the inherited object in a forked child."""
        if self.is_reader:
            await self.verify(client)

    async def time_out(self, client, hasty):
        """Checks calls during an outage. The client `hasty` has the timeout TIMEOUT_S."""

    async def recover(self, client):
        """Checks the invariant inside `use` after an outage that was longer than the TTL."""
        await self.verify(client)

    async def wake(self):
        """Checks, without a request, the state right after a sleep that was longer than the TTL."""

    async def start_over(self, client):
        """Checks the invariant inside `use` after the cluster has lost all of its data."""
        await self.recover(client)

    async def settle(self, *, is_exact):
        """Checks the invariant after `use` and `follow` have finished or were interrupted.

        Without `is_exact`, a signal may have discarded a result after its call returned.
        """

    async def is_valid(self, guard):
        """Without the Get, the server would evaluate the guard on possibly stale local data."""
        return (await self.rival.transaction([guard], [Get(self.name)])).succeeded

    def unique(self):
        self.steps += 1
        return f"{os.getpid()}-{self.steps}"

    async def put(self, key, value, **options):
        while True:
            with suppress(errors.OutcomeUnknown):
                return await self.rival.put(key, value, **options)
