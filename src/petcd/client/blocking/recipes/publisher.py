# Generated from petcd/client/aio/recipes/publisher.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Writes the messages of a topic, and deletes those beyond its limit.

A position is a revision, so each message needs its own transaction. Concurrent publishes send their
transactions at the same time, which lets the server commit them together. They share the read that
precedes a publish and the trimming that follows it.
"""

from contextlib import suppress
from itertools import count
from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.key_count import Bound, KeyCount
from petcd.client.blocking.recipes.message_log import MessageLog
from petcd.client.blocking.recipes.writer import WriterPool
from petcd.client.logger import LOGGER
from petcd.client.requests import kv
from petcd.client.transactions import Get, Put, Txn

SPARE_SHARE = 0.02
"""A publisher does not delete old messages on every publish. It waits until the topic has more than
`max_messages` * (1 + `SPARE_SHARE`) messages."""


class Publisher:
    """The publishes of one topic object."""

    def __init__(
        self,
        context: RecipeContext[Any],
        log: MessageLog,
        *,
        ttl: float,
        max_messages: int,
        max_age: float,
    ) -> None:
        self.writers = WriterPool(context, log.name, ttl)
        self._context = context
        self._prefix = log.prefix
        self._counting = Put(log.counter, b"")
        self._messages_max = max_messages
        self._trim_above = max_messages * (1 + SPARE_SHARE)
        self._age_s = max_age
        self._numbers = count(1)
        self._count = KeyCount(context, log.prefix, 1)
        self._reads = context.batcher(log.name, "publish", max_messages, max_age)
        self._trims = context.batcher(log.name, "trim", max_messages)

    def publish(self, data: bytes, until: float) -> int:
        """Write a message, and return its position. Raises ClientError."""
        before: Bound = self._reads.run(self._prepare, None, until)
        number = next(self._numbers)

        def publishing(age: int, lease: Lease) -> Txn:
            start = f"{self._prefix}{before.revision:016x}-{lease.id:x}"
            # The counter does not fit `--max-txn-ops=2`. The key then has no padded number at its
            # end, so `message_reader` counts the message in the store's history instead.
            if writer.has_low_limit:
                return Txn([], [Put(f"{start}-{number:08x}-0", data, lease=age)])
            return Txn([], [Put(f"{start}-{number:08x}", data, lease=age), self._counting])

        with self.writers.borrow() as writer:
            written = writer.write_expiring(publishing, self._age_s, until)
        assert written is not None
        if before.keys + written.revision - before.revision > self._trim_above:
            try:
                with suppress(*e.TRANSIENT, e.ClientClosed):  # The next publish tries again.
                    self._trims.run(self._trim, None, until)
            except e.ClientError as error:
                LOGGER.warning("cannot delete the oldest keys of %r: %s", self._prefix, error)
        return written.revision

    def _prepare(self, calls: list[None], until: float) -> list[Bound]:
        """Read a revision from after the start of `calls`, so that keys sort by age."""
        before = self._count.read(self._trim_above - 1, until)
        self.writers.owner.expiry_lease(self._age_s, until)  # One grant serves all calls.
        return [before] * len(calls)

    def _trim(self, calls: list[None], until: float) -> list[None]:
        """Delete the oldest messages, down to `max_messages`, if the topic is over its limit."""
        context = self._context
        counting = Get(prefix=self._prefix, limit=1, keys_only=True)
        oldest = context.send(kv.page(context.raw, counting), until)
        if oldest.count <= self._trim_above:
            return calls
        if (extra := int(oldest.count - self._messages_max)) > 1:
            wanted = Get(prefix=self._prefix, limit=extra, keys_only=True)
            oldest = context.send(kv.page(context.raw, wanted), until)
        # Another publisher may have deleted old messages in the meantime.
        if (extra := min(int(oldest.count - self._messages_max), len(oldest))) > 0:
            end, left = oldest[extra - 1].key + "\0", until - context.io.now()
            context.client.delete(start=self._prefix, end=end, timeout=left)
        return calls
