# Generated from petcd/client/aio/recipes/turns.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Lets the pulls of one queue object search one at a time, so that they do not collide.

Pulls take turns in the order of arrival. If their timeouts do not suffice for all of them, each
pull could get its turn too late to finish. There are therefore two exceptions:

* A pull other than `pull(0)` gives up its turn if it has no time left for a search and a claim.
* A search may need more requests than that. After two searches in a row have timed out or been
  cancelled, the pull with the latest deadline goes first. Overtaking more often would make the
  other pulls time out.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from petcd.client import errors as e
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.pace import Pace
from petcd.client.blocking.recipes.waiting import Wait
from petcd.client.blocking.recipes.writer import Writer

T = TypeVar("T")
Search = Callable[[float], T | None]
"""Takes a deadline, and returns None if it gives up for lack of time."""

PULL_ROUND_TRIPS = 2
"""The time for a search of one request, and for a claim."""


class Turns:
    """The turns of one queue object's pulls."""

    def __init__(self, context: RecipeContext[Any], writer: Writer) -> None:
        self._context = context
        self._now = context.io.now
        self._lock = context.io.lock()
        self.pace = Pace(context, writer, self._lock.waiters)
        self._has_timed_out = False

    def take(self, search: Search[T], wait: Wait, until: float) -> T:
        """Wait for a turn, at most until `until`, and then call `search` with a deadline."""
        holder, began = object(), self._now()
        try:
            if not self._lock.acquire(self._context.finite(until), holder):
                raise e.DeadlineExceeded("waiting for an earlier pull on this object", local=True)
            until, found = wait.extend(until), None
            if not self._gives_up(wait, began, until):
                self.pace.begin(wait, began)
                found = self._search(search, wait, until)
            self._lock.release(holder)
        except BaseException:  # Unlike `finally`, this also covers an interrupted release.
            self._lock.release(holder)
            raise
        if found is None:  # An immediate retry would repeat the search with even less time.
            wait.pause(until - self._now())
            raise e.DeadlineExceeded("no time is left to claim a job", local=True)
        return found

    def _gives_up(self, wait: Wait, began: float, until: float) -> bool:
        """Return whether the wait since `began` has left no time for a search and a claim.

        A pull that had too little time from its start still searches, which corrects an outdated
        measurement. So does `pull(0)`, which may return None only after a search has found no job.
        """
        latest_start = until - PULL_ROUND_TRIPS * self.pace.fastest_s
        return not wait.is_one_try and began <= latest_start < self._now()

    def _search(self, search: Search[T], wait: Wait, until: float) -> T | None:
        """Call `search`, and choose the pull that goes next."""
        follows_timeout, self._has_timed_out = self._has_timed_out, False
        is_timeout = False
        try:
            found = search(until)
            is_timeout = found is None
            self.pace.finished_after(self._now() - wait.began)
            return found
        except Exception as error:
            is_timeout = isinstance(error, e.DeadlineExceeded | e.OutcomeUnknown)
            raise
        except BaseException:
            # No choice helps a caller that cancels its pulls before any of them can finish.
            pull_s = self._now() - wait.began
            if is_timeout := pull_s >= PULL_ROUND_TRIPS * self.pace.round_trip_s:
                self.pace.cancelled_after(pull_s)
            raise
        finally:
            self._has_timed_out = is_timeout and not follows_timeout
            if is_timeout and follows_timeout:
                self._lock.prefer_latest_deadline()
