"""Finds one job, wherever it has moved.

A job's place leads directly to a job that waits, runs, is dead or has the delay of its push. Any
other result needs a scan of the keys of the delayed jobs. An own ID without an index key needs
none. All reads of a look-up have one revision, so a job that moves is not missed.

`petcd.client.blocking.recipes.lookup` is generated from this file.
"""

from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import replace
from typing import Any

from petcd.client import errors as e
from petcd.client.aio.recipes import job_keys
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.job_keys import END, QueueKeys
from petcd.client.codecs import to_bytes, to_text
from petcd.client.requests import kv
from petcd.client.results import KeyValue, Page
from petcd.client.transactions import Get

ID_BYTES_MAX = 128
"""The length limit of an own ID, which becomes part of the job's keys."""
READ_JOBS_MAX = 512
"""The most jobs in one read. etcd 3.6 loads their values into memory despite `keys_only`."""


def check_id(id: str) -> None:
    """Raise TypeError or InvalidArgument unless a job can have this ID."""
    if not isinstance(id, str):
        raise TypeError(f"id={id!r:.60}: must be a str")
    if not 0 < len(to_bytes(id)) <= ID_BYTES_MAX:
        raise e.invalid(f"id={id!r:.60}: must have 1 to {ID_BYTES_MAX} bytes")


async def pages(
    context: RecipeContext[Any], wanted: Get, until: float | None = None
) -> AsyncIterator[Page[bytes]]:
    """Yield the keys from `wanted.start` to `wanted.end`, `wanted.limit` at a time."""
    while page := await context.send(kv.page(context.raw, wanted), until):
        yield page
        if not page.more:
            return
        wanted = replace(wanted, start=page[-1].key + "\0")


class Lookup:
    """Finds the jobs of one queue. The pairs that it returns have no values."""

    def __init__(self, context: RecipeContext[Any], keys: QueueKeys) -> None:
        self._context = context
        self._keys = keys

    async def by_id(
        self, id: str, until: float | None = None
    ) -> tuple[KeyValue[bytes] | None, int]:
        """Return the job, if it exists, and the revision of the ID's index key, or 0."""
        index = await self._context.send(kv.get(self._context.raw, self._keys.index(id)), until)
        place = job_keys.place_of(id) if index is None else to_text(index.raw_value)
        job = await self.by_place(place, until) if place else None
        return job, 0 if index is None else index.revision

    async def by_place(
        self, place: str, until: float | None, *, moved_after: int = 0
    ) -> KeyValue[bytes] | None:
        """Return the job with the original `place`. Ignore delays from before `moved_after`."""
        while True:
            with suppress(e.Compacted):
                return await self._find(place, moved_after, until)

    async def _find(
        self, place: str, moved_after: int, until: float | None
    ) -> KeyValue[bytes] | None:
        context, keys, push = self._context, self._keys, job_keys.push_of(place)
        starts = [keys.jobs + place, keys.dead + place]
        if push and push.delay_ms:
            starts.append(keys.delayed(place, push.time_ms + push.delay_ms))
        revision = 0
        for start in starts:
            wanted = Get(start=start, end=f"{start}~{END}", keys_only=True, revision=revision)
            page = await context.send(kv.page(context.raw, wanted), until)
            if job := self._among(page, place):
                return job
            revision = revision or page.revision
        delayed = Get(
            start=keys.later,
            end=keys.later + END,
            keys_only=True,
            limit=READ_JOBS_MAX,
            revision=revision,
            min_create_revision=moved_after,
        )
        async for page in pages(context, delayed, until):
            if job := self._among(page, place):
                return job
        return None

    def _among(self, page: Page[bytes], place: str) -> KeyValue[bytes] | None:
        similar = (pair for pair in page if place in pair.key)
        return next(
            (x for x in similar if job_keys.original(self._keys.place(x.key)) == place), None
        )
