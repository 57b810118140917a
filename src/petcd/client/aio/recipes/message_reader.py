"""Reads a topic for one subscriber or consumer, and counts the messages that it has missed.

A key has the revision at which its publish began, and a publisher before 0.6.0 can commit it at any
later time without leaving another trace. Only a scan of all retained keys is sure to find such a
message. A reader therefore scans keys without their values, and remembers more of them with each
scan, so a backlog takes a few scans in total. It reads the values from a narrow range of keys.
That costs a second request, but etcd would load every retained value for a scan with values.

The counter of `message_log` omits the messages of such publishers, and a reader's role may not
cover it. A reader whose position is no longer retained therefore also counts in the history.

A position advances only over keys from a scan. A consumer group omits scans that would probably
find nothing, which can delay the message of such a publisher but cannot lose it.

`petcd.client.blocking.recipes.message_reader` is generated from this file.
"""

import re
from bisect import bisect_right
from contextlib import suppress
from dataclasses import replace
from math import inf
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.message_log import ADVICE, MessageLog, Published
from petcd.client.logger import LOGGER
from petcd.client.requests import txn
from petcd.client.results import KeyValue, Page
from petcd.client.transactions import Get, Txn

SCAN_GROWTH, SCAN_KEYS_MAX = 4, 1000
"""A scan returns this multiple of the messages that the reader has downloaded since its last."""
SCAN_S = 10
"""How long after a scan a group that seems up to date omits further scans."""
SMALL_TOPIC = 100
"""A topic with at most this many messages is always scanned."""
HISTORY_TIME_SHARE = 0.25
"""The share of the time left in which a count in the history has to end."""
REPLAY_MAX = 1000
"""If the counter reports more missed messages, they are not downloaded to look for others."""
PROBES = 12
"""The number of revisions at which one request looks for messages that have all been deleted."""
_COUNTED = re.compile(r"-0[0-9a-f]{7}\Z")
"""Matches the key of a message that was counted. Earlier releases do not pad the last number."""
_UNCOUNTED = "a reader of %r may have skipped uncounted messages after position %d; %s"


class Unread(NamedTuple):
    """The next messages after a position."""

    page: Page[bytes]
    passed: int | None
    """The number of messages published before `page`."""
    skipped: int
    """If messages were skipped and `page` is empty, continue after the revision of `page`."""


def _is_counted(message: KeyValue[bytes]) -> bool:
    return bool(_COUNTED.search(message.key))


