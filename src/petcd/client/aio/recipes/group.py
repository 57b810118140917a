"""A consumer group: a queue whose jobs are the messages of a topic.

    TOPIC/groups/GROUP/position           the position of the last message copied to the queue
    TOPIC/groups/GROUP/writers/progress   "POSITION PASSED SKIPPED": the numbers of messages that
                                          were published up to POSITION, and that the group missed
    TOPIC/groups/GROUP/...                the queue, with the key layout of the `queue` module

When a consumer finds no unclaimed job, it copies the next messages into the queue and advances both
keys in one transaction. A group without consumers therefore uses almost no space. Releases before
0.6.0 advance only `position`, so PASSED is valid only if the two positions are equal.

`petcd.client.blocking.recipes.group` is generated from this file.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import replace
from logging import DEBUG
from math import inf
from typing import Any, NamedTuple, Protocol, Self, TypeVar

from petcd.client import errors as e
from petcd.client.aio.recipes.backlog import Front
from petcd.client.aio.recipes.batching import BATCH_BYTES, BATCH_CALLS
from petcd.client.aio.recipes.candidates import FIRST_PLAN_JOBS
from petcd.client.aio.recipes.inventory import PAGE_KEYS
from petcd.client.aio.recipes.job_keys import PRIORITY
from petcd.client.aio.recipes.message_log import MessageLog, Start, report_skipped
from petcd.client.aio.recipes.message_reader import MessageReader
from petcd.client.aio.recipes.plan import WAIT_MAX_S
from petcd.client.aio.recipes.queue import Queue
from petcd.client.codecs import to_bytes
from petcd.client.job_reports import JobCounts, JobInfo
from petcd.client.logger import LOGGER
from petcd.client.requests import txn
from petcd.client.results import Event, KeyValue, Page, TransactionResult
from petcd.client.transactions import Get, Key, Put, Txn
from petcd.client.unused import Unused

V = TypeVar("V")
COPIED_PER_CONSUMER, COPIED_MAX = 10, 400
_PROGRESS = re.compile(rb"(\d+) (-?\d+) (\d+)")


class _Topic(Protocol):
    _log: MessageLog


class _Progress(NamedTuple):
    position: int
    passed: int | None = None
    skipped: int = 0
    revision: int = 0
    """The revision of the position key, or 0 if the group does not exist yet."""
    has_moved: bool = False
    """Whether the position has been updated. Creating the group copies no messages."""


def _decode(stored: KeyValue[bytes], counted: KeyValue[bytes] | None) -> _Progress:
    """Return the progress that the keys `position` and `writers/progress` describe."""
    position, has_moved = max(int(stored.raw_value), 0), stored.version > 1
    if not (found := counted and _PROGRESS.fullmatch(counted.raw_value)):
        return _Progress(position, None, 0, stored.revision, has_moved)
    passed = int(found[2]) if int(found[1]) == position else None
    return _Progress(position, passed, int(found[3]), stored.revision, has_moved)


class Group(Queue[V]):
    """A consumer group, returned by `Topic.group`: a `Queue` whose jobs are a topic's messages.

    Messages that are deleted before the group reads them are logged, and counted by `counts`.
    """

    _log: MessageLog
    _messages: MessageReader
    _start: Start
    _unused: Unused
    _copied_max = BATCH_CALLS
    """The most messages that one transaction copies."""
    _upcoming = 0
    """The number of messages that remained when this consumer last tried to copy some."""

    def feed_from(self, topic: _Topic, after: int | None) -> Self:
        """Use the messages of `topic` that follow position `after` as jobs. For internal use."""
        self._log, self._start = topic._log, Start(self._context, f"{self._name}/position", after)
        self._watched = (self._watched[0], self._log.prefix[:-1] + "0")
        self._messages = MessageReader(self._context, self._log)
        advice = "use it in a `with` statement, or pull from it"
        self._unused = Unused(self._reader, advice, level=DEBUG)
        return self

    async def _page(self, wanted: Get, until: float | None = None) -> Page[bytes]:
        self._unused.dismiss()
        return await super()._page(wanted, until)

    async def __aenter__(self) -> Self:
        # Create the group now, so that it keeps its position even if this consumer never pulls.
        with suppress(*e.TRANSIENT):
            await self._join(self._context.deadline(None))
        return await super().__aenter__()

    @property
    def _reader(self) -> str:
        return f"the consumer group {self._name!r}"

    async def _front(self, limit: int, until: float) -> Front:
        self._unused.dismiss()
        while True:
            front = await super()._front(limit, until)
            copied = None if front.free else await self._feed(front.revision, until)
            if copied:  # The claim's transaction checks that these jobs are still free.
                head = front.head or copied[0].key
                front = Front(copied[:limit], copied[0].revision, head, len(copied))
            if front.free or copied is None:
                return front._replace(upcoming=self._upcoming)

    async def _plan_jobs(self, limit: int, until: float) -> list[KeyValue[bytes]]:
        """Return the jobs for a plan, after copying a few messages per consumer into the queue.
        Each consumer has to read the plan, so a shorter plan would cost more than it saves."""
        now = self._context.io.now
        stop_at = now() + min((until - now()) / 4, WAIT_MAX_S / 2)
        wanted = min(COPIED_PER_CONSUMER * self._tickets.workers, COPIED_MAX)
        with suppress(e.ResourceExhausted):
            for _ in range((await self._backlog.front(1, until)).available, wanted, BATCH_CALLS):
                if now() > stop_at or await self._feed(inf, until) is None:
                    break
        return await super()._plan_jobs(max(limit, wanted + BATCH_CALLS), until)

    async def _feed(self, searched: float, until: float) -> list[KeyValue[bytes]] | None:
        """Copy the topic's next messages to the queue, which had no free job at the revision
        `searched`. Return the new jobs without their values, or None if there are no messages.
        After an empty list, the queue is worth searching again.

        Several consumers of the group may call this concurrently. A compare-and-swap on the group's
        position key lets only one of them succeed.
        """
        old = await self._join(until)
        if old.has_moved and old.revision > searched:
            return []
        position, passed = old.position, old.passed
        if passed is None:
            passed = await self._log.passed(position, self._reader, until)
        page, passed, skipped = await self._messages.read(position, passed, self._copied_max, until)
        self._upcoming = self._messages.published - passed - len(page) if page.more else 0
        if self._upcoming < 0:  # Publishers before 0.6.0 do not count their messages.
            self._upcoming = FIRST_PLAN_JOBS
        if not page and not skipped and old.passed is not None:
            return None
        if skipped and not page:
            position = page.revision
        age = await self.writer.expiry_lease(self._age_s, until) if page else 0
        jobs: list[Put] = []
        moved_bytes = 0
        for pair in page:
            moved_bytes += len(pair.raw_value)
            if jobs and moved_bytes > BATCH_BYTES:
                break
            position = pair.create_revision
            key = f"{self._jobs}{PRIORITY:03}/{position:016x}"
            jobs.append(Put(key, pair.raw_value, lease=age))
        moving = self._advance(old, position, passed + len(jobs), skipped)
        counting = self._keys.counting(age, len(jobs))
        moving = Txn(moving.when, [*jobs, *counting, *moving.then, self.writer.headroom()])
        try:
            if (written := await self.writer.write(moving, until)) is None:
                return []  # The consumer that was faster reports the skipped messages.
        except (e.OutcomeUnknown, e.NotFound):
            # The next call reads the group's position again, and replaces a missing lease.
            report_skipped(self._reader, skipped)
            return []
        except e.InvalidArgument:  # The server has lower limits than by default.
            if len(jobs) <= 1:
                raise
            self._copied_max = len(jobs) // 2
            return []
        report_skipped(self._reader, skipped)
        created, codec = written.revision, self._context.raw.codec
        return [KeyValue((to_bytes(x.key), created, created, 1, b"", age), codec) for x in jobs]

    def _advance(self, old: _Progress, position: int, passed: int, skipped: int) -> Txn:
        key, progress = f"{self._name}/position", f"{position} {passed} {old.skipped + skipped}"
        puts = [Put(key, b"%d" % position), Put(f"{self._name}/writers/progress", progress)]
        return Txn([Key(key).revision == old.revision], puts)

    async def _join(self, until: float) -> _Progress:
        """Return the group's progress, and create the group if it is new."""
        progress = await self._progress(0, until)
        while not progress.revision:
            passed = await self._log.passed(progress.position, self._reader, until)
            creating = self._advance(progress, progress.position, passed, 0)
            try:
                result = await self._send(Txn(creating.when, creating.then, self._reads(0)), until)
            except e.PermissionDenied:  # A role that only creates groups needs only their position.
                await self._send(Txn(creating.when, creating.then[:1]), until)
                progress = await self._progress(0, until)
            else:
                created = _Progress(progress.position, passed, 0, result.revision)
                progress = created if result.succeeded else _decode(*result.responses)
        return progress

    def _reads(self, revision: int) -> list[Get]:
        keys = "position", "writers/progress"
        return [Get(f"{self._name}/{key}", revision=revision) for key in keys]

    async def _send(self, wanted: Txn, until: float) -> TransactionResult[bytes]:
        return await self._context.send(txn.transaction(self._context.raw, wanted), until)

    async def _progress(self, revision: int, until: float) -> _Progress:
        self._unused.dismiss()
        reads = self._reads(revision)
        try:
            stored, counted = (await self._send(Txn([], reads), until)).responses
        except e.PermissionDenied:
            stored, counted = next(iter(await self._page(reads[0], until)), None), None
        if stored is not None:
            return _decode(stored, counted)
        after = await self._start.position(until)
        if after and after > await self._context.revision(f"{self._name}/position", until):
            after = 0  # The position is from before a reset of the cluster.
        return _Progress(after)

    async def _unread(self, revision: int) -> tuple[_Progress, int, int]:
        """Return the progress, and the numbers of retained and deleted messages after it."""
        progress = await self._progress(revision, self._context.deadline(None))
        retained = await self._log.count_after(progress.position, revision, None)
        if progress.passed is None or not (published := await self._log.published(revision, None)):
            return progress, retained, 0
        return progress, retained, max(published - progress.passed - retained, 0)

    async def _size(self) -> int:
        jobs = await self._page(Get(prefix=self._jobs, count_only=True))
        try:
            progress = await self._progress(jobs.revision, self._context.deadline(None))
            return jobs.count + await self._log.count_after(progress.position, jobs.revision, None)
        except e.PermissionDenied as error:  # Before 0.6.0, this call read only the jobs.
            LOGGER.error("the size of %s omits its unread messages: %s", self._reader, error)
            return jobs.count

    async def _counts(self, revision: int) -> JobCounts:
        jobs = await super()._counts(revision)
        progress, retained, deleted = await self._unread(revision)
        return replace(jobs, waiting=jobs.waiting + retained, skipped=progress.skipped + deleted)

    async def _live_jobs(self) -> AsyncIterator[JobInfo[V]]:
        async for job in super()._live_jobs():
            yield job
        position = (await self._progress(0, self._context.deadline(None))).position
        while page := await self._log.after(position, PAGE_KEYS, None):
            for pair in page:
                yield JobInfo(self._context.with_codec(pair), "waiting", PRIORITY)
            if not page.more:
                return
            position = page[-1].create_revision

    async def _purge(self, states: list[str]) -> int:
        """Also move the position past the unread messages, which other groups still get."""
        self._unused.dismiss()
        retained = 0
        while "waiting" in states:
            with suppress(e.Compacted):
                revision = await self._context.revision(self._jobs)
                old, retained, deleted = await self._unread(revision)
                published = await self._log.published(revision, None)
                moving = self._advance(old, revision, published, deleted)
                if await self.writer.write(moving, self._context.deadline(None)):
                    break
        return retained + await super()._purge(states)

    def _may_be_work(self, event: Event[Any]) -> bool:
        if event.key.startswith(self._log.prefix):
            return event.kind == "put"
        return super()._may_be_work(event)
