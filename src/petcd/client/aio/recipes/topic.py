"""Publish/subscribe with retained messages and consumer groups.

    NAME/messages/REVISION-ID    the message, encoded by the client's codec
    NAME/groups/GROUP/position   the position of the last message copied to the group's queue
    NAME/groups/GROUP/...        the group's job queue, with the key layout of the `queue` module

A message's position is the create revision of its key, so positions increase and all subscribers
see the same order. When a consumer finds no unclaimed job in its group's queue, it copies the next
messages into the queue and advances the group's `position` key in one transaction. Only consumers
copy messages, so a group without consumers uses almost no space.

`petcd.client.blocking.recipes.topic` is generated from this file.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import suppress
from math import inf
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client.aio.leases import AsyncLease
from petcd.client.aio.recipes.context import RecipeContext, check_limits
from petcd.client.aio.recipes.queue import PRIORITY, Queue
from petcd.client.aio.recipes.writer import Writer
from petcd.client.requests import kv
from petcd.client.results import Event, KeyValue, Page
from petcd.client.transactions import Get, Key, Put, Txn

V = TypeVar("V")

PAGE_MESSAGES = 500
"""Messages per page when a subscriber replays retained messages."""
MOVED_MESSAGES, MOVED_BYTES = 50, 500_000
"""The maximum number of messages, and of value bytes, that one transaction copies to a consumer
group's queue. By default, the server allows 128 operations and 1.5 MB per transaction."""
SPARE_SHARE = 0.02
"""A publisher does not delete old messages on every publish. It waits until the topic has more than
`max_messages` * (1 + `SPARE_SHARE`) messages."""


class Message(Generic[V]):
    """A message yielded by `Topic.subscribe`.

    Attributes:
        position (int): The message's position, which increases with each message. Pass it as
            `after` to resume a subscription.
        pair (KeyValue): The message's key and value in the store.
    """

    def __init__(self, pair: KeyValue[V]) -> None:
        self.position = pair.create_revision
        self.pair = pair

    @property
    def value(self) -> V:
        """The published value. Raises `BadValue` if the client's codec cannot decode it."""
        return self.pair.value

    def __repr__(self) -> str:
        return f"Message({self.pair.raw_value!r:.60}, position={self.position})"


