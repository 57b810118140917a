# Generated from petcd/client/aio/recipes/topic.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""Messages that every subscriber gets, also those of the past.

```
with client.topic("news") as topic:
    position = topic.publish("hello")
    for message in topic.subscribe(): ...            # from now on
    for message in topic.subscribe(after=position): ...   # what came behind it; 0: all
    with topic.group("billing") as group:            # a queue: each message for one member
        for message in group:
            with message: work(message.value)
```

    NAME/messages/REVISION-NAME  ->  the message, as the client's codec writes it
    NAME/groups/GROUP/position       up to where messages have become jobs of the group's queue
    NAME/groups/GROUP/...            that queue, see `queue`

The position of a message is the revision that its key was put at: it grows, and all subscribers see
the same order. A group's position and jobs move in one transaction, when a member finds nothing to
do; so a group that is forgotten holds next to nothing.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from math import inf
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.context import RecipeContext, check_limits
from petcd.client.blocking.recipes.queue import PRIORITY, Queue
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.requests import kv
from petcd.client.results import Event, KeyValue, Page
from petcd.client.transactions import Get, Key, Put, Txn

V = TypeVar("V")

PAGE_MESSAGES = 500
"""Read at a time when a subscriber begins in the past."""
MOVED_MESSAGES, MOVED_BYTES = 50, 500_000
"""Become jobs of a group at a time; a transaction takes 128 operations and 1.5 MB."""
SPARE_SHARE = 0.02
"""The oldest messages go when there are so many more than wanted: not with each new one."""


class Message(Generic[V]):
    """What was published; `position` grows from message to message."""

    def __init__(self, pair: KeyValue[V]) -> None:
        self.position = pair.create_revision
        self.pair = pair

    @property
    def value(self) -> V:
        """What was published. Raises BadValue when the client's codec cannot read it."""
        return self.pair.value

    def __repr__(self) -> str:
        return f"Message({self.pair.raw_value!r:.60}, position={self.position})"


class Topic(Generic[V]):
    """See `Client.topic`. Tasks and threads may share it."""

    def __init__(
        self, context: RecipeContext[V], name: str, *, ttl: int, max_messages: int, max_age: int
    ) -> None:
        check_limits(max_messages=max_messages, max_age=max_age)
        self._context = context
        self._name = name
        self._ttl = ttl
        self._messages_max = max_messages
        self._age_s = max_age
        self.messages = f"{name}/messages/"
        """With what the keys of messages begin."""
        self._writer = Writer(context, name, ttl)

    def publish(self, value: V | str | bytes, *, timeout: float | None = None) -> int:
        """Add a message, once, also when answers are lost: its position. Raises OutcomeUnknown when
        no member could say in time whether it happened."""
        until = self._context.deadline(timeout)
        data = self._context.view.codec.encode(value)
        before = self._page(Get(prefix=self.messages, count_only=True), until)
        age = self._writer.expiry_lease(self._age_s, until)

        def publishing(lease: Lease) -> Txn:
            key = f"{self.messages}{before.revision:016x}-{self._writer.new_name(lease)}"
            return Txn([], [Put(key, data, lease=age)])

        written = self._writer.write(publishing, until)
        assert written is not None
        self._trim(before.count + 1, until)
        return written.revision

    def _trim(self, count: int, until: float) -> None:
        """Delete the oldest of so many messages; what goes wrong is left to the next time."""
        if count <= self._messages_max * (1 + SPARE_SHARE):
            return
        with suppress(e.ClientError):
            wanted = Get(prefix=self.messages, limit=count - self._messages_max, keys_only=True)
            oldest = self._page(wanted, until)
            extra = min(oldest.count - self._messages_max, len(oldest))  # others may be at it
            if extra > 0:
                end = oldest[extra - 1].key + "\0"
                left = until - self._context.io.now()
                self._context.client.delete(start=self.messages, end=end, timeout=left)

    def subscribe(self, after: int | None = None) -> Iterator[Message[V]]:
        """The messages from now on, or those behind a position, 0 for all that are kept; until the
        client is closed. None comes twice, none is left out unless it has gone meanwhile."""
        try:
            if after is None:
                after = (self._page(Get(prefix=self.messages, count_only=True))).revision
            while True:
                page = self.behind(after, PAGE_MESSAGES)
                for pair in page:
                    after = pair.create_revision
                    yield Message(self._context.with_codec(pair))
                if page.more:
                    continue
                watch = self._context.client.watch(
                    prefix=self.messages, revision=page.revision + 1, only="put"
                )
                try:
                    with watch as events:
                        for event in events:
                            after = event.revision
                            yield Message(event.kv)
                    return
                except e.Compacted:  # this subscriber was slow, and finds the rest among the keys
                    continue
        except e.ClientClosed:
            return

    def behind(self, position: int, limit: int) -> Page[bytes]:
        """The next messages behind a position."""
        wanted = Get(
            prefix=self.messages,
            min_create_revision=position + 1,
            sort="create_revision",
            limit=limit,
        )
        return self._page(wanted)

    def _page(self, wanted: Get, until: float = inf) -> Page[bytes]:
        return self._context.send(kv.page(self._context.raw, wanted), until)

    def group(self, name: str, *, after: int | None = None, attempts: int = 5) -> Group[V]:
        """Subscribers that share the messages: each is a job for one of them, see `Client.queue`.

        The first member decides where the group begins: with what is published from then on, or
        behind a position, 0 for all that is kept.
        """
        queue = f"{self._name}/groups/{name}"
        return Group(
            self._context,
            queue,
            ttl=self._ttl,
            attempts=attempts,
            max_jobs=self._messages_max,
            max_age=self._age_s,
        ).feed_from(self, after)

    def close(self) -> None:
        """End the session of this publisher."""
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
        return f"Topic({self._name!r})"


