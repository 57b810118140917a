# Generated from petcd/client/aio/recipes/topic.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Publish/subscribe with retained messages and consumer groups.

    NAME/messages/REVISION-ID    the message, encoded by the topic's codec
    NAME/writers/published       a key whose version counts the messages (see `message_log`)
    NAME/groups/GROUP/...        a consumer group (see `group`)

A message's position is the create revision of its key, so positions increase and all subscribers
see the same order. `retention` deletes the oldest messages.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Self

from petcd.client import errors as e
from petcd.client.blocking.items import guard_block, guarded_exit
from petcd.client.blocking.lifecycle import Stateful
from petcd.client.blocking.recipes.context import RecipeContext, check_limits, check_name
from petcd.client.blocking.recipes.continuity import Continuity, record
from petcd.client.blocking.recipes.group import Group as Group
from petcd.client.blocking.recipes.group_list import GroupList
from petcd.client.blocking.recipes.message_log import MessageLog, Start, advanced, report_skipped
from petcd.client.blocking.recipes.message_reader import MessageReader
from petcd.client.blocking.recipes.publisher import Publisher
from petcd.client.blocking.recipes.retention import limit_of
from petcd.client.blocking.recipes.waiting import Wait, WaitOver, Waits
from petcd.client.durations import Duration, to_seconds
from petcd.client.logger import LOGGER
from petcd.client.results import KeyValue
lazy from petcd.client.blocking.lifecycle import Status

PAGE_MESSAGES = 500
"""Messages per page when a subscriber replays retained messages."""
_RESTARTED = (
    "%s restarts with the oldest retained message: position %d is from a history that the cluster "
    "no longer has, as after a reset or restore"
)


class Message[V]:
    """A message yielded by `Topic.subscribe`.

    Attributes:
        position (int): The message's position, which increases with each message. Pass it as
            `after` to resume a subscription.
        pair (KeyValue): The message's key and value in the store.
        skipped (int): How many messages the subscriber has newly missed, because they were deleted
            before it read them.
    """

    def __init__(self, pair: KeyValue[V], skipped: int = 0) -> None:
        self.skipped = skipped
        self.position = pair.create_revision
        self.pair = pair

    @property
    def value(self) -> V:
        """The published value. Raises `BadValue` if the topic's codec cannot decode it."""
        return self.pair.value

    def __repr__(self) -> str:
        return f"Message({self.pair.raw_value!r:.60}, position={self.position})"


def _retry[T](wait: Wait, read: Callable[[None], T]) -> T:
    """Retry a read of several requests. On a slow link, they would never fit into one timeout."""
    return wait.retry(lambda _: read(None))