class MessageReader:
    """The reads of one subscriber or consumer. Only one may run at a time.

    With a deadline of None, each request has the client's timeout.
    """

    def __init__(self, context: RecipeContext[Any], log: MessageLog) -> None:
        self._context = context
        self._log = log
        self._ahead: list[KeyValue[bytes]] = []
        """The keys from the last scan, in the order of their positions."""
        self._downloaded = 0
        self._scan_at = -inf
        self._probed = 0

    async def read(
        self, position: int, passed: int | None, limit: int, until: float | None
    ) -> Unread:
        """Read the messages after `position`, up to which `passed` messages were published."""
        while True:
            with suppress(e.Compacted):
                unread = await self.keys(position, passed, limit, until)
                if not (keys := unread.page):
                    return unread
                if values := await self.values(list(keys), keys.revision, until):
                    revision = keys.revision or values.revision
                    page = Page(list(values), revision=revision, count=0, more=keys.more)
                    return unread._replace(page=page)

    async def keys(
        self,
        position: int,
        passed: int | None,
        limit: int,
        until: float | None,
        known: Published | None = None,
    ) -> Unread:
        """Like `read`, without the values. Keys from an earlier scan have a page at revision 0.

        A caller that has just read the counter passes it as `known`. Raises Compacted.
        """
        index = bisect_right(self._ahead, position, key=lambda pair: pair.create_revision)
        if index and (keys := self._ahead[index : index + limit]):
            return Unread(Page(keys, revision=0, count=0, more=True), passed, 0)
        known = known if known and known.revision >= position else None
        if known and await self._seems_up_to_date(position, passed, known, until):
            return Unread(Page([], revision=known.revision, count=0, more=False), passed, 0)
        return await self._scan(position, passed, limit, until, known)

    async def _seems_up_to_date(
        self, position: int, passed: int | None, known: Published, until: float | None
    ) -> bool:
        """Return whether neither the counter nor the newest keys show an unread message."""
        if passed is None or passed != known.messages or self._context.io.now() >= self._scan_at:
            return False
        start, end = f"{self._log.prefix}{position:016x}", self._log.prefix[:-1] + "0"
        newest = Get(start=start, end=end, min_create_revision=position + 1, keys_only=True)
        return not await self._log.page(replace(newest, limit=1), until)

    async def _scan(
        self,
        position: int,
        passed: int | None,
        limit: int,
        until: float | None,
        known: Published | None,
    ) -> Unread:
        log, size = self._log, max(min(SCAN_GROWTH * self._downloaded, SCAN_KEYS_MAX), limit)
        self._downloaded = 0  # A scan that times out is retried with the smallest size.
        revision = known.revision if known else 0
        wanted = replace(log.following(position - 1, size + 1), keys_only=True, revision=revision)
        scan = await log.page(wanted, until)
        if known:  # A response has the current revision, whichever revision was read.
            scan = Page(list(scan), revision=known.revision, count=scan.count, more=scan.more)
        keys = [pair for pair in scan if pair.create_revision > position]
        published = known.messages if known else await log.published(scan.revision, until)
        now_passed, skipped = None, 0
        if published is not None and passed is not None:
            # `count` includes earlier messages. They are deleted first, so it is exact when the
            # reader has fallen behind the retention. The last page reveals any other deletions.
            now_passed = max(published - scan.count, passed) if scan.more else published - len(keys)
            skipped = max(now_passed - passed, 0) if published else 0
        is_retained = len(keys) < (len(scan) if scan.more else scan.count)
        has_counter = published and passed is not None
        is_counted = all(has_counter and _is_counted(pair) for pair in keys)
        if position and not is_retained and not (is_counted and skipped > REPLAY_MAX):
            found, is_complete = await self._deleted_before(scan, position, until)
            skipped = max(skipped, found)
            if not is_complete and not is_counted:
                LOGGER.error(_UNCOUNTED, log.name, position, ADVICE)
        # The key beyond `size` would later make a page of its own.
        self._ahead = keys[:size] if scan.more else keys
        needs_scans = scan.count <= SMALL_TOPIC or not all(map(_is_counted, scan))
        self._scan_at = -inf if needs_scans else self._context.io.now() + SCAN_S
        more = scan.more or len(keys) > limit
        page = Page(keys[:limit], revision=scan.revision, count=scan.count, more=more)
        return Unread(page, now_passed, skipped)

    def _deadline(self, until: float | None) -> float:
        return min(inf if until is None else until, self._context.deadline(None))

    async def values(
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
        page = await self._log.page(wanted, until)
        if revision or [pair.key for pair in page] == [pair.key for pair in keys]:
            self._downloaded += len(keys)
            return page
        self._ahead, self._downloaded = [], 0  # Messages are deleted faster than they are read.
        return Page([], revision=page.revision, count=0, more=True)

    async def _retains(self, position: int, revision: int, until: float | None) -> bool:
        """Return whether a message up to `position` is retained. Older ones are deleted first."""
        first = Get(prefix=self._log.prefix, keys_only=True, limit=1, revision=revision)
        return any(pair.create_revision <= position for pair in await self._log.page(first, until))

    async def _deleted_before(
        self, scan: Page[bytes], position: int, until: float | None
    ) -> tuple[int, bool]:
        """Count the messages between `position` and `scan` in the store's history. Also return
        whether the count is complete."""
        if not scan:
            if not (last := await self._last_deleted(position, scan.revision, until)):
                return 0, True
            earlier, is_complete = await self._replay(position + 1, last, until)
            return earlier + 1, is_complete
        if scan.more and await self._retains(position, scan.revision, until):
            return 0, True
        return await self._replay(position + 1, scan[0].create_revision, until)

    async def _last_deleted(self, position: int, revision: int, until: float | None) -> int:
        """Return the last position after `position` in a topic that is empty at `revision`, or 0.

        A replay needs a message at which it ends. If the probes find none, the next one serves.
        """
        start, last = max(position, self._probed), 0
        with suppress(e.Compacted, e.InvalidArgument):
            while (width := revision - start - 2) >= 0:
                probes = sorted({start + 1 + width * n // (PROBES - 1) for n in range(PROBES)})
                if not (found := await self._probe(max(position, last), probes, until)):
                    break
                start = last = found
        self._probed = 0 if last else revision
        return last

    async def _probe(self, position: int, revisions: list[int], until: float | None) -> int:
        """Return the newest position at the last of `revisions` that has a message after
        `position`, or 0. The transaction only counts (see `context`)."""
        log, context = self._log, self._context
        counting = Txn([], [Get(prefix=log.prefix, count_only=True, revision=x) for x in revisions])
        counts = (await context.send(txn.transaction(context.raw, counting), until)).responses
        newest, older = replace(log.following(position, 1), keys_only=True, descending=True), 0
        for revision, retained in zip(reversed(revisions), reversed(counts), strict=True):
            # The messages up to `position` that a later revision has are in this revision too.
            if retained.count > older:
                if page := await log.page(replace(newest, revision=revision), until):
                    return page[0].create_revision
                older = retained.count
        return 0

    async def _replay(self, start: int, end: int, until: float | None) -> tuple[int, bool]:
        """Count the messages from the revision `start` to just before the message at `end`.

        Counting stops early on a slow link, where the read would otherwise time out on every retry.
        """
        context, count, now = self._context, 0, self._context.io.now
        if start >= end:
            return 0, True
        stop_at = now() + (self._deadline(until) - now()) * HISTORY_TIME_SHARE
        watch = context.client.watch(prefix=self._log.prefix, revision=start, only="put")
        try:
            while (left := stop_at - now()) > 0 and (event := await watch.next(left)):
                if event.revision >= end:
                    return count, True
                count += event.kv.version == 1
        except e.Compacted as error:
            if error.revision > start:
                count += (await self._replay(error.revision, end, until))[0]
        except e.ResourceExhausted:  # The user has reached the limit on watches.
            pass
        finally:
            watch.cancel()
        return count, False
