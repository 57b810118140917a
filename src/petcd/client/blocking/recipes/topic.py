# Generated from petcd/client/aio/recipes/topic.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Publish/subscribe with retained messages and consumer groups.

    NAME/messages/REVISION-ID    the message, encoded by the client's codec
    NAME/groups/GROUP/position   the position of the last message copied to the group's queue
    NAME/groups/GROUP/...        the group's job queue, with the key layout of the `queue` module

A message's position is the create revision of its key, so positions increase and all subscribers
see the same order. When a consumer finds no unclaimed job in its group's queue, it copies the next
messages into the queue and advances the group's `position` key in one transaction. Only consumers
copy messages, so a group without consumers uses almost no space.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client.blocking.items import guard_block, guarded_exit
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.batching import BATCH_BYTES, BATCH_CALLS
from petcd.client.blocking.recipes.context import RecipeContext, check_limits
from petcd.client.blocking.recipes.key_count import KeyCount
from petcd.client.blocking.recipes.queue import PRIORITY, Queue
from petcd.client.blocking.recipes.waiting import Wait, WaitOver, Waits
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.durations import Duration, to_seconds
from petcd.client.requests import kv, txn
from petcd.client.results import Event, KeyValue, Page
from petcd.client.transactions import Get, Key, Put, Txn

V = TypeVar("V")

PAGE_MESSAGES = 500
"""Messages per page when a subscriber replays retained messages."""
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


class Start:
    """The position after which a subscription or a new group starts.

    If `after` is None, the position is the store's revision, which is requested immediately.
    """

    def __init__(self, context: RecipeContext[Any], key: str, after: int | None) -> None:
        self._context = context
        self._key = key
        self._after = after
        self._requested = context.start(self._request) if after is None else None

    def _request(self) -> None:
        with suppress(e.ClientError):  # `position` tries again, and reports the error.
            self._after = self._context.revision(self._key)

    def position(self, until: float) -> int:
        """Return the position. Raises ClientError."""
        if self._after is None and self._requested is not None:
            self._context.wait(self._requested, until)
            self._requested = None
        if self._after is None:
            self._after = self._context.revision(self._key, until)
        return self._after


