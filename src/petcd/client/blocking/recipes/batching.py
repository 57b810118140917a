# Generated from petcd/client/aio/recipes/batching.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Combines concurrent calls, such as `Counter.add`, into one transaction.

A call that finds no other call in progress runs alone, in the caller's task or thread. Calls that
arrive meanwhile are queued, and a background job runs them in batches. Cancelling one caller
therefore never affects another.
"""

from collections import deque
from collections.abc import Callable, Sequence
from math import inf
from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.io import Io
from petcd.client.forks import Owner

BATCH_CALLS, BATCH_BYTES = 50, 500_000
"""The maximum number of writes, and of value bytes, in one transaction. By default, the server
allows 128 operations and 1.5 MB."""
STALL_S = 2.0
"""If no batch has started for this long, a queued call starts another background job. This bounds
the delay caused by a caller that was interrupted before it could start the job."""

Outcomes = Sequence[object]
Apply = Callable[[list[Any], float], Outcomes]
"""Takes the items of a batch and a deadline, and returns a result or an exception for each item."""


class _Request:
    def __init__(self, io: Io, apply: Apply, item: object, *, size: int, until: float) -> None:
        self.apply = apply
        self.item = item
        self.size = size
        self.until = until
        self.outcome: object = None
        self.finished = io.event()
        self._is_waiting = [True]

    def take(self) -> bool:
        """Return True to the first caller only: the batch that sends the item, or the owner that
        withdraws it. `pop` is atomic."""
        try:
            return self._is_waiting.pop()
        except IndexError:
            return False


class Batcher:
    """The queued calls of one process for one recipe name.

    Batching only saves requests: `apply` must be correct even if two batches run concurrently.
    """

    def __init__(self, io: Io) -> None:
        self._io = io
        self._owner = Owner()
        self._queued: deque[_Request] = deque()
        self._busy_until = -inf

    def run(self, apply: Apply, item: object, until: float, size: int = 0) -> Any:
        """Apply `item`, which has `size` bytes, and return its result. Raises ClientError."""
        if self._owner.is_inherited:  # The queued calls are the parent's.
            self._queued, self._busy_until, self._owner = deque(), -inf, Owner()
        if self._occupy():
            try:
                (outcome,) = apply([item], until)
            finally:
                self._busy_until = -inf
                self._start()
        else:
            outcome = self._queue(_Request(self._io, apply, item, size=size, until=until))
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    def _occupy(self) -> bool:
        now = self._io.now()
        if now < self._busy_until:
            return False
        self._busy_until = now + STALL_S
        return True

    def _start(self) -> None:
        if self._queued and self._occupy():
            self._io.spawn(self._drain)

    def _queue(self, request: _Request) -> object:
        try:
            self._queued.append(request)
            while (now := self._io.now()) < request.until:
                self._start()
                if request.finished.wait(min(request.until, now + STALL_S)):
                    return request.outcome
        finally:
            is_withdrawn = request.take()
        if is_withdrawn:
            return e.DeadlineExceeded("waiting for an earlier write", local=True)
        # If the batch has the same deadline, it is about to report a more exact error.
        if request.finished.wait(now + 0.1):
            return request.outcome
        return e.OutcomeUnknown("timed out")

    def _drain(self) -> None:
        try:
            while batch := self._next_batch():
                self._busy_until = self._io.now() + STALL_S
                self._apply(batch)
        finally:
            self._busy_until = -inf
        self._start()

    def _next_batch(self) -> list[_Request]:
        batch: list[_Request] = []
        size = 0
        while len(batch) < BATCH_CALLS:
            try:
                request = self._queued.popleft()
            except IndexError:
                break
            if batch and size + request.size > BATCH_BYTES:
                self._queued.appendleft(request)
                break
            if request.take():
                batch.append(request)
                size += request.size
        return batch

    def _apply(self, batch: list[_Request]) -> None:
        until = max(each.until for each in batch)
        try:
            outcomes = batch[0].apply([each.item for each in batch], until)
        except Exception as error:
            # The server may have lower limits than the defaults, and accept each call separately.
            if len(batch) > 1 and isinstance(error, e.InvalidArgument | e.ResourceExhausted):
                for request in batch:
                    self._apply([request])
                return
            outcomes = [error] * len(batch)
        for request, outcome in zip(batch, outcomes, strict=True):
            request.outcome = outcome
            request.finished.set()
