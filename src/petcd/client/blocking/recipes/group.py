# Generated from petcd/client/aio/recipes/group.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""A consumer group: a queue whose jobs are the messages of a topic.

The queue has the name `TOPIC/groups/GROUP`. When a consumer finds no unclaimed job, it copies the
next messages into the queue (see `copier`). A group without consumers therefore uses almost no
space.

Releases before 0.8.0 attached every message to a lease of a week (see `week_leases`). A put that
detached a message would deliver it again to their subscribers. A consumer that finds such a lease
therefore copies the group's whole backlog, a part of it in each pull. Publishers copy nothing,
because a copy for each abandoned group could fill the store.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from logging import DEBUG
from typing import Any, Protocol, Self

from petcd.client import errors as e
from petcd.client.blocking.recipes.claiming import NoJob
from petcd.client.blocking.recipes.claims import Sent
from petcd.client.blocking.recipes.copier import Copier
from petcd.client.blocking.recipes.group_progress import GroupProgress, Progress
from petcd.client.blocking.recipes.inventory import FIRST_PAGE_KEYS, PAGE_KEYS, limit_after
from petcd.client.blocking.recipes.job_keys import PRIORITY, job_id, place_of
from petcd.client.blocking.recipes.lookup import check_id
from petcd.client.blocking.recipes.message_log import MessageLog
from petcd.client.blocking.recipes.message_reader import MessageReader
from petcd.client.blocking.recipes.queue import Job, Queue
from petcd.client.blocking.recipes.tally import TIME_SHARE
from petcd.client.blocking.recipes.waiting import Wait
from petcd.client.blocking.watches import Watch
from petcd.client.job_reports import JobCounts, JobInfo
from petcd.client.results import Event, KeyValue, Page
from petcd.client.transactions import Get
from petcd.client.unused import Unused

_MESSAGE_PLACE = re.compile(rf"{PRIORITY:03}/([0-7][0-9a-f]{{15}})")


class _Topic(Protocol):
    _log: MessageLog


