# Generated from petcd/client/aio/recipes/group.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""A consumer group: a queue whose jobs are the messages of a topic.

    TOPIC/groups/GROUP/position           the position of the last message copied to the queue
    TOPIC/groups/GROUP/writers/progress   "POSITION PASSED SKIPPED": the numbers of messages that
                                          were published up to POSITION, and that the group missed
    TOPIC/groups/GROUP/...                the queue, with the key layout of the `queue` module

When a consumer finds no unclaimed job, it copies the next messages into the queue and advances both
keys in one transaction. A group without consumers therefore uses almost no space. Releases before
0.6.0 advance only `position`, so PASSED is valid only if the two positions are equal. PASSED is
`?` if the consumer's role does not cover the topic's counter.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from logging import DEBUG
from typing import Any, NamedTuple, Protocol, Self, TypeVar

from petcd.client import errors as e
from petcd.client.blocking.recipes.backlog import Front
from petcd.client.blocking.recipes.batching import BATCH_BYTES, BATCH_CALLS
from petcd.client.blocking.recipes.candidates import FIRST_PLAN_JOBS
from petcd.client.blocking.recipes.inventory import PAGE_KEYS
from petcd.client.blocking.recipes.job_keys import PRIORITY
from petcd.client.blocking.recipes.message_log import (
    MessageLog,
    Published,
    Start,
    advanced,
    report_skipped,
)
from petcd.client.blocking.recipes.message_reader import MessageReader
from petcd.client.blocking.recipes.plan import wait_max_s
from petcd.client.blocking.recipes.queue import Queue
from petcd.client.blocking.recipes.writer import NO_SPACE
from petcd.client.codecs import to_bytes
from petcd.client.job_reports import JobCounts, JobInfo
from petcd.client.logger import LOGGER
from petcd.client.requests import txn
from petcd.client.results import Event, KeyValue, Page, TransactionResult
from petcd.client.transactions import Get, Key, Put, Txn
from petcd.client.unused import Unused

V = TypeVar("V")
COPIED_PER_CONSUMER, COPIED_MAX = 10, 400
FEED_ROUND_TRIPS = 5
"""The group's progress, the messages' keys, their values, a lease for the jobs, and the copy."""
_PROGRESS = re.compile(rb"(\d+) (-?\d+|\?) (\d+)")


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


class _Copied(NamedTuple):
    jobs: list[KeyValue[bytes]]
    """The new jobs, without their values."""
    progress: _Progress | None = None
    """The group's new progress, or None if it has to be read again."""


