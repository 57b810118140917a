"""Reads the retained messages of a topic, and counts those that a reader has missed.

Each publish rewrites the key `NAME/published`, whose version therefore counts the messages. A
reader knows how many of them it has passed. The others are either retained after its position, or
were deleted unread. Releases before 0.6.0 publish without counting, and a reader's role may not
cover the counter. The reader then looks for the missed messages in the store's history.

`petcd.client.blocking.recipes.message_log` is generated from this file.
"""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import replace
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.aio.recipes.context import RecipeContext, whole_number
from petcd.client.logger import LOGGER
from petcd.client.requests import kv, txn
from petcd.client.results import KeyValue, Page
from petcd.client.transactions import Get, Txn

ADVICE = "raise max_messages or max_age, or consume faster"
HISTORY_STEPS, HISTORY_TIME_SHARE = 20, 0.25
"""A count of missed messages reads at most this many revisions, in this share of the time left."""
_COUNTED = re.compile(r"-[0-9a-f]{8,}\Z")
"""Matches the key of a message that was counted. Earlier releases do not pad the last number."""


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


class Unread(NamedTuple):
    """The next messages after a position."""

    page: Page[bytes]
    passed: int
    """The number of messages published before `page`."""
    skipped: int


class MessageLog:
    """The messages of the topic `name`. A deadline of None means the client's timeout."""

    def __init__(self, context: RecipeContext[Any], name: str) -> None:
        self.name = name
        self.prefix = f"{name}/messages/"
        self.counter = f"{name}/published"
        self._context = context

    async def after(self, position: int, limit: int, until: float | None) -> Page[bytes]:
        """Read up to `limit` messages after `position`."""
        return await self._page(self._following(position, limit), until)

    def _following(self, position: int, limit: int) -> Get:
        return Get(
            prefix=self.prefix,
            min_create_revision=position + 1,
            sort="create_revision",
            limit=limit,
        )

    async def read(self, position: int, passed: int, limit: int, until: float) -> Unread:
        """Read the messages after `position`, up to which `passed` messages were published."""
        page = await self.after(position, limit, until)
        try:
            published = await self.published(page.revision, until)
        except e.Compacted:  # The next read counts the missed messages.
            return Unread(page, passed, 0)
        # `count` includes earlier messages. They are deleted first, so it is exact when the reader
        # has fallen behind the retention. The last page reveals any other deletions.
        now_passed = max(published - page.count, passed) if page.more else published - len(page)
        skipped = max(now_passed - passed, 0) if published else 0
        if position and page:
            is_counted = published and _COUNTED.search(page[0].key)
            if not is_counted or passed <= 0:  # Messages may also precede the first counted one.
                found, is_complete = await self._deleted_before(page, position, until)
                skipped = max(skipped, found)
                if not is_complete and not is_counted:
                    text = "a reader of %r may have skipped uncounted messages after position %d"
                    LOGGER.error(f"{text}; {ADVICE}", self.name, position)
        return Unread(page, now_passed, skipped)

    async def _deleted_before(
        self, page: Page[bytes], position: int, until: float
    ) -> tuple[int, bool]:
        """Count the messages between `position` and `page` in the store's history. Also return
        whether the count is complete.

        Each step counts the messages that existed just before the oldest known one was published,
        so no message is counted twice. Counting stops early on a slow link, where the read would
        otherwise time out on every retry.
        """
        io = self._context.io
        stop_at = io.now() + (until - io.now()) * HISTORY_TIME_SHARE
        oldest = await self._page(Get(prefix=self.prefix, keys_only=True, limit=1), until)
        if oldest and oldest[0].create_revision <= position:  # Older messages are deleted first.
            return 0, True
        deleted, first = 0, replace(self._following(position, 1), keys_only=True)
        with suppress(e.Compacted):
            for _ in range(HISTORY_STEPS):
                if (revision := page[0].create_revision - 1) == position:
                    return deleted, True
                if io.now() > stop_at:
                    break
                if not (page := await self._page(replace(first, revision=revision), until)):
                    return deleted, True
                deleted += await self.count_after(position, revision, until)
        return deleted, False

    async def published(self, revision: int, until: float | None) -> int:
        """Return the number of messages published up to `revision`. Raises Compacted."""
        counter = await self._counter(0, until)
        if counter is not None and counter.revision > revision:
            is_newer = counter.create_revision > revision
            counter = None if is_newer else await self._counter(revision, until)
        return 0 if counter is None else counter.version

    async def _counter(self, revision: int, until: float | None) -> KeyValue[bytes] | None:
        with suppress(e.PermissionDenied):  # A subscriber's role may cover only the messages.
            return next(iter(await self._page(Get(self.counter, revision=revision), until)), None)
        return None

    async def passed(self, position: int, reader: str, until: float) -> int:
        """Return the number of messages that a reader who starts after `position` does not want."""
        if position:
            with suppress(e.Compacted):
                return await self.published(position, until)
        while True:
            retained = await self._page(Get(prefix=self.prefix, count_only=True), until)
            with suppress(e.Compacted):
                unread = retained.count
                if position:
                    unread = await self.count_after(position, retained.revision, until)
                passed = await self.published(retained.revision, until) - unread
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
        middle, keys = f"{self.prefix}{position:016x}", Get(keys_only=True, revision=revision)
        reads = [
            replace(keys, start=self.prefix, end=middle, min_create_revision=position + 1),
            replace(
                keys, start=middle, end=self.prefix[:-1] + "0", max_create_revision=position or 1
            ),
        ]
        call = txn.transaction(self._context.raw, Txn([], reads))
        late, early = (await self._context.send(call, until)).responses
        return int(early.count) - len(early) + len(late)

    async def _page(self, wanted: Get, until: float | None) -> Page[bytes]:
        return await self._context.send(kv.page(self._context.raw, wanted), until)


def report_skipped(reader: str, count: int) -> None:
    """Log lost messages as an error, because errors are printed by default."""
    if count:
        LOGGER.error("%s skipped %d message(s) that were deleted unread; %s", reader, count, ADVICE)
