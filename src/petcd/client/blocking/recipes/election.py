# Generated from petcd/client/aio/recipes/election.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""One leader among programs on any machines.

```
election = client.election("scheduler", ttl=10)
with election:                                   # resigns behind it
    election.campaign("10.0.0.7")                # waits until this program leads
    election.token, election.lost, election.guard
kv = election.leader()                           # None when nobody leads
for kv in election.observe(): ...                # each leader, and what it proclaims
```

Keys are those of Go's `concurrency.Election`, of etcd's election service and of `etcdctl elect`
(`turns`), so all of them stand for the same office.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from types import TracebackType
from typing import Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client.blocking.recipes.kit import Kit
from petcd.client.blocking.recipes.turns import Holder, Line, Waiting
from petcd.client.requests import turns, txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Get, Key, Put, Txn

V = TypeVar("V")


class Election(Holder, Generic[V]):
    """See `Client.election`. One object is one candidate."""

    def __init__(
        self,
        kit: Kit[V],
        line: Line,
        ttl: int,
        *,
        on_lost: Callable[[Election[V]], object] | None = None,
    ) -> None:
        super().__init__(kit, line, ttl)
        self._on_lost = on_lost

    def campaign(self, value: V | str | bytes, timeout: float | None = None) -> bool:
        """Wait until this program leads, known by `value`; False when others do for `timeout`
        seconds. Raises RuntimeError when it leads already, and ClientError; an outage of the
        cluster is waited out."""
        if not self.lost:
            raise RuntimeError(f"{self!r}: this candidate leads already; `proclaim` a new value")
        self.resign()  # what was lost
        waiting = Waiting(self._kit, self._line, self._kit.view.codec.encode(value), self._tell)
        self._turn = waiting.take(self._ttl, self._kit.until(timeout))
        return self._turn is not None

    def proclaim(self, value: V | str | bytes) -> bool:
        """Lead with another value; False when others may lead by now. Raises RuntimeError when this
        program did not."""
        turn = self._held()
        data = self._kit.view.codec.encode(value)
        put = Put(turn.key, data, lease=turn.lease)
        while True:
            # The revision is for requests that arrive late, behind newer ones.
            change = Txn([Key(turn.key).revision == turn.revision], [put], [Get(turn.key)])
            try:
                done = self._kit.send(txn.transaction(self._kit.raw, change))
            except e.NotFound:  # the lease
                return False
            if done.succeeded:
                turn.revision = done.revision
                return True
            there = done.responses[0]
            if there is None or there.create_revision != turn.token:
                return False
            turn.revision = there.revision
            if there.raw_value == data:  # by a try whose answer was lost
                return True

    def resign(self) -> None:
        """Let the next one lead. It is no error when this one does not (any more)."""
        turn, self._turn = self._turn, None
        if turn is not None:
            turn.end()

    def leader(self) -> KeyValue[V] | None:
        """Who leads: `.value` is what it campaigned with."""
        return (self._first())[0]

    def _first(self) -> tuple[KeyValue[V] | None, int]:
        name = self._kit.raw.key(self._line.name)
        return self._kit.send(turns.leader(self._kit.view, name))

    def observe(self) -> Iterator[KeyValue[V]]:
        """The leader, then each new one or new value, until the client is closed. Of changes that
        follow each other quickly some may be left out, never the last."""
        try:
            while True:
                leader, revision = self._first()
                if leader is None:
                    self._somebody(revision)
                    continue
                yield leader
                with self._kit.client.watch(
                    leader.raw_key, revision=revision + 1, compacted="relist"
                ) as events:
                    for event in events:
                        if event.kind != "put":
                            break
                        yield event.kv
        except e.ClientClosed:
            return

    def _somebody(self, revision: int) -> None:
        """Wait until somebody stands."""
        watch = self._kit.client.watch(
            prefix=self._line.name + b"/",
            revision=revision + 1,
            only="put",
            compacted="relist",
        )
        self._kit.next_event(watch)

    def _tell(self) -> None:
        if self._on_lost is not None:
            self._on_lost(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.resign()
