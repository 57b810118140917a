"""Keeps a topic within its limit on the number of messages.

| Limit | Deletes | If a group has not read the oldest messages |
| --- | --- | --- |
| `max_messages` | The oldest messages | The group skips them |
| `capacity`, the default | The oldest messages that all groups have read | A publish is rejected |

A deletion for `capacity` is safe, because a group's position only advances, and the transaction
requires that no group is new and that no message in its range is after the lowest position. The
rejection is not atomic with the publish, so concurrent publishes can exceed `capacity`.

`petcd.client.blocking.recipes.retention` is generated from this file.
"""

from collections.abc import Iterable
from itertools import takewhile
from shlex import join
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.aio.recipes.context import RecipeContext, check_limits
from petcd.client.aio.recipes.group_list import GroupList
from petcd.client.aio.recipes.key_count import Bound
from petcd.client.aio.recipes.message_log import MessageLog
from petcd.client.codecs import to_text
from petcd.client.requests import txn
from petcd.client.transactions import Comparison, Delete, Get, Key, Txn

CAPACITY = 10_000
GROUP_JOBS_MAX = 100_000
"""A group whose consumers fail keeps a copy of each message that it reads. With this many copies,
it counts as not having read any message. The number is the default `max_jobs` of a queue."""
SPARE_SHARE = 0.02
"""A publisher does not delete old messages on every publish. It waits until the topic exceeds its
limit by this share."""
OVERSIZE_SHARE, OVERSIZE_DELETIONS = 0.1, 2
"""A topic that exceeds `capacity` by this share was filled with another limit. It loses only this
many messages per publish, so that one publish with default arguments cannot empty it."""


class Limit(NamedTuple):
    """How many messages a topic retains."""

    messages: int
    spares_unread: bool
    """Whether the limit is a `capacity`, and not `max_messages`."""


def limit_of(*, capacity: int | None, max_messages: int | None) -> Limit:
    """Return the limit that the arguments of `client.topic` select. Raises InvalidArgument."""
    if max_messages is None:
        capacity = CAPACITY if capacity is None else capacity
        check_limits(capacity=capacity)
        return Limit(capacity, spares_unread=True)
    if capacity is not None:
        raise e.invalid("capacity and max_messages exclude each other: pass only one of them")
    check_limits(max_messages=max_messages)
    return Limit(max_messages, spares_unread=False)


class Retention:
    """Applies a limit to one topic."""

    def __init__(self, context: RecipeContext[Any], log: MessageLog, limit: Limit) -> None:
        self.trim_above = limit.messages * (1 + SPARE_SHARE)
        self._context = context
        self._log = log
        self._limit = limit
        self._groups = GroupList(context, log)

    async def rejection(self, retained: Bound, until: float) -> str:
        """Return why the topic is full, or "" if it accepts a message. Raises ClientError."""
        if not self._limit.spares_unread or retained.keys <= self.trim_above:
            return ""
        try:
            positions = (await self._groups.read(until)).positions
        except e.PermissionDenied:
            return (
                "the topic is full, and this user cannot check which messages its consumer groups "
                f"have read; grant read permission on the prefix {self._groups.prefix!r}, or set "
                "max_messages to delete the oldest messages regardless"
            )
        if crowded := await self._crowded(positions, until):
            group, problem = crowded[0], f"at least {GROUP_JOBS_MAX} unfinished or dead messages"
            advice = "finish, revive or purge them"
        elif not positions:
            return ""
        else:
            group = min(positions, key=positions.__getitem__)
            unread = await self._log.count_after(positions[group], 0, until)
            if unread < self._limit.messages:
                return ""
            problem = f"{unread} unread messages (capacity={self._limit.messages})"
            advice = "run the group's consumers"
        topic = to_text(self._context.raw.key(self._log.name))
        return (
            f"the topic is full, because the consumer group {group!r} has {problem}; {advice}, or "
            f"delete the group with: {join(['petcd', 'topic', 'delete-group', topic, group])}"
        )

    async def _crowded(self, names: Iterable[str], until: float) -> list[str]:
        """Return the groups that have too many jobs."""
        return [x for x in names if await self._groups.count_jobs(x, until) >= GROUP_JOBS_MAX]

    async def trim(self, calls: list[None], until: float) -> list[None]:
        """Delete the oldest messages, if the topic is over its limit after these publishes."""
        log, limit = self._log, self._limit
        oldest = await log.page(Get(prefix=log.prefix, limit=1, keys_only=True), until)
        if oldest.count <= self.trim_above:
            return calls
        extra = int(oldest.count - limit.messages)
        if limit.spares_unread and extra > limit.messages * OVERSIZE_SHARE:
            extra = min(extra, OVERSIZE_DELETIONS * len(calls))
        if extra > 1:
            oldest = await log.page(Get(prefix=log.prefix, limit=extra, keys_only=True), until)
        # Another publisher may have deleted old messages in the meantime.
        keys, when = list(oldest)[: max(int(oldest.count - limit.messages), 0)], list[Comparison]()
        if keys and limit.spares_unread:
            groups = await self._groups.read(until)
            if await self._crowded(groups.positions, until):
                return calls  # The topic stays over its limit, so `rejection` checks the groups.
            read = min(groups.positions.values(), default=oldest.revision)
            if keys := list(takewhile(lambda pair: pair.create_revision <= read, keys)):
                deleted = Key(start=log.prefix, end=keys[-1].key + "\0")
                when = [groups.is_complete, deleted.create_revision < read + 1]
        if keys:
            deleting = Txn(when, [Delete(start=log.prefix, end=keys[-1].key + "\0")])
            await self._context.once(txn.transaction(self._context.raw, deleting), until)
        return calls
