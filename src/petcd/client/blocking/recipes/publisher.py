# Generated from petcd/client/aio/recipes/publisher.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Writes the messages of a topic.

A position is a revision, so each message needs its own transaction. Concurrent publishes send their
transactions at the same time, which lets the server commit them together. They share the read that
precedes a publish and the trimming that follows it (see `retention`).
"""

from contextlib import suppress
from itertools import count
from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.key_count import Bound, KeyCount
from petcd.client.blocking.recipes.message_log import MessageLog
from petcd.client.blocking.recipes.retention import Limit, Retention
from petcd.client.blocking.recipes.week_leases import distinct_age
from petcd.client.blocking.recipes.writer import WriterPool
from petcd.client.logger import LOGGER
from petcd.client.transactions import Get, Put, Txn

LARGE_BYTES = 8192
"""A message of this size may be near the member's limit on requests."""
PADDING_BYTES, PADDING_NAMES = 4096, 12
"""A group's copy of a message needs a larger request than the publish: it has 12 keys with the
names of the topic and the group. The padding leaves room for a group name of 200 bytes."""


class Publisher:
    """The publishes of one topic object."""

    def __init__(
        self,
        context: RecipeContext[Any],
        log: MessageLog,
        *,
        ttl: float,
        limit: Limit,
        max_age: float,
    ) -> None:
        self.writers = WriterPool(context, log.name, ttl)
        self._log = log
        self._counting = Put(log.counter, b"")
        padding_bytes = PADDING_BYTES + PADDING_NAMES * len(context.raw.key(log.name))
        self._padding = Get(log.counter + "-" * padding_bytes)
        self._retention = Retention(context, log, limit)
        self._age_s = distinct_age(max_age)
        self._numbers = count(1)
        self._count = KeyCount(context, log.prefix, 1)
        self._reads = context.batcher(log.name, "publish", limit, max_age)
        self._trims = context.batcher(log.name, "trim", limit)

    def publish(self, data: bytes, until: float) -> int:
        """Write a message, and return its position. Raises ClientError."""
        before: Bound = self._reads.run(self._prepare, None, until)
        number = next(self._numbers)
        # The member must reject a message that would block every group. This read only adds bytes.
        padding = [self._padding] if len(data) >= LARGE_BYTES else []

        def publishing(age: int, lease: Lease) -> Txn:
            key = f"{self._log.key_at(before.revision)}-{lease.id:x}-{number:08x}"
            # The counter does not fit `--max-txn-ops=2`. Readers of release 0.7.0 recognize an
            # uncounted message by the end of its key.
            if writer.has_low_limit:
                return Txn([], [Put(f"{key}-0", data, lease=age)], padding)
            return Txn([], [Put(key, data, lease=age), self._counting], padding)

        with self.writers.borrow() as writer:
            written = writer.write_expiring(publishing, self._age_s, until)
        assert written is not None
        if before.keys + written.revision - before.revision > self._retention.trim_above:
            try:
                with suppress(*e.TRANSIENT, e.ClientClosed):  # The next publish tries again.
                    self._trims.run(self._retention.trim, None, until)
            except e.ClientError as error:
                LOGGER.warning("cannot delete the oldest keys of %r: %s", self._log.prefix, error)
        return written.revision

    def _prepare(self, calls: list[None], until: float) -> list[Bound | e.ClientError]:
        """Read a revision from after the start of `calls`, so that keys sort by age."""
        before = self._count.read(self._retention.trim_above - 1, until)
        if reason := self._retention.rejection(before, until):
            call = f"publish to {self._log.name!r}"
            return [e.ResourceExhausted(reason).during(call) for _ in calls]
        self.writers.owner.expiry_lease(self._age_s, until)  # One grant serves all calls.
        return [before] * len(calls)
