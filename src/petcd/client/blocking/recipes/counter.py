# Generated from petcd/client/aio/recipes/counter.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""An atomic distributed counter, stored in one key as decimal text.

`add` is a compare-and-swap loop. It writes through `Writer`, so a retry after a lost response does
not count twice. Concurrent calls through one client are combined into one write, and a client that
loses a race backs off. The backoff carries over to the next calls, because each call would
otherwise lose several races before its pauses suit the number of clients.
"""

from __future__ import annotations

from itertools import accumulate
from types import TracebackType
from typing import Any, Self

from petcd.client import errors as e
from petcd.client.blocking.items import guard_block, guarded_exit
from petcd.client.blocking.recipes.context import RecipeContext, whole_number
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.durations import Duration
from petcd.client.requests import kv
from petcd.client.results import KeyValue
from petcd.client.transactions import Key, Put, Txn

RIVALS_MAX = 256
CONFLICTS_MAX = 6
CONFLICTS_FORGOTTEN = 0.1  # by each successful write


class Counter:
    """An atomic counter, returned by `client.counter`. Tasks or threads may share it."""

    def __init__(self, context: RecipeContext[Any], name: str, ttl: float) -> None:
        self._context = context
        self._name = name
        self._writer = Writer(context, name, ttl)
        self._batcher = context.batcher(name, "add")
        self._conflicts = 0.0

    def add(self, number: int = 1, *, timeout: Duration | None = None) -> int:
        """Atomically add to the counter. Internal retries never count twice.

        Args:
            number: The amount to add, which may be negative.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The new value.

        Raises:
            OutcomeUnknown: The write could not be confirmed in time. It may have been applied.
            BadValue: The key does not hold an integer.
            InvalidArgument: `number` is not a whole number.
        """
        until = self._context.deadline(timeout)
        # An invalid number must fail here, not in a batch with other calls.
        number = whole_number("number", number)
        total: int = self._batcher.run(self._add_all, number, until)
        return total

    def _add_all(self, numbers: list[int], until: float) -> list[int]:
        """Add `numbers` in one write, and return the counter's value after each."""
        while True:
            started = self._context.io.now()
            now = self._read(until)
            totals = list(accumulate(numbers, initial=_number(now)))[1:]
            revision = 0 if now is None else now.revision
            put = Put(self._name, b"%d" % totals[-1], keep_lease=now is not None)
            if self._writer.write(Txn([Key(self._name).revision == revision], [put]), until):
                self._conflicts = max(0.0, self._conflicts - CONFLICTS_FORGOTTEN)
                return totals
            self._conflicts = min(self._conflicts + 1, CONFLICTS_MAX)
            self._context.back_off(self._conflicts, started, until, rivals_max=RIVALS_MAX)

    def value(self) -> int:
        """Read the counter.

        Returns:
            The current value, or 0 before the first `add`.

        Raises:
            BadValue: The key does not hold an integer.
            ClientError: The counter could not be read within the client's timeout.
        """
        return _number(self._read(None))

    def _read(self, until: float | None) -> KeyValue[bytes] | None:
        return self._context.send(kv.get(self._context.raw, self._name), until)

    def close(self) -> None:
        """Revoke the lease that this object uses to deduplicate retries. The value is kept."""
        self._writer.close()

    def __enter__(self) -> Self:
        guard_block(self, self._context.io, self.close)
        return self

    @guarded_exit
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
