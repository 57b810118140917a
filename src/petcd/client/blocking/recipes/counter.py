# Generated from petcd/client/aio/recipes/counter.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""An atomic distributed counter, stored in one key as decimal text.

`add` is a compare-and-swap loop. It writes through `Writer`, so a retry after a lost response does
not count twice.
"""

from __future__ import annotations

from math import inf
from types import TracebackType
from typing import Any, Self

from petcd.client import errors as e
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.requests import kv
from petcd.client.results import KeyValue
from petcd.client.transactions import Key, Put, Txn


class Counter:
    """An atomic counter, returned by `client.counter`. Tasks or threads may share it."""

    def __init__(self, context: RecipeContext[Any], name: str, ttl: int) -> None:
        self._context = context
        self._name = name
        self._writer = Writer(context, name, ttl)

    def add(self, number: int = 1, *, timeout: float | None = None) -> int:
        """Atomically add to the counter. Internal retries never count twice.

        Args:
            number: The amount to add, which may be negative.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The new value.

        Raises:
            OutcomeUnknown: The write could not be confirmed in time. It may have been applied.
            BadValue: The key does not hold an integer.
        """
        until = self._context.deadline(timeout)
        while True:
            now = self._read(until)
            total = _number(now) + number
            revision = 0 if now is None else now.revision
            put = Put(self._name, b"%d" % total, keep_lease=now is not None)
            if self._writer.write(Txn([Key(self._name).revision == revision], [put]), until):
                return total

    def value(self) -> int:
        """Read the counter. During a cluster outage, the call retries indefinitely.

        Returns:
            The current value, or 0 before the first `add`.

        Raises:
            BadValue: The key does not hold an integer.
        """
        return _number(self._read())

    def _read(self, until: float = inf) -> KeyValue[bytes] | None:
        return self._context.send(kv.get(self._context.raw, self._name), until)

    def close(self) -> None:
        """Revoke the lease that this object uses to deduplicate retries. The value is kept."""
        self._writer.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"Counter({self._name!r})"


def _number(pair: KeyValue[bytes] | None) -> int:
    try:
        return 0 if pair is None else int(pair.raw_value)
    except ValueError:
        assert pair is not None
        raise e.BadValue(f"{pair.key!r} does not hold an integer: {pair.raw_value!r:.60}") from None
