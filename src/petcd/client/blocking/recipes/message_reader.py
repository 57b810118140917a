# Generated from petcd/client/aio/recipes/message_reader.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Reads a topic for one subscriber or consumer, and counts the messages that it has missed.

A key starts with the revision at which its publish began, and the message's position is a later
revision. Keys therefore sort only approximately by position. A reader lists them in *passes*, each
of which covers the messages up to one revision:

1. One filtered read finds the slow publishes, whose keys sort before the reader's position.
2. The other keys are listed in key order, a page at a time. Once a key that starts with the
   revision R is listed, so is every message up to the position R.

Each key is listed once, so a replay takes linear time. The values are read separately, from a
narrow range of keys, because a consumer needs only some of them.

The start of a pass compares the number of unread messages with the counter of `message_log`. A
message that is deleted during a pass is counted by the next pass.
"""

import re
from bisect import bisect_right
from contextlib import suppress
from operator import attrgetter
from typing import NamedTuple

from petcd.client import errors as e
from petcd.client.blocking.recipes.message_log import MessageLog, Published
from petcd.client.results import KeyValue, Page
from petcd.client.transactions import Get

_POSITION = attrgetter("create_revision")
_BEGAN = re.compile(r"/([0-9a-f]{16})-[^/]*\Z")


class Unread(NamedTuple):
    """The next messages after a position."""

    page: Page[bytes]
    passed: int | None
    """The number of messages published before `page`."""
    skipped: int
    """If messages were skipped and `page` is empty, continue after the revision of `page`."""


class _Pass:
    """The listed keys of the messages after the position `start`, up to `revision`."""

    def __init__(self, start: int, revision: int) -> None:
        self.start = start
        self.revision = revision
        self.keys: list[KeyValue[bytes]] = []
        """The listed keys in the order of their positions."""
        self.horizon = start
        """All messages up to this position are listed."""
        self.next_key = ""
        self.unlisted = 0
        """The number of keys after the last page."""

    def add(self, page: Page[bytes]) -> None:
        """Add the next page in key order."""
        self.keys += [pair for pair in page if self.start < pair.create_revision <= self.revision]
        self.keys.sort(key=_POSITION)
        self.unlisted = page.count - len(page)
        if not page.more:
            self.horizon = self.revision
            return
        last = page[-1]
        self.next_key = last.key + "\0"
        # A key that was copied from another cluster says nothing about positions in this cluster.
        if (found := _BEGAN.search(last.key)) and int(found[1], 16) < last.create_revision:
            self.horizon = min(int(found[1], 16), self.revision)

    def advance(self, position: int) -> None:
        """Forget the keys up to `position`."""
        del self.keys[: bisect_right(self.keys, position, key=_POSITION)]
        self.start = position

    @property
    def ready(self) -> int:
        """The number of keys before which no unlisted message can belong."""
        return bisect_right(self.keys, self.horizon, key=_POSITION)


class MessageReader:
    """The reads of one subscriber or consumer. Only one may run at a time.

    With a deadline of None, each request has the client's timeout.
    """

    def __init__(self, log: MessageLog) -> None:
        self._log = log
        self._pass: _Pass | None = None

    def read(self, position: int, passed: int | None, limit: int, until: float | None) -> Unread:
        """Read the messages after `position`, up to which `passed` messages were published."""
        while True:
            with suppress(e.Compacted):
                unread = self.keys(position, passed, limit, until)
                if not (keys := unread.page):
                    return unread
                if values := self.values(list(keys), keys.revision, until):
                    revision = keys.revision or values.revision
                    page = Page(list(values), revision=revision, count=0, more=keys.more)
                    return unread._replace(page=page)

    def keys(
        self,
        position: int,
        passed: int | None,
        limit: int,
        until: float | None,
        known: Published | None = None,
    ) -> Unread:
        """Like `read`, without the values. The later pages of a pass have the revision 0.

        A caller that has just read the counter passes it as `known`. Raises Compacted.
        """
        # A caller that has not advanced has discarded the last result, with its count of skipped
        # messages. A caller beyond the horizon was overtaken by other consumers.
        if (current := self._pass) and current.start < position <= current.horizon:
            current.advance(position)
            self._list(current, limit, 0, until)
            if keys := current.keys[: min(limit, current.ready)]:
                return Unread(Page(keys, revision=0, count=0, more=True), passed, 0)
        self._pass = None
        known = known if known and known.revision >= position else None
        return self._begin(position, passed, limit, until, known)

    def _begin(
        self,
        position: int,
        passed: int | None,
        limit: int,
        until: float | None,
        known: Published | None,
    ) -> Unread:
        log = self._log
        first = self._page(log.key_at(position), limit, known.revision if known else 0, until)
        # A response has the current revision, whichever revision was read.
        revision = known.revision if known else first.revision
        if known and known.messages and known.messages == passed and not first:
            return Unread(Page([], revision=revision, count=0, more=False), passed, 0)
        new = _Pass(position, revision)
        if position:
            new.keys += log.slow_publishes(position, revision, until)
        new.add(first)
        self._list(new, limit, revision, until)
        published = known.messages if known else log.published(revision, until)
        now_passed, skipped = None, 0
        if published is not None and passed is not None:
            now_passed = published - len(new.keys) - new.unlisted
            skipped = max(now_passed - passed, 0) if published else 0
        self._pass = new
        keys, more = new.keys[:limit], len(new.keys) > limit or new.horizon < revision
        return Unread(Page(keys, revision=revision, count=0, more=more), now_passed, skipped)

    def _list(self, current: _Pass, limit: int, revision: int, until: float | None) -> None:
        """List keys until `limit` of them are ready, or the pass is complete."""
        while current.ready < limit and current.horizon < current.revision:
            current.add(self._page(current.next_key, limit, revision, until))

    def _page(self, start: str, limit: int, revision: int, until: float | None) -> Page[bytes]:
        """The last keys of a page are beyond the horizon, so read more than `limit` keys."""
        log = self._log
        wanted = Get(start=start, end=log.end, keys_only=True, limit=2 * limit, revision=revision)
        return log.page(wanted, until)

    def values(
        self, keys: list[KeyValue[bytes]], revision: int, until: float | None
    ) -> Page[bytes]:
        """Download the messages of `keys`, which were read at `revision`. Raises Compacted.

        With revision 0, the result is empty if a message has been deleted in the meantime.
        """
        wanted = Get(
            start=min(pair.raw_key for pair in keys),
            end=max(pair.raw_key for pair in keys) + b"\0",
            min_create_revision=keys[0].create_revision,
            max_create_revision=keys[-1].create_revision,
            sort="create_revision",
            limit=len(keys),
            revision=revision,
        )
        page = self._log.page(wanted, until)
        if revision or [pair.key for pair in page] == [pair.key for pair in keys]:
            return page
        self._pass = None  # Messages are deleted faster than they are read.
        return Page([], revision=page.revision, count=0, more=True)