class Group(Queue[V]):
    """See `Topic.group`."""

    _topic: Topic[V]
    _after: int | None

    def feed_from(self, topic: Topic[V], after: int | None) -> Self:
        """Have the messages of a topic as jobs."""
        self._topic, self._after = topic, after
        self._watched = (self._watched[0], topic.messages[:-1] + "0")
        return self

    def _free(self) -> tuple[list[KeyValue[bytes]], int]:
        while True:
            free, revision = super()._free()
            if free or not self._feed():
                return free, revision

    def _feed(self) -> bool:
        """Make the next messages jobs; False when there are none. Members may do so at a time: the
        position changes once."""
        key = f"{self._name}/position"
        position = self._context.send(kv.get(self._context.raw, key))
        if position is None:
            self._begin(key)
            return True
        page = self._topic.behind(int(position.raw_value), MOVED_MESSAGES)
        age = self.writer.expiry_lease(self._age_s) if page else 0
        jobs: list[Put] = []
        moved_bytes, last = 0, 0
        for pair in page:
            moved_bytes += len(pair.raw_value)
            if jobs and moved_bytes > MOVED_BYTES:
                break
            last = pair.create_revision
            jobs.append(Put(f"{self._jobs}{PRIORITY:03}/{last:016x}", pair.raw_value, lease=age))
        if jobs:
            moved = Txn([Key(key).revision == position.revision], [*jobs, Put(key, b"%d" % last)])
            with suppress(e.OutcomeUnknown):  # the position will tell
                self.writer.write(moved)
        return bool(jobs)

    def _begin(self, key: str) -> None:
        after = self._after
        if after is None:
            after = (self._page(Get(prefix=key, count_only=True))).revision
        first = Txn([Key(key).version == 0], [Put(key, b"%d" % after)])
        with suppress(e.OutcomeUnknown):
            self.writer.write(first)

    def _may_be_work(self, event: Event[Any]) -> bool:
        if event.key.startswith(self._topic.messages):
            return event.kind == "put"
        return super()._may_be_work(event)