class Topic(Generic[V]):
    """A publish/subscribe topic, returned by `client.topic`. Tasks or threads may share it."""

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
        """The key prefix of the topic's messages."""
        self._writer = Writer(context, name, ttl)

    async def publish(self, value: V | str | bytes, *, timeout: float | None = None) -> int:
        """Publish a message. Internal retries never create a duplicate.

        Args:
            value: The message's payload, which the client's codec encodes.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The message's position.

        Raises:
            OutcomeUnknown: The write could not be confirmed in time. It may have been applied.
        """
        until = self._context.deadline(timeout)
        data = self._context.view.codec.encode(value)
        before = await self._page(Get(prefix=self.messages, count_only=True), until)
        age = await self._writer.expiry_lease(self._age_s, until)

        def publishing(lease: AsyncLease) -> Txn:
            key = f"{self.messages}{before.revision:016x}-{self._writer.new_name(lease)}"
            return Txn([], [Put(key, data, lease=age)])

        written = await self._writer.write(publishing, until)
        assert written is not None
        await self._trim(before.count + 1, until)
        return written.revision

    async def _trim(self, count: int, until: float) -> None:
        """Delete the oldest messages, down to `max_messages`. Errors are ignored.

        `count` is the current number of messages. Nothing is deleted unless `count` exceeds
        `max_messages` by more than the fraction `SPARE_SHARE`.
        """
        if count <= self._messages_max * (1 + SPARE_SHARE):
            return
        with suppress(e.ClientError):
            wanted = Get(prefix=self.messages, limit=count - self._messages_max, keys_only=True)
            oldest = await self._page(wanted, until)
            # Recompute how many messages exceed the limit, because another publisher may have
            # deleted old messages in the meantime.
            extra = min(oldest.count - self._messages_max, len(oldest))
            if extra > 0:
                end = oldest[extra - 1].key + "\0"
                left = until - self._context.io.now()
                await self._context.client.delete(start=self.messages, end=end, timeout=left)

    async def subscribe(self, after: int | None = None) -> AsyncIterator[Message[V]]:
        """Receive the topic's messages in order, until the client is closed.

        No message is delivered twice. A message is skipped only if it was trimmed or expired before
        the subscriber read it.

        Args:
            after: Start after this position. 0 replays all retained messages. `None` delivers only
                the messages published after iteration begins.

        Yields:
            Each message, with its position.
        """
        try:
            if after is None:
                after = (await self._page(Get(prefix=self.messages, count_only=True))).revision
            while True:
                page = await self.behind(after, PAGE_MESSAGES)
                for pair in page:
                    after = pair.create_revision
                    yield Message(self._context.with_codec(pair))
                if page.more:
                    continue
                watch = self._context.client.watch(
                    prefix=self.messages, revision=page.revision + 1, only="put"
                )
                try:
                    async with watch as events:
                        async for event in events:
                            after = event.revision
                            yield Message(event.kv)
                    return
                # The watch's next revision was compacted: read the retained messages with a range
                # request.
                except e.Compacted:
                    continue
        except e.ClientClosed:
            return

    async def behind(self, position: int, limit: int) -> Page[bytes]:
        """Read up to `limit` undecoded messages after `position`. For internal use."""
        wanted = Get(
            prefix=self.messages,
            min_create_revision=position + 1,
            sort="create_revision",
            limit=limit,
        )
        return await self._page(wanted)

    async def _page(self, wanted: Get, until: float = inf) -> Page[bytes]:
        return await self._context.send(kv.page(self._context.raw, wanted), until)

    def group(self, name: str, *, after: int | None = None, attempts: int = 5) -> Group[V]:
        """Join a consumer group. Each message is delivered to one member of the group.

        Args:
            name: The group's name.
            after: The position after which a new group starts. 0 includes all retained messages,
                and `None` only those published after the first pull. Ignored if the group already
                exists.
            attempts: Maximum number of deliveries of a message before it is dead-lettered.

        Returns:
            A queue whose jobs are the topic's messages, with at-least-once delivery.

        Example:
            ```python
            async with client.topic("news").group("billing", after=0) as group:
                async for message in group:
                    async with message:
                        print(message.value)
            ```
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

    async def close(self) -> None:
        """Revoke the lease that this object uses to deduplicate retries. Messages are kept."""
        await self._writer.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()

    def __repr__(self) -> str:
        return f"Topic({self._name!r})"


class Group(Queue[V]):
    """A consumer group, returned by `Topic.group`: a `Queue` whose jobs are a topic's messages."""

    _topic: Topic[V]
    _after: int | None

    def feed_from(self, topic: Topic[V], after: int | None) -> Self:
        """Use the messages of `topic` that follow position `after` as jobs. For internal use."""
        self._topic, self._after = topic, after
        self._watched = (self._watched[0], topic.messages[:-1] + "0")
        return self

    async def _free(self) -> tuple[list[KeyValue[bytes]], int]:
        while True:
            free, revision = await super()._free()
            if free or not await self._feed():
                return free, revision

    async def _feed(self) -> bool:
        """Copy the topic's next messages to the group's queue. Return False if there are none.

        Several consumers of the group may call this concurrently. A compare-and-swap on the group's
        position key lets only one of them succeed.
        """
        key = f"{self._name}/position"
        position = await self._context.send(kv.get(self._context.raw, key))
        if position is None:
            await self._begin(key)
            return True
        page = await self._topic.behind(int(position.raw_value), MOVED_MESSAGES)
        age = await self.writer.expiry_lease(self._age_s) if page else 0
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
            # It does not matter whether this transaction was applied if its response is lost: the
            # next call reads the group's position key again.
            with suppress(e.OutcomeUnknown):
                await self.writer.write(moved)
        return bool(jobs)

    async def _begin(self, key: str) -> None:
        after = self._after
        if after is None:
            after = (await self._page(Get(prefix=key, count_only=True))).revision
        first = Txn([Key(key).version == 0], [Put(key, b"%d" % after)])
        with suppress(e.OutcomeUnknown):
            await self.writer.write(first)

    def _may_be_work(self, event: Event[Any]) -> bool:
        if event.key.startswith(self._topic.messages):
            return event.kind == "put"
        return super()._may_be_work(event)