class Group[V](Queue[V]):
    """A consumer group, returned by `Topic.group`: a `Queue` whose jobs are a topic's messages.

    Only an explicit `max_messages` or `max_age` deletes messages before the group reads them. Such
    messages are logged, and counted by `counts`.
    """

    _log: MessageLog
    _progress: GroupProgress
    _copier: Copier
    _unused: Unused
    _backlog_end: int | None = None
    """The position up to which `_copy_backlog` copies, or 0 once it has finished."""

    def feed_from(self, topic: _Topic, after: int | None) -> Self:
        """Use the messages of `topic` that follow position `after` as jobs. For internal use."""
        context, self._log = self._context, topic._log
        self._progress = GroupProgress(context, self._log, self._name, after)
        self._copier = Copier(
            context, self._log, self._progress, self._keys, self.writer, self._age_s
        )
        self._signals.append(self._log.prefix)
        advice = "use it in a `with` statement, or pull from it"
        self._unused = Unused(self._progress.reader, advice, level=DEBUG)
        return self

    def _page(self, wanted: Get, until: float | None = None) -> Page[bytes]:
        self._unused.dismiss()
        return super()._page(wanted, until)

    def __enter__(self) -> Self:
        # Create the group now, so that it keeps its position even if this consumer never pulls.
        until = self._context.deadline(None)
        self._unused.dismiss()
        with suppress(*e.TRANSIENT):
            if not (progress := self._progress.position(0, until)).revision:
                self._progress.create(progress, until)
        return super().__enter__()

    def _pull(self, wait: Wait, *, is_iterating: bool = False) -> Job[V] | None:
        self._unused.dismiss()
        return super()._pull(wait, is_iterating=is_iterating)

    def _refill(self, searched: int, until: float) -> bool:
        has_changed = self._copier.copy(searched, until)
        self._weeks.kept(self._copier.message_lease, until)
        return self._copy_backlog(until) or has_changed

    def _claim_any(self, sent: Sent, wait: Wait, until: float) -> Job[V] | NoJob:
        self._copy_backlog(until)
        return super()._claim_any(sent, wait, until)

    def _copy_backlog(self, until: float) -> bool:
        """Copy the unread messages that may expire after a week, for a share of the time. Return
        whether the queue may have changed."""
        if not self._weeks.are_found or self._backlog_end == 0:
            return False
        now = self._context.io.now
        stop_at = now() + (until - now()) * TIME_SHARE
        if self._backlog_end is None:
            self._backlog_end = self._context.revision(self._jobs, until)
        try:
            while self._backlog_end and now() < stop_at:
                old = self._progress.position(0, until)
                is_behind = old.position < self._backlog_end
                if not (is_behind and self._copier.copy(old.revision, until)):
                    self._backlog_end = 0
        except e.ResourceExhausted:  # The consumer must still be able to drain its queue.
            self._backlog_end = 0
        return True

    def _size(self) -> int:
        jobs = self._page(Get(prefix=self._jobs, count_only=True))
        progress = self._progress.position(jobs.revision, self._context.deadline(None))
        return jobs.count + self._log.count_after(progress.position, jobs.revision, None)

    def _counts(self, revision: int) -> JobCounts:
        self._unused.dismiss()
        jobs = super()._counts(revision)
        progress, retained, deleted = self._progress.unread(revision)
        return replace(jobs, waiting=jobs.waiting + retained, skipped=progress.skipped + deleted)

    def _live_jobs(self) -> Iterator[JobInfo[V]]:
        self._unused.dismiss()
        yield from super()._live_jobs()
        position = (self._progress.position(0, self._context.deadline(None))).position
        reader, limit = MessageReader(self._log), FIRST_PAGE_KEYS
        while page := (reader.read(position, None, min(limit, PAGE_KEYS), None)).page:
            for pair in page:
                yield self._as_job(pair)
            if not page.more:
                return
            position, limit = page[-1].create_revision, limit_after(page)

    def _as_job(self, message: KeyValue[bytes]) -> JobInfo[V]:
        id = job_id(f"{PRIORITY:03}/{message.create_revision:016x}")
        return JobInfo(self._context.with_codec(message), "waiting", PRIORITY, id=id)

    def _unread(self, id: str) -> KeyValue[bytes] | None:
        """Return the message with the job ID `id`, unless the group has copied it."""
        self._unused.dismiss()
        if not (found := _MESSAGE_PLACE.fullmatch(place_of(id))):
            return None
        log, wanted = self._log, int(found[1], 16)
        if wanted <= (self._progress.position(0, self._context.deadline(None))).position:
            return None
        read = Get(prefix=log.prefix, min_create_revision=wanted, max_create_revision=wanted)
        return next(iter(log.page(read, None)), None)

    def get(self, id: str) -> JobInfo[V] | None:
        """Look up one message that the group has not finished, without claiming it.

        Args:
            id: The ID from `jobs` or from a delivered job.

        Returns:
            The job, or `None` if it was finished, cancelled or purged, or never existed.
        """
        check_id(id)
        message = self._unread(id)
        return super().get(id) if message is None else self._as_job(message)

    def cancel(self, id: str) -> bool:
        """Delete one job of this group that is waiting, delayed or dead.

        Args:
            id: The ID from `jobs` or from a delivered job.

        Returns:
            `True` if the job was deleted. `False` if it is running, or does not exist.

        Raises:
            FailedPrecondition: The group has not read the message from the topic yet.
        """
        check_id(id)
        if self._unread(id) is not None:
            text = "the group has not read that message yet; only a purge skips unread messages"
            raise e.FailedPrecondition(text).during(f"cancel {id!r} in {self._name!r}")
        return super().cancel(id)

    def _purge(self, states: list[str]) -> int:
        """Also move the position past the unread messages, which other groups still get."""
        self._unused.dismiss()
        retained = 0
        while "waiting" in states:
            with suppress(e.Compacted):
                revision = self._context.revision(self._jobs)
                old, retained, deleted = self._progress.unread(revision)
                published = self._log.published(revision, None)
                new = Progress(revision, published, old.skipped + deleted)
                moving = self._progress.changing(old, new)
                if self.writer.write(moving, self._context.deadline(None)):
                    break
        return retained + super()._purge(states)

    def _watches(self, revision: int) -> list[Watch[Event[V]]]:
        messages = self._context.client.watch(
            prefix=self._log.prefix, only="put", revision=revision, compacted="relist"
        )
        return [messages, *super()._watches(revision)]

    def _may_be_work(self, event: Event[Any]) -> bool:
        return event.key.startswith(self._log.prefix) or super()._may_be_work(event)
