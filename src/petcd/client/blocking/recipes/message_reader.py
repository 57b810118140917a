# Generated from petcd/client/aio/recipes/message_reader.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Reads a topic for one subscriber or consumer, and counts the messages that it has missed.

A key has the revision at which its publish began, and a publisher before 0.6.0 can commit it at any
later time without leaving another trace. Only a scan of all retained keys is sure to find such a
message. A reader therefore scans keys without their values, and remembers more of them with each
scan, so a backlog takes a few scans in total. It reads the values from a narrow range of keys.
That costs a second request, but etcd would load every retained value for a scan with values.

The counter of `message_log` omits the messages of such publishers, and a reader's role may not
cover it. A reader whose position is no longer retained therefore also counts in the history.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from contextlib import suppress
from dataclasses import replace
from functools import partial
from math import inf
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.message_log import ADVICE, MessageLog, Published
from petcd.client.logger import LOGGER
from petcd.client.requests import txn
from petcd.client.results import KeyValue, Page
from petcd.client.transactions import Get, Txn

SCAN_GROWTH, SCAN_KEYS_MAX = 8, 10_000
SCAN_TIME_SHARE = 0.1
"""The share of the time left that a larger scan may add to a read."""
HISTORY_TIME_SHARE = 0.25
"""The share of the time left in which a count in the history has to end."""
REPLAY_MAX = 1000
"""If the counter reports more missed messages, they are not downloaded to look for others."""
PROBES = 12
"""The number of revisions at which one request looks for messages that have all been deleted."""
_COUNTED = re.compile(r"-[0-9a-f]{8,}\Z")
"""Matches the key of a message that was counted. Earlier releases do not pad the last number."""


class Unread(NamedTuple):
    """The next messages after a position."""

    page: Page[bytes]
    passed: int | None
    """The number of messages published before `page`."""
    skipped: int
    """If messages were skipped and `page` is empty, continue after the revision of `page`."""


