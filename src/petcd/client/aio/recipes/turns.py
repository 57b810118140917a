"""A place in a line: what locks and elections are made of.

    NAME/<lease in hex>     the oldest key below NAME/ has the turn; the others watch the one before

So nothing else may have keys there: who waits would take them for places.

Go's `concurrency` package, the services of etcd and `etcdctl lock` queue up by the same keys.

Each place has a lease of its own, which is revoked with it. So a request that was thought lost and
arrives late finds no lease, and cannot take the place again. A place that was lost while its owner
waited is taken anew, at the end. `token` is the revision of the place: it grows from holder to
holder, and `guard` is true in a transaction exactly as long as the place is there.

`petcd.client.blocking.recipes.turns` is generated from this file.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.aio.leases import AsyncLease
from petcd.client.aio.recipes.kit import Kit
from petcd.client.aio.watches import Watch
from petcd.client.codecs import to_bytes, to_text
from petcd.client.requests import turns
from petcd.client.transactions import Comparison, Key
from petcd.wire.queue_requests import place_of

TTL_S = 10
"""So long the line stands still when a holder dies, unless it says something else."""


class Line(NamedTuple):
    """Where to queue up: below `name`, behind the keys below `before`, while there are `seats` of
    them."""

    name: bytes
    before: bytes
    seats: int = 1


class Turn:
    """The turn of one holder."""

    def __init__(self, kit: Kit[Any], lease: AsyncLease, key: bytes, revision: int) -> None:
        self.lease = lease
        self.token = revision
        self.revision = revision
        """Since when the key has its value, as far as is known here."""
        self.key = to_text(kit.raw.inner(key))
        self._kit = kit

    @property
    def guard(self) -> Comparison:
        """Holds as long as the turn does."""
        return Key(self.key).create_revision == self.token

    async def end(self) -> None:
        """Let the next one have it."""
        await self._kit.end(self.lease)


class Waiting:
    """Waits for one turn in a line, with `value` at its key."""

    def __init__(
        self, kit: Kit[Any], line: Line, value: bytes, on_lost: Callable[[], object]
    ) -> None:
        self._kit = kit
        self._line = line
        self._value = value
        self._on_lost = on_lost
        self._watch: Watch[Any] | None = None
        self._is_over = False
        self._gone: AsyncLease | None = None
        """The lease that was lost last."""

    async def take(self, ttl: int, until: float) -> Turn | None:
        """The turn; None when others have it until then. Raises ClientError."""
        while True:
            turn = None
            lease = await self._kit.lease(ttl, self._lost, self._patience(until))
            try:
                turn = await self._with(lease, until)
            except e.NotFound:  # the lease is lost: queue up again
                pass
            finally:
                if turn is None:
                    await self._kit.end(lease)
            if turn is not None or self._kit.io.now() >= until:
                return turn

    def _patience(self, until: float) -> float:
        """A timeout is for waiting for others; requests have the client's at least."""
        return max(until, self._kit.deadline(None))

    async def _with(self, lease: AsyncLease, until: float) -> Turn | None:
        """None when the lease is lost or time is up."""
        key = place_of(self._kit.raw.key(self._line.name), lease.id)
        before = self._kit.raw.key(self._line.before)
        since = await self._kit.send(turns.join(key, self._value, lease.id), self._patience(until))
        while True:
            call = turns.ahead(key, since, before=before, seats=self._line.seats)
            found = await self._kit.send(call, self._patience(until))
            if found.is_here and len(found.keys) < self._line.seats:
                self._is_over = True  # first: of a loss from now on the holder hears
                if self._gone is not lease and not lease.lost:
                    return Turn(self._kit, lease, key, since)
                self._is_over = False
                return None
            if not found.is_here or lease.lost or self._kit.io.now() >= until:
                return None
            await self._wait_for(found, lease, until)

    async def _wait_for(self, found: turns.Ahead, lease: AsyncLease, until: float) -> None:
        """Until one of those before has gone, or may have."""
        is_one = self._line.seats == 1
        self._watch = self._kit.client.watch(
            self._kit.raw.inner(found.keys[0]) if is_one else None,
            prefix=None if is_one else self._line.before + b"/",
            revision=found.revision + 1,
            only="delete",
            compacted="relist",
        )
        if not lease.lost:  # whoever loses it from now on finds the watch
            await self._kit.next_event(self._watch, until)

    def _lost(self, lease: AsyncLease) -> None:
        self._gone = lease
        if self._is_over:
            self._on_lost()
        elif self._watch is not None:
            self._watch.cancel()


class Holder:
    """Something that is held by one program at a time, or by a few."""

    def __init__(self, kit: Kit[Any], line: Line, ttl: int) -> None:
        self._kit = kit
        self._line = line
        self._ttl = ttl
        self._turn: Turn | None = None

    def _held(self) -> Turn:
        if self._turn is None:
            raise RuntimeError(f"{self!r} is not held")
        return self._turn

    @property
    def lost(self) -> bool:
        """Whether others may have it: it was not taken, was given back, or its lease is over. Right
        also in a process that was paused, but what it begins then may come too late: see `guard`.
        """
        return self._turn is None or self._turn.lease.lost

    @property
    def token(self) -> int:
        """A number that grows from holder to holder. A service that remembers the highest one can
        refuse those who have lost it without noticing. Raises RuntimeError when it is not held."""
        return self._held().token

    @property
    def guard(self) -> Comparison:
        """A condition for transactions that holds as long as this does, whatever clocks say.

        ```
        client.transaction(when=[lock.guard], then=[petcd.Put("balance", "7")])
        ```

        Raises RuntimeError when it is not held.
        """
        return self._held().guard

    def __repr__(self) -> str:
        return f"{type(self).__name__}({to_text(to_bytes(self._line.name))!r})"