class Topic[V](Stateful):
    """A publish/subscribe topic, returned by `client.topic`. Tasks or threads may share it."""

    def __init__(
        self,
        context: RecipeContext[V],
        name: str,
        *,
        ttl: float,
        capacity: int | None,
        max_messages: int | None,
        max_age: float,
    ) -> None:
        check_name(name)
        check_limits(max_age=max_age)
        limit = limit_of(capacity=capacity, max_messages=max_messages)
        self._context = context
        self._name = name
        self._ttl = ttl
        self._messages_max = limit.messages
        self._age_s = max_age
        if not name:  # `publish` would delete the oldest keys with the prefix /messages/.
            raise e.invalid("the name of a topic cannot be empty")
        self._log = MessageLog(context, name)
        self.messages = self._log.prefix
        """The key prefix of the topic's messages."""
        self._publisher = Publisher(context, self._log, ttl=ttl, limit=limit, max_age=max_age)
        self._groups = GroupList(context, self._log)
        self._subscriptions = Waits(context)
        self._closes = 0
        self._idle: Status = "starting", None
        """The status while there is no subscription."""

    def _status(self) -> Status:
        waits = [wait for wait in self._subscriptions.own() if not wait.is_ended]
        return max(waits, key=lambda wait: wait.error is not None).status() if waits else self._idle

    def publish(self, value: V | str | bytes, *, timeout: Duration | None = None) -> int:
        """Publish a message. Internal retries never create a duplicate.

        Concurrent calls share the server's commits, and may get their positions in any order.

        Args:
            value: The message's payload, which the topic's codec encodes.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The message's position.

        Raises:
            ResourceExhausted: A consumer group has `capacity` unread messages, or 100,000
                unfinished or dead ones. The error names the group.
            OutcomeUnknown: The write could not be confirmed in time. It may have been applied.
        """
        until = self._context.deadline(timeout)
        closes = self._closes
        position = self._publisher.publish(self._context.view.codec.encode(value), until)
        if closes == self._closes:
            self._idle = "running", None
        return position

    def subscribe(self, after: int | None = None) -> Iterator[Message[V]]:
        """Receive the topic's messages in order, until the topic or the client is closed.

        No message is delivered twice. A message is skipped only if it was trimmed or expired before
        the subscriber read it, which is logged and counted in `Message.skipped`. If the cluster is
        reset or restored from a snapshot, the subscription starts again with the oldest
        retained message.

        Args:
            after: Start after this position. 0 replays all retained messages. `None` delivers only
                the messages published after this call. A position after the cluster's current
                revision counts as a reset.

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
            after = wait.retry(start.position)
            seen = Continuity(self._context, wait, self.messages, after)
            passed, skipped, reader = None, 0, MessageReader(self._log)
            while True:
                try:
                    if passed is None:
                        passed = _retry(wait, partial(self._log.passed, after, wait.what))
                    read = partial(reader.read, after, passed, PAGE_MESSAGES)
                    page, passed, missed = _retry(wait, read)
                    wait.running()
                    if not seen.holds():  # A reset or restored cluster reuses positions.
                        LOGGER.error(_RESTARTED, wait.what, after)
                        after, passed = 0, None
                        seen = Continuity(self._context, wait, self.messages, after)
                        continue
                    skipped += missed
                    report_skipped(wait.what, missed)
                    if missed and not page:
                        after = page.revision
                    for pair in page:
                        wait.check()
                        seen.last = pair
                        yield Message(self._context.with_codec(pair), skipped)
                        after, passed, skipped = pair.create_revision, advanced(passed, 1), 0
                    if page.more:
                        continue
                    watch = self._context.client.watch(
                        prefix=self.messages, revision=page.revision + 1, only="put"
                    )
                    # If the watch's next revision is compacted, read the retained messages instead.
                    with wait.watching(watch), suppress(e.Compacted):
                        record(watch._history, self._context, seen.last)
                        for event in watch:
                            after, seen.last = event.revision, event.kv
                            yield Message(self._context.with_codec(event.kv), skipped)
                            passed, skipped = advanced(passed, 1), 0
                except e.ClientError as error:
                    wait.recover(error)
        except e.ClientClosed, WaitOver:
            return
        finally:
            self._subscriptions.remove(wait)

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
        check_name(name)
        queue = f"{self._groups.prefix}{name}"
        return Group(
            self._context,
            queue,
            ttl=self._ttl,
            attempts=attempts,
            max_jobs=self._messages_max,
            max_age=self._age_s,
            retry_delay=to_seconds(retry_delay),
        ).feed_from(self, after)

    def groups(self) -> list[str]:
        """Return the sorted names of the topic's consumer groups."""
        return sorted((self._groups.read(None)).positions)

    def delete_group(self, name: str) -> bool:
        """Delete a consumer group with its unfinished and dead jobs. The topic keeps its messages.

        Stop the group's consumers first, because a running consumer creates the group again.

        Args:
            name: The group's name.

        Returns:
            Whether the group existed.
        """
        return self._groups.delete(name, self._context.deadline(None))

    def close(self) -> None:
        """End this object's subscriptions, and revoke the lease that it uses to deduplicate
        retries. Messages are kept."""
        self._closes += 1
        self._idle = "closed", None
        try:
            self._subscriptions.end()
        finally:
            self._publisher.writers.owner.close()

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