def _decode(stored: KeyValue[bytes], counted: KeyValue[bytes] | None) -> _Progress:
    """Return the progress that the keys `position` and `writers/progress` describe."""
    position, has_moved = max(int(stored.raw_value), 0), stored.version > 1
    if not (found := counted and _PROGRESS.fullmatch(counted.raw_value)):
        return _Progress(position, None, 0, stored.revision, has_moved)
    passed = int(found[2]) if int(found[1]) == position and found[2] != b"?" else None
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
    _fitting = BATCH_CALLS
    """About how many messages fit into a tenant limit. A rejection halves this number."""
    _upcoming = 0
    """The number of messages that remained when this consumer last tried to copy some."""

    def feed_from(self, topic: _Topic, after: int | None) -> Self:
        """Use the messages of `topic` that follow position `after` as jobs. For internal use."""
        self._log, self._start = topic._log, Start(self._context, f"{self._name}/position", after)
        self._watched = (self._watched[0], self._log.prefix[:-1] + "0")
        self._messages = MessageReader(self._context, self._log)
        self._pace.refill_round_trips = FEED_ROUND_TRIPS
        advice = "use it in a `with` statement, or pull from it"
        self._unused = Unused(self._reader, advice, level=DEBUG)
        return self

    def _page(self, wanted: Get, until: float | None = None) -> Page[bytes]:
        self._unused.dismiss()
        return super()._page(wanted, until)

    def __enter__(self) -> Self:
        # Create the group now, so that it keeps its position even if this consumer never pulls.
        until = self._context.deadline(None)
        with suppress(*e.TRANSIENT):
            if not (progress := self._position(0, until)).revision:
                self._create(progress, until)
        return super().__enter__()

    @property
    def _reader(self) -> str:
        return f"the consumer group {self._name!r}"

    def _front(self, limit: int, until: float) -> Front:
        self._unused.dismiss()
        while True:
            front = super()._front(limit, until)
            copied = None if front.free else self._feed(front.revision, until)
            if copied:  # The claim's transaction checks that these jobs are still free.
                head = front.head or copied[0].key
                front = Front(copied[:limit], copied[0].revision, head, len(copied))
            if front.free or copied is None:
                return front._replace(upcoming=self._upcoming)

    def _plan_jobs(self, limit: int, until: float) -> list[KeyValue[bytes]]:
        """Return the jobs for a plan, after copying a few messages per consumer into the queue.
        Each consumer has to read the plan, so a shorter plan would cost more than it saves."""
        now = self._context.io.now
        stop_at = now() + min((until - now()) / 4, wait_max_s(self._tickets.round_trip_s) / 2)
        wanted = min(COPIED_PER_CONSUMER * self._tickets.workers, COPIED_MAX)
        progress = None
        with suppress(e.ResourceExhausted):
            for _ in range((self._backlog.front(1, until)).available, wanted, BATCH_CALLS):
                if now() > stop_at:
                    break
                if progress is None:
                    progress, published = self._join(until)
                if (copied := self._copy(progress, published, until)) is None:
                    break
                progress = copied.progress
        return super()._plan_jobs(max(limit, wanted + BATCH_CALLS), until)

    def _feed(self, searched: int, until: float) -> list[KeyValue[bytes]] | None:
        """Refill the queue, which had no free job at the revision `searched`. Return the new jobs,
        or None if there are no messages. After an empty list, the queue is worth searching again.
        """
        old, published = self._join(until)
        if old.has_moved and old.revision > searched:
            return []
        copied = self._copy(old, published, until)
        return None if copied is None else copied.jobs

    def _copy(self, old: _Progress, published: Published, until: float) -> _Copied | None:
        """Copy the topic's next messages to the queue. Return None if there are no messages.

        Several consumers of the group may call this concurrently. A compare-and-swap on the group's
        position key lets only one of them succeed.
        """
        position, passed = old.position, old.passed
        if passed is None and published.messages is not None:
            passed = self._log.passed(position, self._reader, until)
        reader, limit = self._messages, min(self._copied_max, self._fitting)
        is_hurried = not self._pace.allows(self._pace.hurry_at(has_job=True), FEED_ROUND_TRIPS)
        page, passed, skipped = reader.read(
            position, passed, limit, until, published, is_hurried=is_hurried
        )
        self._upcoming = reader.published - (passed or 0) - len(page) if page.more else 0
        if self._upcoming < 0:  # Publishers before 0.6.0 do not count their messages.
            self._upcoming = FIRST_PLAN_JOBS
        has_recounted = old.passed is None and passed is not None
        if not (page or skipped or has_recounted):
            return None
        if skipped and not page:
            position = page.revision
        age = self.writer.expiry_lease(self._age_s, until) if page else 0
        jobs: list[Put] = []
        moved_bytes = 0
        for pair in page:
            moved_bytes += len(pair.raw_value)
            if jobs and moved_bytes > BATCH_BYTES:
                break
            position = pair.create_revision
            key = f"{self._jobs}{PRIORITY:03}/{position:016x}"
            jobs.append(Put(key, pair.raw_value, lease=age))
        passed = advanced(passed, len(jobs))
        moving = self._advance(old, position, passed, skipped)
        counting = self._keys.counting(age, len(jobs))
        moving = Txn(moving.when, [*jobs, *counting, *moving.then, self.writer.headroom()])
        try:
            if (written := self.writer.write(moving, until)) is None:
                return _Copied([])  # The faster consumer reports the skipped messages.
        except (e.OutcomeUnknown, e.NotFound):
            # The next call reads the group's position again, and replaces a missing lease.
            report_skipped(self._reader, skipped)
            return _Copied([])
        except e.InvalidArgument:  # The server has lower limits than by default.
            if len(jobs) <= 1:
                raise
            self._copied_max = len(jobs) // 2
            return _Copied([])
        except e.ResourceExhausted as error:
            if len(jobs) <= 1 or NO_SPACE in str(error):
                raise
            self._fitting = len(jobs) // 2
            return _Copied([])
        self._fitting = min(self._fitting + 1, BATCH_CALLS)
        report_skipped(self._reader, skipped)
        created, codec = written.revision, self._context.raw.codec
        pairs = [KeyValue((to_bytes(x.key), created, created, 1, b"", age), codec) for x in jobs]
        return _Copied(pairs, _Progress(position, passed, old.skipped + skipped, created, True))

    def _advance(self, old: _Progress, position: int, passed: int | None, skipped: int) -> Txn:
        key = f"{self._name}/position"
        progress = f"{position} {'?' if passed is None else passed} {old.skipped + skipped}"
        puts = [Put(key, b"%d" % position), Put(f"{self._name}/writers/progress", progress)]
        return Txn([Key(key).revision == old.revision], puts)

    def _join(self, until: float) -> tuple[_Progress, Published]:
        """Read the group's progress and the topic's counter, and create the group if it is new."""
        exists, counter = [Key(f"{self._name}/position").version > 0], Get(self._log.counter)
        retained = Get(prefix=self._log.prefix, count_only=True)
        try:
            read = self._send(Txn(exists, [*self._reads(0), counter], [retained, counter]), until)
            counted = read.responses.pop()
            published = counted.version if counted else 0
        except e.PermissionDenied:
            read, published = self._send(Txn(exists, self._reads(0)), until), None
        if read.succeeded:
            progress = _decode(*read.responses)
        else:
            progress = self._initial(until)
            if not progress.position and published is not None:
                progress = progress._replace(passed=published - read.responses[0].count)
            progress = self._create(progress, until)
        return progress, Published(published, read.revision)

    def _create(self, new: _Progress, until: float) -> _Progress:
        """Create the group, unless another consumer is faster. Return the group's progress."""
        if new.passed is None:
            new = new._replace(passed=self._log.passed(new.position, self._reader, until))
        creating = self._advance(new, new.position, new.passed, 0)
        try:
            result = self._send(Txn(creating.when, creating.then, self._reads(0)), until)
        except e.PermissionDenied:  # A role that only creates groups needs only their position.
            self._send(Txn(creating.when, creating.then[:1]), until)
            return self._position(0, until)
        if result.succeeded:
            return new._replace(revision=result.revision)
        return _decode(*result.responses)

    def _reads(self, revision: int) -> list[Get]:
        keys = "position", "writers/progress"
        return [Get(f"{self._name}/{key}", revision=revision) for key in keys]

    def _send(self, wanted: Txn, until: float) -> TransactionResult[bytes]:
        return self._context.send(txn.transaction(self._context.raw, wanted), until)

    def _position(
        self, revision: int, until: float, counted: KeyValue[bytes] | None = None
    ) -> _Progress:
        """Read the group's position. The result has counts only if `counted` is given."""
        stored = self._page(self._reads(revision)[0], until)
        return _decode(stored[0], counted) if stored else self._initial(until)

    def _initial(self, until: float) -> _Progress:
        """Return the progress of a group that does not exist yet."""
        after = self._start.position(until)
        if after and after > self._context.revision(f"{self._name}/position", until):
            after = 0  # The position is from before a reset of the cluster.
        return _Progress(after)

    def _unread(self, revision: int) -> tuple[_Progress, int, int]:
        """Return the progress, and the numbers of retained and deleted messages after it."""
        counted = None
        with suppress(e.PermissionDenied):
            counted = next(iter(self._page(self._reads(revision)[1])), None)
        progress = self._position(revision, self._context.deadline(None), counted)
        retained = self._log.count_after(progress.position, revision, None)
        if progress.passed is None or not (published := self._log.published(revision, None)):
            return progress, retained, 0
        return progress, retained, max(published - progress.passed - retained, 0)

    def _size(self) -> int:
        jobs = self._page(Get(prefix=self._jobs, count_only=True))
        try:
            progress = self._position(jobs.revision, self._context.deadline(None))
            return jobs.count + self._log.count_after(progress.position, jobs.revision, None)
        except e.PermissionDenied as error:  # Before 0.6.0, this call read only the jobs.
            LOGGER.error("the size of %s omits its unread messages: %s", self._reader, error)
            return jobs.count

    def _counts(self, revision: int) -> JobCounts:
        jobs = super()._counts(revision)
        progress, retained, deleted = self._unread(revision)
        return replace(jobs, waiting=jobs.waiting + retained, skipped=progress.skipped + deleted)

    def _live_jobs(self) -> Iterator[JobInfo[V]]:
        yield from super()._live_jobs()
        position = (self._position(0, self._context.deadline(None))).position
        while page := self._log.after(position, PAGE_KEYS, None):
            for pair in page:
                yield JobInfo(self._context.with_codec(pair), "waiting", PRIORITY)
            if not page.more:
                return
            position = page[-1].create_revision

    def _purge(self, states: list[str]) -> int:
        """Also move the position past the unread messages, which other groups still get."""
        self._unused.dismiss()
        retained = 0
        while "waiting" in states:
            with suppress(e.Compacted):
                revision = self._context.revision(self._jobs)
                old, retained, deleted = self._unread(revision)
                published = self._log.published(revision, None)
                moving = self._advance(old, revision, published, deleted)
                if self.writer.write(moving, self._context.deadline(None)):
                    break
        return retained + super()._purge(states)

    def _may_be_work(self, event: Event[Any]) -> bool:
        if event.key.startswith(self._log.prefix):
            return event.kind == "put"
        return super()._may_be_work(event)
