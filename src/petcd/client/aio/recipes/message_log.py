"""The retained messages of a topic, and the number of published messages.

Each publish rewrites the key `NAME/writers/published`, whose version therefore counts the messages.
A reader knows how many of them it has passed. The others are either retained after its position, or
were deleted unread. If a reader's role does not cover the counter, the published and passed counts
are None.

`petcd.client.blocking.recipes.message_log` is generated from this file.
"""

from contextlib import suppress
from dataclasses import replace
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.aio.recipes.context import RecipeContext, whole_number
from petcd.client.logger import LOGGER
from petcd.client.requests import kv
from petcd.client.results import Page
from petcd.client.transactions import Get

ADVICE = "raise max_messages or max_age, or consume faster"


class Published(NamedTuple):
    """The number of messages that were published up to a revision."""

    messages: int | None
    revision: int


class Start:
    """The position after which a subscription or a new group starts.

    If `after` is None, the position is the store's revision, which is requested immediately.
    """

    def __init__(self, context: RecipeContext[Any], key: str, after: int | None) -> None:
        self._context = context
        self._key = key
        self._after = None if after is None else max(whole_number("after", after), 0)
        self._requested = context.start(self._request) if after is None else None

    async def _request(self) -> None:
        with suppress(e.ClientError):  # `position` tries again, and reports the error.
            self._after = await self._context.revision(self._key)

    async def position(self, until: float) -> int:
        """Return the position. Raises ClientError."""
        if self._after is None and self._requested is not None:
            await self._context.wait(self._requested, until)
            self._requested = None
        if self._after is None:
            self._after = await self._context.revision(self._key, until)
        return self._after


class MessageLog:
    """The messages of the topic `name`. A deadline of None means the client's timeout."""

    def __init__(self, context: RecipeContext[Any], name: str) -> None:
        self.name = name
        self.prefix = f"{name}/messages/"
        self.end = f"{name}/messages0"
        self.counter = f"{name}/writers/published"
        self.new_groups = f"{name}/writers/groups"
        """The key that each new group rewrites (see `group_list`)."""
        self._context = context

    def key_at(self, revision: int) -> str:
        """Return the start of the keys whose publishes began at `revision`."""
        return f"{self.prefix}{revision:016x}"

    async def slow_publishes(
        self, position: int, revision: int, until: float | None
    ) -> Page[bytes]:
        """List the messages after `position` whose publishes began before it."""
        before = Get(start=self.prefix, end=self.key_at(position), revision=revision)
        wanted = replace(before, min_create_revision=position + 1, keys_only=True)
        return await self.page(wanted, until)

    async def published(self, revision: int, until: float | None) -> int | None:
        """Return the number of messages published up to `revision`. Raises Compacted."""
        with suppress(e.PermissionDenied):
            return await self._published(revision, until)
        return None

    async def _published(self, revision: int, until: float | None) -> int:
        counter = await self.page(Get(self.counter), until)
        if not counter or counter[0].create_revision > revision:
            return 0
        if counter[0].revision > revision:
            counter = await self.page(Get(self.counter, revision=revision), until)
        return counter[0].version if counter else 0

    async def passed(self, position: int, reader: str, until: float | None) -> int | None:
        """Return the number of messages that a reader who starts after `position` does not want."""
        with suppress(e.PermissionDenied):
            return await self._passed(position, reader, until)
        return None

    async def _passed(self, position: int, reader: str, until: float | None) -> int:
        if position:
            with suppress(e.Compacted):
                return await self._published(position, until)
        while True:
            retained = await self.page(Get(prefix=self.prefix, count_only=True), until)
            with suppress(e.Compacted):
                unread = retained.count
                if position:
                    unread = await self.count_after(position, retained.revision, until)
                passed = await self._published(retained.revision, until) - unread
                break
        if position and passed > 0 and unread == retained.count:
            text = "%s may have skipped up to %d message(s): position %d is no longer retained; %s"
            LOGGER.error(text, reader, passed, position, ADVICE)
        return passed

    async def count_after(self, position: int, revision: int, until: float | None) -> int:
        """Count the messages after `position` that were retained at `revision`.

        A count ignores filters. Keys sort almost by position, so count by key, and list only the
        messages on the wrong side.
        """
        late = await self.slow_publishes(position, revision, until)
        after = Get(start=self.key_at(position), end=self.end, keys_only=True, revision=revision)
        early = await self.page(replace(after, max_create_revision=position or 1), until)
        return early.count - len(early) + len(late)

    async def page(self, wanted: Get, until: float | None) -> Page[bytes]:
        """Send one read."""
        return await self._context.send(kv.page(self._context.raw, wanted), until)


def advanced(passed: int | None, messages: int) -> int | None:
    """Return the number of messages that a reader has passed after it has read `messages` more."""
    return None if passed is None else passed + messages


def report_skipped(reader: str, count: int) -> None:
    """Log lost messages as an error, because errors are printed by default."""
    if count:
        LOGGER.error("%s skipped %d message(s) that were deleted unread; %s", reader, count, ADVICE)
