# Generated from petcd/client/aio/recipes/copier.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Copies a topic's messages into the queue of a consumer group.

One transaction adds the jobs and advances the group's position, so each message is copied once.
Before it downloads messages, a consumer announces the copy, and the others wait. An announcement
only saves downloads, so another consumer may take it over at any time.

With a `max_age`, the jobs of all consumers share their expiry leases.
`GROUP/writers/expiry/TTL/LEASE` is attached to each of these leases.
"""

from contextlib import suppress
from itertools import accumulate
from math import inf
from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.recipes.batching import BATCH_BYTES, BATCH_CALLS
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.group_progress import GroupProgress, Progress
from petcd.client.blocking.recipes.job_keys import PRIORITY, QueueKeys
from petcd.client.blocking.recipes.message_log import (
    MessageLog,
    Published,
    advanced,
    report_skipped,
)
from petcd.client.blocking.recipes.message_reader import MessageReader
from petcd.client.blocking.recipes.week_leases import distinct_age
from petcd.client.blocking.recipes.writer import AGE_SHARE, WriterPool
from petcd.client.failures import Failure, failure_in
from petcd.client.requests import leases, txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Get, Put, Txn

TAKEOVER_S = 1
"""How long a consumer waits for the copy that another consumer has announced."""
DOWNLOAD_GROWTH = 8
"""A consumer first downloads one message, because it does not know the size of the messages."""
SHARED_MESSAGES = 400
"""The most messages per turn once a consumer has met others, which all wait for each turn."""


class Copier:
    """The copying of one group object. Tasks or threads may share it."""

    def __init__(
        self,
        context: RecipeContext[Any],
        log: MessageLog,
        progress: GroupProgress,
        keys: QueueKeys,
        writers: WriterPool,
        max_age: float,
    ) -> None:
        self._context = context
        self._log = log
        self._progress = progress
        self._keys = keys
        self._writers = writers
        self._age_s = distinct_age(max_age)
        self._reader = MessageReader(log)
        self._busy = context.io.lock()
        self._announced = 0
        """The revision of this consumer's last announcement."""
        self._turn_max = BATCH_CALLS
        self._downloaded_max = 1
        self._copied_max = BATCH_CALLS
        """The most messages that one transaction copies."""
        self._fitting = BATCH_CALLS
        """About how many messages fit into a tenant limit. A rejection halves this number."""
        self._lease, self._lease_until = 0, -inf
        self.message_lease = 0
        """The lease of the last downloaded message that had a lease."""

    def copy(self, searched: int, until: float) -> bool:
        """Refill the queue, which had no free job at the revision `searched`. Return whether the
        queue may have changed."""
        holder = object()
        try:
            if not self._busy.acquire(self._context.finite(until), holder):
                raise e.DeadlineExceeded("waiting for an earlier copy of messages", local=True)
            has_changed = self._take_turn(searched, until)
            self._busy.release(holder)
        except BaseException:  # Unlike `finally`, this also covers an interrupted release.
            self._busy.release(holder)
            raise
        return has_changed

    def _take_turn(self, searched: int, until: float) -> bool:
        old, published = self._progress.join(until)
        if old.has_moved and old.revision > searched:
            return True
        is_taken = old.revision < old.announced != self._announced
        if is_taken:
            self._turn_max = SHARED_MESSAGES
        if is_taken and self._wait_for_copy(published.revision, until):
            return True
        # With a counter that shows new messages, the other consumers do not even read their keys.
        is_behind = old.passed is not None and (published.messages or 0) > old.passed
        if is_behind or is_taken:
            if not self._announce(old, until):
                return True
            old = old._replace(announced=self._announced)
        try:
            return self._copy(old, published, until)
        except e.Compacted:
            return True

    def _wait_for_copy(self, revision: int, until: float) -> bool:
        """Return whether the group's position changes soon after `revision`."""
        watch = self._context.client.watch(self._progress.position_key, revision=revision + 1)
        try:
            wait_s = max(min(TAKEOVER_S, (until - self._context.io.now()) / 2), 0)
            return watch.next(wait_s) is not None
        except e.Compacted:
            return True
        except e.ResourceExhausted:  # The user has reached the limit on watches.
            return False
        finally:
            watch.cancel()

    def _announce(self, old: Progress, until: float) -> bool:
        if not old.revision < old.announced == self._announced:
            self._announced = self._progress.announce(old, until)
        if not self._announced:
            self._turn_max = SHARED_MESSAGES
        return bool(self._announced)

    def _copy(self, old: Progress, published: Published, until: float) -> bool:
        passed = old.passed
        if passed is None and published.messages is not None:
            passed = self._log.passed(old.position, self._progress.reader, until)
        keys, passed, skipped = self._reader.keys(
            old.position, passed, self._turn_max, until, published
        )
        position = keys.revision if skipped and not keys else old.position
        new = old._replace(position=position, passed=passed, skipped=old.skipped + skipped)
        if not keys:
            is_announced = old.announced > old.revision
            has_recounted = old.passed is None and passed is not None
            if not (is_announced or has_recounted or skipped):
                return False
            self._write(old, new, [], until)
        elif self._announce(old, until):
            wanted = list(keys) if self._fitting == BATCH_CALLS else list(keys)[: self._fitting]
            messages = self._download_turn(wanted, keys.revision, until)
            self._add(old, new, messages, until)
        return True

    def _download_turn(
        self, keys: list[KeyValue[bytes]], revision: int, until: float
    ) -> list[KeyValue[bytes]]:
        """Download the first messages. Among other consumers, continue while there is time."""
        now, messages = self._context.io.now, list[KeyValue[bytes]]()
        stop_at = now() + min(TAKEOVER_S, until - now()) / 4
        while wanted := keys[: self._downloaded_max]:
            if not (downloaded := self._download(wanted, revision, until)):
                break  # A message was deleted, and the position must not pass it uncounted.
            messages += downloaded
            keys, size = keys[len(wanted) :], sum(len(pair.raw_value) for pair in messages)
            if self._turn_max == BATCH_CALLS or size >= BATCH_BYTES or now() > stop_at:
                break
        return messages

    def _download(
        self, keys: list[KeyValue[bytes]], revision: int, until: float
    ) -> list[KeyValue[bytes]]:
        # A download that times out is retried with one message.
        most, self._downloaded_max = self._downloaded_max, 1
        messages = list(self._reader.values(keys, revision, until))
        self.message_lease = next((x.lease for x in messages[::-1] if x.lease), self.message_lease)
        largest = max((len(pair.raw_value) for pair in messages), default=0)
        self._downloaded_max = min(
            DOWNLOAD_GROWTH * most, BATCH_BYTES // (largest + 1) or 1, BATCH_CALLS
        )
        return messages

    def _add(
        self, old: Progress, new: Progress, messages: list[KeyValue[bytes]], until: float
    ) -> None:
        """Copy `messages`, which follow `new`, in as many transactions as they need."""
        while messages:
            sizes = accumulate(len(pair.raw_value) for pair in messages[: self._copied_max])
            batch = messages[: sum(size <= BATCH_BYTES for size in sizes) or 1]
            position = batch[-1].create_revision
            moved = new._replace(position=position, passed=advanced(new.passed, len(batch)))
            try:
                revision = self._write(old, moved, batch, until)
            except e.InvalidArgument:  # The server has lower limits than by default.
                if len(batch) == 1:
                    raise
                self._copied_max = len(batch) // 2
                continue
            except e.ResourceExhausted as error:
                if len(batch) == 1 or failure_in(error.message) is Failure.NO_SPACE:
                    raise
                self._fitting = len(batch) // 2
                return
            if not revision:
                return
            self._fitting = min(self._fitting + 1, BATCH_CALLS)
            old = new = moved._replace(revision=revision)
            messages = messages[len(batch) :]

    def _write(
        self, old: Progress, new: Progress, messages: list[KeyValue[bytes]], until: float
    ) -> int:
        """Store `new` and add `messages` as jobs. Return the revision, or 0 if the progress has to
        be read again."""
        lease = self._expiry_lease(until) if messages else 0
        prefix = f"{self._keys.jobs}{PRIORITY:03}/"
        jobs = [
            Put(f"{prefix}{x.create_revision:016x}", x.raw_value, lease=lease) for x in messages
        ]
        counting = self._keys.counting(lease, len(jobs))
        changing = self._progress.changing(old, new)
        copying = Txn(
            changing.when, [*jobs, *counting, *changing.then, self._writers.owner.headroom()]
        )
        try:
            if (written := self._writers.write(copying, until)) is None:
                return 0  # The faster consumer reports the skipped messages.
        except e.NotFound:
            self._lease_until = -inf
            return 0
        except e.OutcomeUnknown:
            written = None
        report_skipped(self._progress.reader, new.skipped - old.skipped)
        return written.revision if written else 0

    def _expiry_lease(self, until: float) -> int:
        """Return a lease that lasts at least `max_age`. Reuse the group's newest one if it does."""
        if self._age_s == inf:
            return 0
        context, now = self._context, self._context.io.lease_time()
        if now < self._lease_until:
            return self._lease
        ttl = int(self._age_s * (1 + AGE_SHARE)) + 2  # The server rounds the remaining time down.
        prefix = f"{self._keys.writers}expiry/{ttl}/"
        newest = Get(prefix=prefix, sort="create_revision", descending=True, limit=1)
        for pair in self._log.page(newest, until):
            status = context.send(leases.status(context.raw, pair.lease), until)
            if status and self._age_s < status.remaining_s <= ttl:
                self._lease, self._lease_until = pair.lease, now + status.remaining_s - self._age_s
                return pair.lease
        lease, _ = context.send(leases.grant(ttl), until)
        key = f"{prefix}{lease:x}"
        try:
            sharing = Txn([], [Put(key, b"", lease=lease)])
            context.send(txn.transaction(context.raw, sharing), until)
        except e.ResourceExhausted, e.PermissionDenied:
            with suppress(e.ClientError):  # A full etcd can apply the write that it rejects.
                if not self._log.page(Get(key), until):
                    context.once(leases.revoke(lease), until)
            raise
        self._lease, self._lease_until = lease, now + ttl - self._age_s
        return lease
