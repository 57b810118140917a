# Generated from petcd/client/aio/recipes/counter.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""A number that programs on any machines count up and down.

```
counter = client.counter("visitors")
counter.add(), counter.add(-3), counter.value()
```

The key has the number as text. Each `add` happens once, also when its answer is lost (`writer`).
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
    """See `Client.counter`. Tasks and threads may share it."""

    def __init__(self, context: RecipeContext[Any], name: str, ttl: int) -> None:
        self._context = context
        self._name = name
        self._writer = Writer(context, name, ttl)

    def add(self, number: int = 1, *, timeout: float | None = None) -> int:
        """Add a number, once: the sum. Raises OutcomeUnknown when no member could say in time
        whether it happened, and BadValue when the key holds something else."""
        until = self._context.deadline(timeout)
        while True:
            now = self._read(until)
            total = _number(now) + number
            revision = 0 if now is None else now.revision
            put = Put(self._name, b"%d" % total, keep_lease=now is not None)
            if self._writer.write(Txn([Key(self._name).revision == revision], [put]), until):
                return total

    def value(self) -> int:
        """The number, 0 before the first `add`. Raises as `add`."""
        return _number(self._read())

    def _read(self, until: float = inf) -> KeyValue[bytes] | None:
        return self._context.send(kv.get(self._context.raw, self._name), until)

    def close(self) -> None:
        """End the session of this program."""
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
        raise e.BadValue(f"{pair.key!r} holds no whole number: {pair.raw_value!r:.60}") from None
