"""Checks the number of keys under a prefix against a limit, usually without counting them.

etcd counts keys by visiting each one. One revision adds a limited number of keys, so an earlier
count and the current revision give an upper bound. The keys are counted again only when that bound
exceeds the limit.

`petcd.client.blocking.recipes.key_count` is generated from this file.
"""

from contextlib import suppress
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.requests import kv
from petcd.client.results import Page
from petcd.client.transactions import Get

PREFIXES_MAX = 1000
"""The number of prefixes for which a client remembers a bound."""


class Bound(NamedTuple):
    """At most `keys` keys existed at `revision`."""

    keys: int
    revision: int


class KeyCount:
    """The keys under `prefix`, to which one revision adds at most `per_revision` keys.

    The keys under the prefix `also` count too, if the user may read them.
    """

    def __init__(
        self, context: RecipeContext[Any], prefix: str, per_revision: int, *, also: str = ""
    ) -> None:
        self._context = context
        self._prefix = prefix
        self._also = also
        self._per_revision = per_revision
        self._bounds = context.shared.key_counts
        self._name = context.raw.key(prefix)

    async def read(self, limit: float, until: float, revision: int = 0) -> Bound:
        """Return a bound at the current revision, which the caller may know as `revision`. A bound
        above `limit` is the exact count."""
        keys, known_at = self._bounds.get(self._name, (0, 0))
        if known_at and keys <= limit:
            revision = revision or await self._context.revision(self._prefix, until)
            keys += (revision - known_at) * self._per_revision
            if known_at <= revision and keys <= limit:  # A restore can lower the revision.
                return Bound(keys, revision)
        return await self.exact(until)

    async def exact(self, until: float) -> Bound:
        """Count the keys at the current revision."""
        page, more = await self._count(self._prefix, until), 0
        if self._also:
            with suppress(e.PermissionDenied):
                more = (await self._count(self._also, until)).count
        if len(self._bounds) >= PREFIXES_MAX:
            self._bounds.clear()
        bound = self._bounds[self._name] = Bound(page.count + more, page.revision)
        return bound

    async def _count(self, prefix: str, until: float) -> Page[bytes]:
        call = kv.page(self._context.raw, Get(prefix=prefix, count_only=True))
        return await self._context.send(call, until)

    def added(self, before: Bound, keys: int, revision: int) -> None:
        """Record that this client's write at `revision` added exactly `keys` keys."""
        others = (revision - before.revision - 1) * self._per_revision
        self._bounds[self._name] = Bound(before.keys + others + keys, revision)