class Topic(Generic[V]):
    """A publish/subscribe topic, returned by `client.topic`. Tasks or threads may share it."""

    def __init__(
        self, context: RecipeContext[V], name: str, *, ttl: float, max_messages: int, max_age: float
    ) -> None:
        check_limits(max_messages=max_messages, max_age=max_age)
        self._context = context
        self._name = name
        self._ttl = ttl
        self._messages_max = max_messages
        self._age_s = max_age
        if not name:  # `publish` would delete the oldest keys with the prefix /messages/.
            raise e.invalid("the name of a topic cannot be empty")
        self.messages = f"{name}/messages/"
        """The key prefix of the topic's messages."""
        self._writer = Writer(context, name, ttl)
        self._count = KeyCount(context, self.messages, 1)
        self._subscriptions = Waits(context)
        self._closes = 0

    def publish(self, value: V | str | bytes, *, timeout: Duration | None = None) -> int:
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
        before = self._count.read(self._messages_max * (1 + SPARE_SHARE) - 1, until)

        def publishing(age: int, lease: Lease) -> Txn:
            key = f"{self.messages}{before.revision:016x}-{self._writer.new_name(lease)}"
            return Txn([], [Put(key, data, lease=age)])

        written = self._writer.write_expiring(publishing, self._age_s, until)
        assert written is not None
        self._trim(before.keys + 1, until)
        return written.revision

    def _trim(self, count: int, until: float) -> None:
        """Delete the oldest messages, down to `max_messages`. Errors are ignored.

        `count` is the current number of messages. Nothing is deleted unless `count` exceeds
        `max_messages` by more than the fraction `SPARE_SHARE`.
        """
        if count <= self._messages_max * (1 + SPARE_SHARE):
            return
        with suppress(e.ClientError):
            wanted = Get(prefix=self.messages, limit=count - self._messages_max, keys_only=True)
            oldest = self._page(wanted, until)
            # Recompute how many messages exceed the limit, because another publisher may have
            # deleted old messages in the meantime.
            extra = min(oldest.count - self._messages_max, len(oldest))
            if extra > 0:
                end = oldest[extra - 1].key + "\0"
                left = until - self._context.io.now()
                self._context.client.delete(start=self.messages, end=end, timeout=left)

    def subscribe(self, after: int | None = None) -> Iterator[Message[V]]:
        """Receive the topic's messages in order, until the topic or the client is closed.

        No message is delivered twice. A message is skipped only if it was trimmed or expired before
        the subscriber read it. If the cluster is reset or restored to an earlier revision, the
        subscription starts again with the oldest retained message.

        Args:
            after: Start after this position. 0 replays all retained messages. `None` delivers only
                the messages published after this call.

        Returns:
            An iterator over the messages, each with its position.
        """
        return self._receive(Start(self._context, self.messages, after), self._closes)

    def _receive(self, start: Start, closes: int) -> Iterator[Message[V]]:
        wait = Wait(self._context, what=f"the subscription to {self._name!r}")
        try:
            self._subscriptions.add(wait, has_cleanup=False)
            if closes != self._closes:  # The topic was closed before the first read.
                return
            after, reached = wait.retry(start.position), 0
            while True:
                try:
                    page = wait.retry(partial(self.behind, after, PAGE_MESSAGES))
                    wait.running()
                    if page.revision < reached:  # A reset or restored cluster reuses positions.
                        after = reached = 0
                        continue
                    reached = page.revision
                    for pair in page:
                        wait.check()
                        after = pair.create_revision
                        yield Message(self._context.with_codec(pair))
                    if page.more:
                        continue
                    watch = self._context.client.watch(
                        prefix=self.messages, revision=page.revision + 1, only="put"
                    )
                    # If the watch's next revision is compacted, read the retained messages instead.
                    with wait.watching(watch), suppress(e.Compacted):
                        for event in watch:
                            after = reached = event.revision
                            yield Message(event.kv)
                except e.ClientError as error:
                    wait.recover(error)
        except (e.ClientClosed, WaitOver):
            return
        finally:
            self._subscriptions.remove(wait)

    def behind(self, position: int, limit: int, until: float | None = None) -> Page[bytes]:
        """Read up to `limit` undecoded messages after `position`. For internal use."""
        wanted = Get(
            prefix=self.messages,
            min_create_revision=position + 1,
            sort="create_revision",
            limit=limit,
        )
        return self._page(wanted, until)

    def _page(self, wanted: Get, until: float | None) -> Page[bytes]:
        return self._context.send(kv.page(self._context.raw, wanted), until)

    def group(
        self, name: str, *, after: int | None = None, attempts: int = 5, retry_delay: Duration = 2
    ) -> Group[V]:
        """Join a consumer group. Each message is delivered to one member of the group.

        Args:
            name: The group's name.
            after: The position after which a new group starts. 0 includes all retained messages,
                and `None` only those published after this call. Ignored if the group already
                exists.
            attempts: Maximum number of deliveries of a message before it is dead-lettered.
            retry_delay: Seconds before a job whose `with` block raised an exception is delivered
                again. The delay doubles with each attempt, up to 5 minutes. 0 disables it.

        Returns:
            A queue whose jobs are the topic's messages, with at-least-once delivery.

        Example:
            ```python
            with client.topic("news").group("billing", after=0) as group:
                for message in group:
                    with message:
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
            retry_delay=to_seconds(retry_delay),
        ).feed_from(self, after)

    def close(self) -> None:
        """End this object's subscriptions, and revoke the lease that it uses to deduplicate
        retries. Messages are kept."""
        self._closes += 1
        try:
            self._subscriptions.end()
        finally:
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
        return f"Topic({self._name!r})"


class Group(Queue[V]):
    """A consumer group, returned by `Topic.group`: a `Queue` whose jobs are a topic's messages."""

    _topic: Topic[V]
    _start: Start

    def feed_from(self, topic: Topic[V], after: int | None) -> Self:
        """Use the messages of `topic` that follow position `after` as jobs. For internal use."""
        self._topic, self._start = topic, Start(self._context, f"{self._name}/position", after)
        self._watched = (self._watched[0], topic.messages[:-1] + "0")
        return self

    def __enter__(self) -> Self:
        # Create the group now, so that it keeps its position even if this consumer never pulls.
        with suppress(*e.TRANSIENT):
            self._position(self._context.deadline(None))
        return super().__enter__()

    def _free(self, until: float) -> tuple[list[KeyValue[bytes]], int]:
        while True:
            free, revision = super()._free(until)
            if free or not self._feed(until):
                return free, revision

    def _feed(self, until: float) -> bool:
        """Copy the topic's next messages to the group's queue. Return False if there are none.

        Several consumers of the group may call this concurrently. A compare-and-swap on the group's
        position key lets only one of them succeed.
        """
        position = self._position(until)
        key = position.key
        page = self._topic.behind(int(position.raw_value), BATCH_CALLS, until)
        age = self.writer.expiry_lease(self._age_s, until) if page else 0
        jobs: list[Put] = []
        moved_bytes, last = 0, 0
        for pair in page:
            moved_bytes += len(pair.raw_value)
            if jobs and moved_bytes > BATCH_BYTES:
                break
            last = pair.create_revision
            jobs.append(Put(f"{self._jobs}{PRIORITY:03}/{last:016x}", pair.raw_value, lease=age))
        if jobs:
            moved = Txn(
                [Key(key).revision == position.revision],
                [*jobs, Put(key, b"%d" % last), self.writer.headroom()],
            )
            # It does not matter whether this transaction was applied if its response is lost: the
            # next call reads the group's position key again. It also replaces a missing lease.
            with suppress(e.OutcomeUnknown, e.NotFound):
                self.writer.write(moved, until)
        return bool(jobs)

    def _position(self, until: float) -> KeyValue[bytes]:
        """Return the group's position key, and create the key if the group is new."""
        key, raw = f"{self._name}/position", self._context.raw
        while (position := self._context.send(kv.get(raw, key), until)) is None:
            after = self._start.position(until)
            if after and after > self._context.revision(key, until):
                after = 0  # The position is from before a reset of the cluster.
            first = Put(key, b"%d" % after)
            self._context.send(txn.create(raw, first), until)
        return position

    def _may_be_work(self, event: Event[Any]) -> bool:
        if event.key.startswith(self._topic.messages):
            return event.kind == "put"
        return super()._may_be_work(event)
