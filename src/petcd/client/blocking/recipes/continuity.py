# Generated from petcd/client/aio/recipes/continuity.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Runs the check of `petcd.client.history` for a reader that follows keys with range requests."""

from typing import Any

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.waiting import Wait
from petcd.client.history import History
from petcd.client.requests.call import Call
from petcd.client.results import KeyValue
from petcd.wire import kv as wire
from petcd.wire.header import ResponseHeader
from petcd.wire.ranges import prefix_end


def record(history: History, context: RecipeContext[Any], pair: KeyValue[Any] | None) -> None:
    """Make a key that a recipe has read a witness of `history`.

    A recipe that yields between a read and its watch must do so for the watch, because the cluster
    can be restored while the application has control.
    """
    if pair is not None:
        key, revision = context.raw.key(pair.raw_key), pair.revision
        written = wire.KeyValue(key=key, value=pair.raw_value, mod_revision=revision)
        history.record(revision, [wire.Event(kv=written)])


class Continuity:
    """The history of a reader that follows the keys under `prefix` after the revision `after`."""

    def __init__(self, context: RecipeContext[Any], wait: Wait, prefix: str, after: int) -> None:
        self.last: KeyValue[Any] | None = None
        """The key that the reader has received last. The reader sets it."""
        self._context = context
        self._wait = wait
        self._keys = wire.RangeRequest(key=context.raw.key(prefix))
        self._keys.range_end = prefix_end(self._keys.key)
        self._after = after
        self._history = History(after)

    def holds(self) -> bool:
        """Return whether the cluster continues the history. Raises WaitOver or ClientError."""
        record(self._history, self._context, self.last)
        current = self._read(wire.RangeRequest(key=self._keys.key, count_only=True))
        header = current.header or ResponseHeader()
        self._keys.revision = min(self._after, header.revision)
        reads = self._history.check(header, self._keys)
        try:
            request = next(reads)
            while True:
                try:
                    response = self._read(request)
                except e.Compacted as error:
                    request = reads.throw(error)
                else:
                    request = reads.send(response)
        except StopIteration as result:
            return bool(result.value)

    def _read(self, request: wire.RangeRequest) -> wire.RangeResponse:
        call = Call(
            methods.RANGE, request.encode(), wire.RangeResponse.decode, True, self._wait.what
        )
        return self._wait.send(call)
