# Generated from petcd/client/aio/recipes/backlog.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Finds the unclaimed jobs at the front of a queue.

etcd counts all keys in a range, even if the request has a limit. In a long queue, a worker
therefore reads only a window at the front, and moves the window when it has no unclaimed job left.
"""

from __future__ import annotations

from typing import Any

from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.requests import kv, txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Get, Txn

EXTRA_CANDIDATES = 8
"""How many jobs a worker reads on its first attempt to find an unclaimed job.

If all of them are claimed, the worker reads further pages of jobs. The size of those pages is
`EXTRA_CANDIDATES` plus the number of claimed jobs in the queue.
"""
WINDOW_JOBS = 500
"""The number of jobs in a new window. A window is narrowed when it has twice as many."""


class Backlog:
    """The jobs under the key prefix `jobs`, whose claims are under the key prefix `claims`."""

    def __init__(self, context: RecipeContext[Any], *, jobs: str, claims: str) -> None:
        self._context = context
        self._jobs = jobs
        self._claims = claims
        self._end = self._window_end = jobs[:-1] + "0"

    def free(self, until: float) -> tuple[list[KeyValue[bytes]], int]:
        """Return the unclaimed jobs nearest the front of the queue (keys only), and a revision.

        If there are no unclaimed jobs, the caller must watch for changes after that revision.
        """
        start, limit, since = self._jobs, EXTRA_CANDIDATES, 0
        while True:
            end = self._window_end
            claims = Get(prefix=self._claims)  # With `keys_only`, etcd 3.7 omits the leases.
            jobs = Get(start=start, end=end, keys_only=True, limit=limit)
            call = txn.transaction(self._context.raw, Txn([], [claims, jobs]))
            result = self._context.send(call, until)
            # Return the revision of the first page, not the last. A job that is added between two
            # pages may sort before the later page's start key, and only a watch from the earlier
            # revision finds that job.
            since = since or result.revision
            claimed, page = result.responses
            taken = {each.key.removeprefix(self._claims) for each in claimed if each.lease}
            free = [each for each in page if each.key.removeprefix(self._jobs) not in taken]
            if free and page.count > 2 * WINDOW_JOBS:
                self._narrow(free[0].key, until)
            if free or (not page.more and end == self._end):
                return free, since
            if page.more:
                start = page[-1].key + "\0"
            else:
                start, self._window_end = end, self._end
            limit = len(taken) + EXTRA_CANDIDATES

    def _narrow(self, first: str, until: float) -> None:
        wanted = Get(start=first, end=self._window_end, keys_only=True, limit=WINDOW_JOBS)
        if page := self._context.send(kv.page(self._context.raw, wanted), until):
            self._window_end = page[-1].key + "\0"