class MessageReader:
    """The reads of one subscriber or consumer. Only one may run at a time.

    With a deadline of None, each request has the client's timeout.
    """

    def __init__(self, context: RecipeContext[Any], log: MessageLog) -> None:
        self._context = context
        self._log = log
        self._ahead: list[KeyValue[bytes]] = []
        """The keys from the last scan, in the order of their positions."""
        self._scan_keys = 0
        self._fastest_scan_s = inf
        """The shortest duration since the scans last had their smallest size."""
        self._probed = 0
        self.published = 0
        """The number of messages that were published before the last scan."""

    def read(
        self,
        position: int,
        passed: int | None,
        limit: int,
        until: float | None,
        known: Published | None = None,
        *,
        is_hurried: bool = False,
    ) -> Unread:
        """Read the messages after `position`, up to which `passed` messages were published.

        A caller that has just read the counter passes it as `known`. A scan then uses the same
        revision, which saves a request. With `is_hurried`, the values are read with the scan,
        which saves another request, but makes etcd load all retained messages.
        """
        index = bisect_right(self._ahead, position, key=lambda pair: pair.create_revision)
        if index and (keys := self._ahead[index : index + limit]):
            page = self._values(keys, 0, until)
            if [pair.key for pair in page] == [pair.key for pair in keys]:
                page = Page(list(page), revision=page.revision, count=0, more=True)
                return Unread(page, passed, 0)
            self._scan_keys = 0  # Messages are deleted faster than they are read.
        scan = partial(self._scan, position, passed, limit, until, with_values=is_hurried)
        if known and known.revision >= position:
            with suppress(e.Compacted):
                return scan(known)
        while True:
            with suppress(e.Compacted):
                return scan(None)

    def _scan(
        self,
        position: int,
        passed: int | None,
        limit: int,
        until: float | None,
        known: Published | None,
        *,
        with_values: bool,
    ) -> Unread:
        if not self._scan_keys:  # The duration also depends on the topic's size, which changes.
            self._fastest_scan_s = inf
        # A scan that times out is retried with the smallest size.
        log, size, self._scan_keys = self._log, max(self._scan_keys, limit), 0
        revision = known.revision if known else 0
        wanted = replace(log.following(position - 1, size + 1), keys_only=True, revision=revision)
        values: list[KeyValue[bytes]] = []
        began = self._context.io.now()
        if with_values:
            unread = replace(log.following(position, limit), revision=revision)
            scan, first = log.pages([wanted, unread], until)
            values = list(first)
        else:
            scan = log.page(wanted, until)
        next_size = 0 if with_values else self._next_size(size, began, until)
        if known:  # A response has the current revision, whichever revision was read.
            scan = Page(list(scan), revision=known.revision, count=scan.count, more=scan.more)
        keys = [pair for pair in scan if pair.create_revision > position]
        if keys and not with_values:
            values = list(self._values(keys[:limit], scan.revision, until))
        published = known.messages if known else log.published(scan.revision, until)
        now_passed, skipped = None, 0
        if published is not None and passed is not None:
            # `count` includes earlier messages. They are deleted first, so it is exact when the
            # reader has fallen behind the retention. The last page reveals any other deletions.
            now_passed = max(published - scan.count, passed) if scan.more else published - len(keys)
            skipped = max(now_passed - passed, 0) if published else 0
        is_retained = len(keys) < (len(scan) if scan.more else scan.count)
        has_counter = published and passed is not None
        is_counted = all(has_counter and _COUNTED.search(pair.key) for pair in keys)
        if position and not is_retained and not (is_counted and skipped > REPLAY_MAX):
            found, is_complete = self._deleted_before(scan, position, until)
            skipped = max(skipped, found)
            if not is_complete and not is_counted:
                text = "a reader of %r may have skipped uncounted messages after position %d"
                LOGGER.error(f"{text}; {ADVICE}", log.name, position)
        # The key beyond `size` would later make a page of its own.
        self._ahead, self.published = keys[:size] if scan.more else keys, published or 0
        self._scan_keys = min(next_size, SCAN_KEYS_MAX) if scan.more else 0
        more = scan.more or len(keys) > limit
        page = Page(values, revision=scan.revision, count=scan.count, more=more)
        return Unread(page, now_passed, skipped)

    def _next_size(self, size: int, began: float, until: float | None) -> int:
        """Return the keys for the next scan, after a scan of `size` keys that has just ended.

        The duration of one scan does not distinguish latency from a low bandwidth. Slow scans
        therefore grow gradually, and only while their size adds little to the fastest scan.
        """
        duration_s = self._context.io.now() - began
        self._fastest_scan_s = min(self._fastest_scan_s, duration_s)
        spare_s = (self._deadline(until) - began) * SCAN_TIME_SHARE
        if SCAN_GROWTH * duration_s <= spare_s:
            return SCAN_GROWTH * size
        return 2 * size if 2 * (duration_s - self._fastest_scan_s) <= spare_s else size

    def _deadline(self, until: float | None) -> float:
        return min(inf if until is None else until, self._context.deadline(None))

    def _values(
        self, keys: list[KeyValue[bytes]], revision: int, until: float | None
    ) -> Page[bytes]:
        wanted = Get(
            start=min(pair.raw_key for pair in keys),
            end=max(pair.raw_key for pair in keys) + b"\0",
            min_create_revision=keys[0].create_revision,
            max_create_revision=keys[-1].create_revision,
            sort="create_revision",
            limit=len(keys),
            revision=revision,
        )
        return self._log.page(wanted, until)

    def _deleted_before(
        self, scan: Page[bytes], position: int, until: float | None
    ) -> tuple[int, bool]:
        """Count the messages between `position` and `scan` in the store's history. Also return
        whether the count is complete."""
        if not scan:
            if not (last := self._last_deleted(position, scan.revision, until)):
                return 0, True
            earlier, is_complete = self._replay(position + 1, last, until)
            return earlier + 1, is_complete
        if scan.more:
            first = Get(prefix=self._log.prefix, keys_only=True, limit=1, revision=scan.revision)
            if any(x.create_revision <= position for x in self._log.page(first, until)):
                return 0, True  # Older messages are deleted first.
        return self._replay(position + 1, scan[0].create_revision, until)

    def _last_deleted(self, position: int, revision: int, until: float | None) -> int:
        """Return the last position after `position` in a topic that is empty at `revision`, or 0.

        A replay needs a message at which it ends. If the probes find none, the next one serves.
        """
        start, last = max(position, self._probed), 0
        with suppress(e.Compacted, e.InvalidArgument):
            while (width := revision - start - 2) >= 0:
                probes = sorted({start + 1 + width * n // (PROBES - 1) for n in range(PROBES)})
                if not (found := self._probe(max(position, last), probes, until)):
                    break
                start = last = found
        self._probed = 0 if last else revision
        return last

    def _probe(self, position: int, revisions: list[int], until: float | None) -> int:
        """Return the newest position at the last of `revisions` that has a message after
        `position`, or 0. The transaction only counts (see `context`)."""
        log, context = self._log, self._context
        counting = Txn([], [Get(prefix=log.prefix, count_only=True, revision=x) for x in revisions])
        counts = (context.send(txn.transaction(context.raw, counting), until)).responses
        newest, older = replace(log.following(position, 1), keys_only=True, descending=True), 0
        for revision, retained in zip(reversed(revisions), reversed(counts), strict=True):
            # The messages up to `position` that a later revision has are in this revision too.
            if retained.count > older:
                if page := log.page(replace(newest, revision=revision), until):
                    return page[0].create_revision
                older = retained.count
        return 0

    def _replay(self, start: int, end: int, until: float | None) -> tuple[int, bool]:
        """Count the messages from the revision `start` to just before the message at `end`.

        Counting stops early on a slow link, where the read would otherwise time out on every retry.
        """
        context, count, now = self._context, 0, self._context.io.now
        if start >= end:
            return 0, True
        stop_at = now() + (self._deadline(until) - now()) * HISTORY_TIME_SHARE
        watch = context.client.watch(prefix=self._log.prefix, revision=start, only="put")
        try:
            while (left := stop_at - now()) > 0 and (event := watch.next(left)):
                if event.revision >= end:
                    return count, True
                count += event.kv.version == 1
        except e.Compacted as error:
            if error.revision > start:
                count += (self._replay(error.revision, end, until))[0]
        except e.ResourceExhausted:  # The user has reached the limit on watches.
            pass
        finally:
            watch.cancel()
        return count, False
