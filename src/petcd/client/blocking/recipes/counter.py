# Generated from petcd/client/aio/recipes/counter.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""An atomic distributed counter, stored in one key as decimal text.

`add` is a compare-and-swap loop. It writes through `Writer`, so a retry after a lost response does
not count twice. Concurrent calls through one client are combined into one write, and a client that
loses a race backs off. The backoff carries over to the next calls, because each call would
otherwise lose several races before its pauses suit the number of clients.

A long pause saves requests, but can outlast the competition and leave the counter unused. A pause
beyond PAUSE_ATTEMPTS is therefore limited to a share of the time so far. While its rivals pause,
a client that adds again immediately skips the read. It does so only a few times in a row, because
a rival can only win during a read.
"""

from itertools import accumulate
from math import inf
from types import TracebackType
from typing import Any, NamedTuple, Self

from petcd.client import errors as e
from petcd.client.blocking.items import guard_block, guarded_exit
from petcd.client.blocking.recipes.context import RecipeContext, whole_number
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.durations import Duration
from petcd.client.requests import kv
from petcd.client.results import KeyValue
from petcd.client.transactions import Key, Put, Txn

WAIT_SHARE = 0.3
PAUSE_ATTEMPTS = 64
"""A pause may always last this many attempts, so that a slow cluster gets no more requests."""
UNREAD_WRITES_MAX = 3
CROWDED_CONFLICTS = 2
CONFLICTS_MAX = 6
CONFLICTS_FORGOTTEN = 0.1  # by each successful write


class _Known(NamedTuple):
    """The counter's last known state."""

    value: int
    revision: int
    writes: int = 0
    """The number of writes since the state was read."""
    fresh_until: float = -inf


class Counter:
    """An atomic counter, returned by `client.counter`. Tasks or threads may share it."""

    def __init__(self, context: RecipeContext[Any], name: str, ttl: float) -> None:
        self._context = context
        self._name = name
        self._writer = Writer(context, name, ttl)
        self._batcher = context.batcher(name, "add")
        self._conflicts = 0.0
        self._known = _Known(0, 0)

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
        now = self._context.io.now
        began = now()
        while True:
            started, known, self._known = now(), self._known, _Known(0, 0)
            if started > known.fresh_until:
                pair = self._read(until)
                known = _Known(_number(pair), 0 if pair is None else pair.revision)
            totals = list(accumulate(numbers, initial=known.value))[1:]
            put = Put(self._name, b"%d" % totals[-1], keep_lease=known.revision > 0)
            swapping = Txn([Key(self._name).revision == known.revision], [put])
            if written := self._writer.write(swapping, until):
                if self._conflicts > CROWDED_CONFLICTS and known.writes < UNREAD_WRITES_MAX:
                    fresh = now() + (now() - started) / 2  # A read would take as long.
                    self._known = _Known(totals[-1], written.revision, known.writes + 1, fresh)
                self._conflicts = max(0.0, self._conflicts - CONFLICTS_FORGOTTEN)
                return totals
            self._conflicts = min(self._conflicts + 1, CONFLICTS_MAX)
            longest_s = max((now() - began) * WAIT_SHARE, (now() - started) * PAUSE_ATTEMPTS)
            self._context.back_off(self._conflicts, started, until, longest_s=longest_s)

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
